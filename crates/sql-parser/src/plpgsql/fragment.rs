//! Cuts expressions and statements of SQL out of a body.

use quorate_sql_types::{Result, SqlState, work};

use super::{CASE_VARIABLE, Fragment, IntoClause, Parser, SqlErrors, StatementKind, error_at};
use crate::ast::{Body, TargetStep};
use crate::lexer::{self, Kind, Token};
use crate::{Statement, TOKENS_MAX, Tokens};

/// The text of a fragment that is not parsed yet.
pub(super) struct Piece {
    text: String,
    position: u32,
}

/// Applies a rule to a whole text, after `edit` has changed its tokens.
fn parse_edited(
    text: &str,
    edit: impl FnOnce(&mut Vec<Token<'_>>),
    rule: impl FnOnce(&mut Tokens<'_>) -> Result<Statement>,
) -> Result<Statement> {
    let folded = text.to_ascii_lowercase();
    let mut list = lexer::split(text, &folded, TOKENS_MAX)?;
    // SQL counts its parameters from 1.
    list.iter_mut().filter(|token| token.text == "0").for_each(name_parameter);
    edit(&mut list);
    let mut tokens = Tokens::new(text, list);
    let tree = rule(&mut tokens)?;
    if tokens.kind(0) == Kind::End { Ok(tree) } else { Err(tokens.syntax_error()) }
}

fn name_parameter(token: &mut Token<'_>) {
    if token.kind == Kind::Parameter {
        (token.kind, token.text) = (Kind::QuotedIdentifier, format!("${}", token.text).into());
    }
}

fn insert_select(tokens: &mut Vec<Token<'_>>, place: usize) {
    let select =
        Token { kind: Kind::Word, text: "select".into(), opens_query: false, ..tokens[place] };
    tokens.insert(place, select);
}

fn single_select(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let position = tokens.position();
    let query = tokens.select()?;
    match &query.body {
        Body::Select(select) if select.into.is_none() => Ok(Statement::Query(query)),
        _ => Err(error_at(position, "an expression cannot have INTO or a set operation")),
    }
}

impl Parser<'_> {
    /// Advances to one of these symbols outside all brackets. Returns the number of tokens before it.
    fn skip_to(&mut self, ends: &[&str]) -> Result<usize> {
        let (mut depth, mut count) = (0, 0);
        while depth > 0 || !ends.contains(&self.symbol(0)) {
            work::spend(1);
            match self.symbol(0) {
                "(" | "[" => depth += 1,
                ")" | "]" => depth -= 1,
                _ => {}
            }
            if depth < 0 || depth > 0 && self.at_end() {
                return Err(self.error_near("mismatched parentheses"));
            }
            if self.at_end() {
                let expected = ends[0].to_ascii_uppercase();
                return Err(self.error(format!("missing \"{expected}\" at end of SQL expression")));
            }
            self.advance();
            count += 1;
        }
        Ok(count)
    }

    pub(super) fn piece_until(&mut self, ends: &[&str]) -> Result<Piece> {
        let (start, position) = (self.mark(), self.position());
        if self.skip_to(ends)? == 0 {
            return Err(self.error_near("missing expression"));
        }
        Ok(Piece { text: self.source[self.span_since(start)].into(), position })
    }

    fn fragment(&self, tree: Result<Statement>, piece: Piece) -> Result<Fragment> {
        match tree {
            Err(mut error)
                if self.sql_errors == SqlErrors::AtOnce
                    && error.code != SqlState::FEATURE_NOT_SUPPORTED =>
            {
                let in_body = piece.position + error.position.unwrap_or(1) - 1;
                error.position = Some(in_body.min(self.position()));
                Err(error)
            }
            tree => Ok(Fragment { text: piece.text, position: piece.position, tree }),
        }
    }

    pub(super) fn as_expression(&self, piece: Piece) -> Result<Fragment> {
        let tree = parse_edited(&piece.text, |tokens| insert_select(tokens, 0), single_select);
        self.fragment(tree, piece)
    }

    pub(super) fn as_statement(&self, piece: Piece) -> Result<Fragment> {
        self.fragment(parse_edited(&piece.text, |_| {}, |tokens| tokens.statement()), piece)
    }

    /// It stops before one of `ends`.
    pub(super) fn expression_until(&mut self, ends: &[&str]) -> Result<Fragment> {
        self.piece_until(ends).and_then(|piece| self.as_expression(piece))
    }

    /// `[symbol expression]`.
    pub(super) fn expression_after(&mut self, symbol: &str, end: &str) -> Result<Option<Fragment>> {
        self.eat(symbol).then(|| self.expression_until(&[end])).transpose()
    }

    pub(super) fn whole_statement(&mut self) -> Result<Fragment> {
        self.piece_until(&[";"]).and_then(|piece| self.as_statement(piece))
    }

    /// The values after WHEN, as a test of the operand of CASE.
    pub(super) fn case_values(&mut self) -> Result<Fragment> {
        let Piece { text, position } = self.piece_until(&["then"])?;
        self.as_expression(Piece { text: format!("\"{CASE_VARIABLE}\" IN ({text})"), position })
    }

    pub(super) fn perform(&mut self) -> Result<Fragment> {
        let Piece { text, position } = self.piece_until(&[";"])?;
        let text = format!("SELECT{}", &text["perform".len()..]);
        self.as_statement(Piece { text, position: position + 1 })
    }

    pub(super) fn assignment(&mut self) -> Result<StatementKind> {
        let start = self.mark();
        let target = self.path()?;
        self.reset(start);
        let target_length = self.skip_to(&[":=", "="])?;
        self.reset(start);
        let piece = self.piece_until(&[";"])?;

        let mut steps = Vec::<TargetStep>::new();
        let edit = |tokens: &mut Vec<Token<'_>>| {
            // SQL may reserve the variable's name.
            tokens[0].kind = Kind::QuotedIdentifier;
            insert_select(tokens, target_length + 1);
        };
        let tree = parse_edited(&piece.text, edit, |tokens| {
            steps.extend(tokens.target()?.steps.into_iter().skip(target.parts.len() - 1));
            tokens.expect_any(&[":=", "="])?;
            single_select(tokens)
        });
        Ok(StatementKind::Assign { target, steps, value: self.fragment(tree, piece)? })
    }

    pub(super) fn targets_after_into(&mut self) -> Result<IntoClause> {
        self.expect("into")?;
        let is_strict = self.eat("strict");
        Ok(IntoClause { is_strict, targets: self.separated(Self::path)? })
    }

    /// A statement of SQL, in which our INTO can stand anywhere. Spaces replace that clause.
    pub(super) fn plain_sql(&mut self) -> Result<StatementKind> {
        let (start, position, command) = (self.mark(), self.position(), self.symbol(0));
        let object = self.symbol(if self.symbol(1) == "or" { 3 } else { 1 });
        let creates_routine = command == "create" && matches!(object, "function" | "procedure");
        let (mut into, mut blank, mut previous) = (None, 0..0, "");
        // Semicolons also stand in the parentheses of a rule, and after BEGIN ATOMIC.
        let mut depth = 0_usize;
        while depth > 0 || !self.peek(";") {
            work::spend(1);
            let symbol = self.symbol(0);
            match symbol {
                _ if self.kind(0) == Kind::End => {
                    return Err(self.error_near("unexpected end of function definition"));
                }
                "(" => depth += 1,
                ")" => depth = depth.saturating_sub(1),
                _ if previous == "." => {}
                "begin" | "case" if creates_routine => depth += 1,
                "end" if creates_routine => depth = depth.saturating_sub(1),
                "into" if !matches!(previous, "insert" | "merge") && command != "import" => {
                    let clause = self.mark();
                    if into.is_some() {
                        return Err(self.error_near("INTO specified more than once"));
                    }
                    into = Some(self.targets_after_into()?);
                    blank = self.span_since(clause);
                    continue;
                }
                _ => {}
            }
            previous = symbol;
            self.advance();
        }
        let span = self.span_since(start);
        let characters = self.source[span.clone()].char_indices();
        let text = String::from_iter(
            characters.map(|(at, own)| if blank.contains(&(span.start + at)) { ' ' } else { own }),
        );
        let piece = Piece { text: text.trim_ascii_end().into(), position };
        Ok(StatementKind::Run(super::Command::Static(self.as_statement(piece)?), into))
    }
}

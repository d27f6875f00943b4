//! Turns the literals of a statement into parameters, so that texts which differ only in those share a plan.
//!
//! A literal stays where a parameter would mean something else: as a position in ORDER BY, as the length of
//! a type, or in a result. This looks only at tokens, so the planner must still approve the template's plan.

use std::fmt::Write as _;

use crate::TOKENS_MAX;
use crate::lexer::{self, Kind, Token};
use crate::tokens::parse_integer;

/// A longer list of rows seldom returns with the same length.
const LITERALS_MAX: usize = 256;

/// A statement with parameters in place of some literals.
#[derive(Debug, PartialEq, Eq)]
pub struct Template {
    /// Its text. It may have wrong syntax, but only if the original has.
    pub text: String,
    /// The value of each parameter. There is at least one.
    pub literals: Vec<Literal>,
}

/// A constant without its sign.
#[derive(Debug, PartialEq, Eq)]
pub enum Literal {
    /// A number that fits a `bigint`.
    Integer(i64),
    /// Any other number.
    Number(String),
    /// A string, whose use decides its type.
    String(String),
}

/// The clause in which a token stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clause {
    Where,
    Set,
    /// That of an INSERT.
    Values,
    /// The target of ON CONFLICT, whose WHERE must match an index.
    Conflict,
    Other,
}

impl Template {
    /// `None` unless the text is one SELECT, INSERT, UPDATE or DELETE, with suitable literals and without
    /// parameters.
    pub fn of(text: &str) -> Option<Self> {
        let first_word = text.trim_start().get(..6)?;
        let mut commands = ["select", "insert", "update", "delete"].into_iter();
        let command = commands.find(|command| first_word.eq_ignore_ascii_case(command))?;
        let folded = text.to_ascii_lowercase();
        let tokens = lexer::split(text, &folded, TOKENS_MAX).ok()?;
        let mut template = Self { text: String::with_capacity(text.len()), literals: Vec::new() };
        let (mut clause, mut depth, mut copied) = (Clause::Other, 0_i32, 0);
        for (place, token) in tokens.iter().enumerate() {
            match token.kind {
                Kind::Parameter => return None,
                Kind::Number | Kind::String if is_replaceable(&tokens, place, clause, depth) => {
                    let Some(literal) = Literal::of(token) else { continue };
                    template.literals.push(literal);
                    let before = &text[copied..token.start as usize];
                    write!(template.text, "{before} ${} ", template.literals.len()).ok()?;
                    copied = token.end as usize;
                }
                Kind::Punctuation => match token.symbol() {
                    "(" | "[" => depth += 1,
                    ")" | "]" => depth -= 1,
                    ";" if tokens[place + 1].kind != Kind::End => return None,
                    _ => {}
                },
                Kind::Word => {
                    clause = match (token.symbol(), clause) {
                        ("do", Clause::Conflict) => Clause::Other,
                        ("conflict", _) | (_, Clause::Conflict) => Clause::Conflict,
                        ("where", _) => Clause::Where,
                        ("set", _) => Clause::Set,
                        ("values", _) if command == "insert" && depth == 0 => Clause::Values,
                        (word, _) if ends_clause(word) => Clause::Other,
                        _ => clause,
                    }
                }
                _ => {}
            }
        }
        template.text += &text[copied..];
        (1..=LITERALS_MAX).contains(&template.literals.len()).then_some(template)
    }
}

fn ends_clause(word: &str) -> bool {
    matches!(
        word,
        "select" | "from" | "returning" | "group" | "having" | "window" | "order" | "limit"
    ) || matches!(word, "offset" | "fetch" | "over" | "union" | "intersect" | "except")
}

fn is_replaceable(tokens: &[Token<'_>], place: usize, clause: Clause, depth: i32) -> bool {
    let next = &tokens[place + 1];
    let ends_value = next.kind == Kind::End
        || matches!(next.symbol(), "," | ")" | ";" | "::" | "and" | "or" | "where" | "for")
        || ends_clause(next.symbol());
    // BETWEEN converts a string once for each bound, but a parameter has only one type. And only a
    // parameter can have a subscript or a field.
    if (tokens[place].kind == Kind::String && !ends_value) || matches!(next.symbol(), "[" | ".") {
        return false;
    }
    let mut earlier = tokens[..place].iter().rev().map(Token::symbol);
    let previous = earlier.next().unwrap_or_default();
    let has_sign = tokens[place].kind == Kind::Number && matches!(previous, "+" | "-");
    let before_sign = if has_sign { earlier.next().unwrap_or_default() } else { previous };
    match clause {
        Clause::Where => before_sign == "=",
        Clause::Set => before_sign == "=" || has_sign,
        Clause::Values => depth == 1 && matches!(before_sign, "(" | ","),
        Clause::Conflict | Clause::Other => false,
    }
}

impl Literal {
    /// `None` for a number whose type depends on its sign.
    fn of(token: &Token<'_>) -> Option<Self> {
        let text = &token.text;
        if token.kind == Kind::String {
            return Some(Self::String(text.to_string()));
        }
        match parse_integer(text) {
            Some(number) => (-number != i32::MIN.into()).then_some(Self::Integer(number)),
            None => {
                parse_integer(&format!("-{text}")).is_none().then(|| Self::Number(text.to_string()))
            }
        }
    }
}

//! The choice among statements, and the short ones.

use quorate_sql_types::{Result, SqlError, SqlState, work};

use super::{Command, Fragment, NESTING_MAX, Parser, Statement, StatementKind};
use crate::utility::Chain;

impl Parser<'_> {
    /// Stops at the keyword that ends the list.
    pub(super) fn statements(&mut self) -> Result<Vec<Statement>> {
        const ENDS: [&str; 6] = ["end", "else", "elsif", "elseif", "when", "exception"];
        if self.nesting == NESTING_MAX {
            return Err(SqlError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "body is nested too deeply",
            )
            .with_detail(format!("A body can have at most {NESTING_MAX} levels."))
            .with_position(self.position()));
        }
        self.nesting += 1;
        let mut statements = Vec::new();
        while self.peek_assignment() || !ENDS.contains(&self.symbol(0)) {
            work::spend(4);
            statements.push(self.labelled_statement()?);
            self.expect(";")?;
        }
        self.nesting -= 1;
        Ok(statements)
    }

    fn peek_assignment(&self) -> bool {
        self.peek_name() && matches!(self.symbol(1), ":=" | "=" | "[" | ".")
    }

    fn labelled_statement(&mut self) -> Result<Statement> {
        let label = self.opening_label()?;
        let (line, position) = (self.line(), self.position());
        let kind = match self.symbol(0) {
            "declare" | "begin" => return self.block(label),
            "loop" | "while" | "for" | "foreach" => self.any_loop(label.as_deref()),
            _ if label.is_some() => Err(self.syntax_error()),
            "if" => self.conditional(),
            "case" => self.case_statement(),
            _ => self.simple_statement(),
        };
        Ok(Statement { label, line, position, kind: kind?.into() })
    }

    fn simple_statement(&mut self) -> Result<StatementKind> {
        match self.symbol(0) {
            _ if self.peek_assignment() => self.assignment(),
            "perform" => self.perform().map(StatementKind::Perform),
            "call" => self.whole_statement().map(StatementKind::Call),
            "do" => self.whole_statement().map(StatementKind::Do),
            "fetch" | "move" => self.fetch(),
            _ if self.eat("null") => Ok(StatementKind::Null),
            _ if self.eat("exit") => self.jump().map(StatementKind::Exit),
            _ if self.eat("continue") => self.jump().map(StatementKind::Continue),
            _ if self.eat("return") => self.any_return(),
            _ if self.eat("raise") => self.raise(),
            _ if self.eat("assert") => {
                let condition = self.expression_until(&[";", ","])?;
                Ok(StatementKind::Assert(condition, self.expression_after(",", ";")?.map(Box::new)))
            }
            _ if self.eat("execute") => self.execute(),
            _ if self.eat("get") => self.diagnostics(),
            _ if self.eat("open") => self.open(),
            _ if self.eat("close") => self.path().map(StatementKind::Close),
            _ if self.eat("commit") => Ok(StatementKind::Commit(self.chain())),
            _ if self.eat("rollback") => Ok(StatementKind::Rollback(self.chain())),
            _ if self.peek_name() => self.plain_sql(),
            _ => Err(self.syntax_error()),
        }
    }

    fn chain(&mut self) -> Chain {
        if self.eat_all(&["and", "chain"]) {
            return Chain::BeginNext;
        }
        self.eat_all(&["and", "no", "chain"]);
        Chain::End
    }

    fn any_return(&mut self) -> Result<StatementKind> {
        if self.eat("query") {
            return self.command_until(";").map(StatementKind::ReturnQuery);
        }
        let is_next = self.eat("next");
        let value = (!self.peek(";")).then(|| self.expression_until(&[";"])).transpose()?;
        Ok(if is_next { StatementKind::ReturnNext(value) } else { StatementKind::Return(value) })
    }

    /// A query, or `EXECUTE text [USING …]`.
    pub(super) fn command_until(&mut self, end: &str) -> Result<Command> {
        if !self.eat("execute") {
            let piece = self.piece_until(&[end])?;
            return self.as_statement(piece).map(Command::Static);
        }
        Ok(Command::Dynamic(self.expression_until(&[end, "using"])?, self.using(&[end, ","])?))
    }

    fn using(&mut self, ends: &[&str]) -> Result<Vec<Fragment>> {
        if !self.eat("using") {
            return Ok(Vec::new());
        }
        self.separated(|parser| parser.expression_until(ends))
    }

    /// INTO and USING can come in either order.
    fn execute(&mut self) -> Result<StatementKind> {
        let text = self.expression_until(&[";", "into", "using"])?;
        let mut arguments = self.using(&[";", ",", "into"])?;
        let into = self.peek("into").then(|| self.targets_after_into()).transpose()?;
        if arguments.is_empty() {
            arguments = self.using(&[";", ",", "into"])?;
        }
        Ok(StatementKind::Run(Command::Dynamic(text, arguments), into))
    }
}

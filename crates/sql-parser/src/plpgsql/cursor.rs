//! OPEN, FETCH and MOVE.

use quorate_sql_types::{Result, SqlError, SqlState};

use super::{CursorArgument, CursorCall, Parser, Path, StatementKind};
use crate::utility::{Distance, Scroll};

const BEFORE_CURSOR: [&str; 2] = ["from", "in"];
const DIRECTIONS: [&str; 8] =
    ["next", "prior", "first", "last", "absolute", "relative", "forward", "backward"];

impl Parser<'_> {
    pub(super) fn scroll(&mut self) -> Scroll {
        if self.eat_all(&["no", "scroll"]) {
            Scroll::No
        } else if self.eat("scroll") {
            Scroll::Yes
        } else {
            Scroll::Unspecified
        }
    }

    pub(super) fn open(&mut self) -> Result<StatementKind> {
        let cursor = self.path()?;
        if matches!(self.symbol(0), "(" | ";") {
            return self.cursor_call(cursor).map(StatementKind::OpenBound);
        }
        let scroll = self.scroll();
        self.expect("for")?;
        Ok(StatementKind::Open(cursor, scroll, self.command_until(";")?))
    }

    pub(super) fn cursor_call(&mut self, cursor: Path) -> Result<CursorCall> {
        if !self.eat("(") {
            return Ok(CursorCall { cursor, arguments: Vec::new() });
        }
        let arguments = self.separated(|parser| {
            let mut name = None;
            if matches!(parser.symbol(1), ":=" | "=>") {
                name = Some(parser.name()?);
                parser.advance();
            }
            Ok(CursorArgument { name, value: parser.expression_until(&[")", ","])? })
        })?;
        self.expect(")")?;
        Ok(CursorCall { cursor, arguments })
    }

    pub(super) fn fetch(&mut self) -> Result<StatementKind> {
        let position = self.position();
        let is_move = self.expect_any(&["fetch", "move"])? == "move";
        let (mut distance, mut count, mut is_single) = (Distance::Forward(1), None, true);
        if !matches!(self.symbol(self.path_length()), "into" | ";") {
            let direction = self.eat_any(&DIRECTIONS).unwrap_or("forward");
            let sign = if matches!(direction, "prior" | "last" | "backward") { -1 } else { 1 };
            distance = match direction {
                "first" | "last" | "absolute" => Distance::Absolute(sign),
                "relative" => Distance::Relative(sign),
                _ => Distance::Forward(sign),
            };
            is_single = !matches!(direction, "forward" | "backward")
                || BEFORE_CURSOR.contains(&self.symbol(0));
            if !is_single && self.eat("all") {
                distance = Distance::Forward(sign * i64::MAX);
            } else if !is_single || matches!(direction, "absolute" | "relative") {
                count = Some(self.expression_until(&BEFORE_CURSOR)?);
            }
            self.eat_any(&BEFORE_CURSOR).ok_or_else(|| self.error_near("expected FROM or IN"))?;
        }
        let cursor = self.path()?;
        if is_move {
            return Ok(StatementKind::Fetch { cursor, distance, count, targets: Vec::new() });
        }
        if !is_single {
            let message = "FETCH statement cannot return multiple rows";
            let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return Err(error.with_position(position));
        }
        self.expect("into")?;
        Ok(StatementKind::Fetch { cursor, distance, count, targets: self.separated(Self::path)? })
    }
}

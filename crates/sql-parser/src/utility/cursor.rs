//! DECLARE, FETCH and MOVE. Cursors only move forward.

use quorate_sql_types::Result;

use crate::{Query, Tokens};

/// Opens a cursor.
#[derive(Clone, Debug)]
pub struct Declare {
    /// Its name.
    pub name: String,
    /// BINARY.
    pub is_binary: bool,
    /// WITH HOLD: it outlasts the commit.
    pub is_held: bool,
    /// Its rows.
    pub query: Query,
}

/// Whether a cursor can move backward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scroll {
    /// The declaration does not say.
    Unspecified,
    /// SCROLL.
    Yes,
    /// NO SCROLL.
    No,
}

/// Advances a cursor.
#[derive(Clone, Debug)]
pub struct Fetch {
    /// The cursor.
    pub name: String,
    /// How far.
    pub distance: Distance,
    /// False for MOVE.
    pub returns_rows: bool,
}

/// How far a cursor moves. A negative number counts backward, and ALL is `i64::MAX` or its negative.
#[derive(Clone, Copy, Debug)]
pub enum Distance {
    /// Through this many rows.
    Forward(i64),
    /// To the row at this distance.
    Relative(i64),
    /// To the row with this number.
    Absolute(i64),
}

pub(super) fn declare(tokens: &mut Tokens<'_>) -> Result<Declare> {
    let (name, mut is_binary) = (tokens.identifier()?, false);
    while !tokens.eat("cursor") {
        if tokens.peek("scroll") {
            return Err(tokens.unsupported("a cursor with SCROLL"));
        }
        match tokens.expect_any(&["binary", "no", "insensitive", "asensitive"])? {
            "binary" => is_binary = true,
            "no" => tokens.expect("scroll")?,
            // No cursor sees later changes.
            _ => {}
        }
    }
    let is_held = !tokens.eat_all(&["without", "hold"]) && tokens.eat_all(&["with", "hold"]);
    tokens.expect("for")?;
    Ok(Declare { name, is_binary, is_held, query: tokens.select()? })
}

pub(super) fn fetch(command: &str, tokens: &mut Tokens<'_>) -> Result<Fetch> {
    let backward = |tokens: &Tokens<'_>| tokens.unsupported("moving a cursor other than forward");
    let count = |tokens: &mut Tokens<'_>| {
        let count = Some(tokens.integer()?);
        count.filter(|&count| count > 0).ok_or_else(|| backward(tokens))
    };
    let start = tokens.mark();
    let words = ["next", "first", "absolute", "relative", "forward", "prior", "last", "backward"];
    let distance = match tokens.eat_any(&words) {
        // The word was the cursor's name.
        _ if tokens.at_end() => {
            tokens.reset(start);
            Distance::Forward(1)
        }
        Some("prior" | "last" | "backward") => return Err(backward(tokens)),
        Some("first") => Distance::Absolute(1),
        Some("absolute") => Distance::Absolute(count(tokens)?),
        Some("relative") => Distance::Relative(count(tokens)?),
        Some("forward") | None if tokens.eat("all") => Distance::Forward(i64::MAX),
        Some("forward") | None if tokens.peek_number() => Distance::Forward(count(tokens)?),
        _ => Distance::Forward(1),
    };
    tokens.eat_any(&["from", "in"]);
    Ok(Fetch { name: tokens.identifier()?, distance, returns_rows: command == "fetch" })
}

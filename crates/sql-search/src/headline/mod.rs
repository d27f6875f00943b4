//! `ts_headline`: shows the part of a document that matches a query.
//!
//! 1. Split the document into pieces, and note which of them match a term.
//! 2. Find the covers: the shortest runs of pieces that satisfy the query.
//! 3. Choose one excerpt or several fragments around the best covers.
//! 4. Print the chosen pieces.

mod covers;
mod options;
mod selection;

use quorate_sql_types::search::{Position, TsQuery};
use quorate_sql_types::{Result, check_size, work};

use crate::analyzer::Word;
use crate::hits::{Hit, Hits};
use crate::{Analyzer, Token, TokenType};
pub use options::HeadlineOptions;

struct Piece<'a> {
    token: Token<'a>,
    role: Role,
    is_shown: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Context,
    Match,
    /// A token comes again for each further term that it matches. PostgreSQL counts these copies
    /// as words, but does not print them.
    Copy,
}

impl Analyzer<'_> {
    /// # Errors
    /// 54000 if the result is too large.
    pub fn headline(
        &self,
        text: &str,
        query: &TsQuery,
        options: &HeadlineOptions,
    ) -> Result<String> {
        let terms = Vec::from_iter(query.terms());
        let (mut pieces, mut by_term, mut all_hits) = (Vec::new(), Hits::default(), Vec::new());
        for word in self.words(text) {
            let Word { token, lexeme, place } = word?;
            let (first, place) = (pieces.len(), place.min(Position::PLACE_MAX.into()));
            if let Some(lexeme) = lexeme {
                for term in work::stepping(&terms).filter(|term| term.covers(lexeme.as_bytes())) {
                    let hit = Hit { index: pieces.len(), place };
                    by_term.push(term, hit);
                    all_hits.push(hit);
                    let role = if hit.index == first { Role::Match } else { Role::Copy };
                    pieces.push(Piece { token, role, is_shown: false });
                }
            }
            if pieces.len() == first {
                pieces.push(Piece { token, role: Role::Context, is_shown: false });
            }
        }
        let covers =
            || query.root().map_or_else(Vec::new, |root| covers::find(root, &by_term, &all_hits));
        selection::choose(&mut pieces, options, covers);
        pieces.retain(|piece| piece.role != Role::Copy);
        print(&pieces, options)
    }
}

fn print(pieces: &[Piece<'_>], options: &HeadlineOptions) -> Result<String> {
    let mut out = String::new();
    let fragments = pieces.split(|piece| !piece.is_shown).filter(|fragment| !fragment.is_empty());
    for (number, fragment) in fragments.enumerate() {
        if number > 0 {
            out.push_str(&options.delimiter);
        }
        for Piece { token, role, .. } in fragment.iter().filter(|piece| !piece.token.ty.has_parts())
        {
            match role {
                _ if token.ty == TokenType::Tag && !options.highlights_all => out.push(' '),
                Role::Match => {
                    out.extend([options.start.as_str(), token.text, options.stop.as_str()]);
                }
                _ => out.push_str(token.text),
            }
            check_size(out.len())?;
        }
    }
    Ok(out)
}

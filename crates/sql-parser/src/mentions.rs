//! Lists the names in a routine's body without parsing it. That suits SQL and PL/pgSQL alike.

use std::collections::BTreeSet;

use crate::TOKENS_MAX;
use crate::lexer::{self, Kind, Token};

/// A string of one of these types is a name.
const ALIAS_TYPES: [&str; 4] = ["regcollation", "regproc", "regprocedure", "regtype"];

/// What some texts contain outside their comments. Keywords and variables count as names.
#[derive(Debug, Default)]
pub struct Mentions {
    /// All names, and the symbols of operators.
    pub words: BTreeSet<String>,
    /// The names that follow no dot.
    pub bare_names: BTreeSet<String>,
    /// The bare names that precede a parenthesis.
    pub bare_calls: BTreeSet<String>,
    /// Each pair of names with a dot between them.
    pub qualified_names: BTreeSet<(String, String)>,
    /// The names other than the types of constants, as in `'english'::regconfig`.
    pub names_without_constant: BTreeSet<String>,
    /// The contents of the strings, in lower case.
    pub strings: BTreeSet<String>,
}

impl Mentions {
    /// Adds a text. One with a lexical error mentions nothing, since it cannot run.
    pub fn add(&mut self, text: &str) {
        let strings = self.add_tokens(text);
        // As in `'public.mood'::regtype`.
        if ALIAS_TYPES.iter().any(|name| self.words.contains(*name)) {
            strings.iter().for_each(|string| drop(self.add_tokens(string)));
        }
    }

    /// Returns the strings in the text.
    fn add_tokens(&mut self, text: &str) -> Vec<String> {
        let folded = text.to_ascii_lowercase();
        let tokens = lexer::split(text, &folded, TOKENS_MAX).unwrap_or_default();
        for (place, token) in tokens.iter().enumerate() {
            match token.kind {
                Kind::Word | Kind::QuotedIdentifier => self.add_name(&tokens, place),
                Kind::Operator => drop(self.words.insert(token.text.to_string())),
                Kind::String => drop(self.strings.insert(token.text.to_lowercase())),
                _ => {}
            }
        }
        let strings = tokens.iter().filter(|token| token.kind == Kind::String);
        strings.map(|token| token.text.to_string()).collect()
    }

    /// Whether a string contains this name in any case, and not just as a part of a longer word.
    pub fn has_in_string(&self, name: &str) -> bool {
        let is_in_word = |character: char| character.is_alphanumeric() || character == '_';
        !self.strings.is_empty() && {
            let name = name.to_lowercase();
            self.strings.iter().any(|string| {
                string.match_indices(&name).any(|(start, _)| {
                    !string[..start].ends_with(is_in_word)
                        && !string[start + name.len()..].starts_with(is_in_word)
                })
            })
        }
    }

    fn add_name(&mut self, tokens: &[Token<'_>], place: usize) {
        let name = || tokens[place].text.to_string();
        let before = match &tokens[..place] {
            [.., operand, symbol] => Some((operand, symbol.symbol())),
            _ => None,
        };
        self.words.insert(name());
        if !before.is_some_and(|(operand, symbol)| symbol == "::" && operand.kind == Kind::String) {
            self.names_without_constant.insert(name());
        }
        if let Some((qualifier, ".")) = before {
            self.qualified_names.insert((qualifier.text.to_string(), name()));
            return;
        }
        self.bare_names.insert(name());
        // The last token is the end, so a name has a successor.
        if tokens[place + 1].symbol() == "(" {
            self.bare_calls.insert(name());
        }
    }
}

//! Lists the names in a routine's body without parsing it. That suits SQL and PL/pgSQL alike.

use std::collections::BTreeSet;

use quorate_sql_types::StringSyntax;

use crate::lexer::{self, Kind, Token};
use crate::{TOKENS_MAX, with_standard_strings};

const NOTICE_LEVELS: [&str; 5] = ["debug", "info", "log", "notice", "warning"];
/// A string of one of these types is a name.
const ALIAS_TYPES: [&str; 5] = ["regclass", "regcollation", "regproc", "regprocedure", "regtype"];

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
    /// The names outside RAISE NOTICE and the like, which cannot change a result.
    pub effective_names: BTreeSet<String>,
    /// The names that a cast or `||` follows, as in `'english'::regconfig::text`.
    pub converted_names: BTreeSet<String>,
    /// The contents of the strings, in lower case.
    pub strings: BTreeSet<String>,
    /// Whether a text has a backslash, whose meaning can depend on a setting.
    pub has_backslash: bool,
    /// The strings that may turn out to be names, once any text has an alias type.
    unread_strings: Vec<String>,
}

impl Mentions {
    /// Adds a text. One with a lexical error mentions nothing, since it cannot run.
    pub fn add(&mut self, text: &str) {
        self.add_standard(text);
        self.has_backslash |= text.contains('\\');
        // A SET clause of this routine, or of its caller, can move the ends of the strings.
        if text.contains("\\'")
            && let Ok(translated) = with_standard_strings(text, StringSyntax::Escapes)
        {
            self.add_standard(&translated);
        }
    }

    fn add_standard(&mut self, text: &str) {
        let folded = text.to_ascii_lowercase();
        let tokens = lexer::split(text, &folded, TOKENS_MAX).unwrap_or_default();
        let mut is_in_notice = false;
        for (place, token) in tokens.iter().enumerate() {
            match token.kind {
                Kind::Word | Kind::QuotedIdentifier => {
                    // The last token is the end, so a name has a successor.
                    let next = &tokens[place + 1];
                    is_in_notice |= token.kind == Kind::Word
                        && token.text == "raise"
                        && NOTICE_LEVELS.contains(&&*next.text);
                    self.add_name(&tokens, place);
                    self.add_use(&tokens, place);
                    self.effective_names.extend((!is_in_notice).then(|| token.text.to_string()));
                }
                Kind::Operator => drop(self.words.insert(token.text.to_string())),
                Kind::String => {
                    self.strings.insert(token.text.to_lowercase());
                    self.unread_strings.push(token.text.to_string());
                }
                _ => is_in_notice &= token.symbol() != ";",
            }
        }
        // As in `'public.mood'::regtype`. The cast may also be in a routine that gets the string.
        if ALIAS_TYPES.iter().any(|name| self.words.contains(*name)) {
            std::mem::take(&mut self.unread_strings)
                .iter()
                .for_each(|text| self.add_names_in(text));
        }
    }

    /// A string is no code, so its words mean nothing but the names of objects.
    fn add_names_in(&mut self, string: &str) {
        let folded = string.to_ascii_lowercase();
        let tokens = lexer::split(string, &folded, TOKENS_MAX).unwrap_or_default();
        for (place, token) in tokens.iter().enumerate() {
            if matches!(token.kind, Kind::Word | Kind::QuotedIdentifier) {
                self.add_name(&tokens, place);
            }
        }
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
        let name = tokens[place].text.to_string();
        match &tokens[..place] {
            [.., qualifier, dot] if dot.symbol() == "." => {
                self.qualified_names.insert((qualifier.text.to_string(), name));
            }
            _ => drop(self.bare_names.insert(name)),
        }
    }

    /// Notes what the code does with a name.
    fn add_use(&mut self, tokens: &[Token<'_>], place: usize) {
        let name = || tokens[place].text.to_string();
        let (before, next) = (&tokens[..place], &tokens[place + 1]);
        self.words.insert(name());
        if !matches!(before, [.., operand, cast] if cast.symbol() == "::" && operand.kind == Kind::String)
        {
            self.names_without_constant.insert(name());
        }
        // Stored SQL puts the operand of a cast in parentheses.
        let is_enclosed =
            next.symbol() == ")" && matches!(before, [.., open, _, _] if open.symbol() == "(");
        if ["::", "||"].contains(&&*tokens[place + 1 + usize::from(is_enclosed)].text) {
            self.converted_names.insert(name());
        }
        if next.symbol() == "(" && before.last().is_none_or(|token| token.symbol() != ".") {
            self.bare_calls.insert(name());
        }
    }
}

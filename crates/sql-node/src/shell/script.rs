//! Finds the ends of statements in text that arrives line by line, by psql's rules.

use quorate_sql_types::StringSyntax;

/// Enough for `CREATE OR REPLACE FUNCTION`.
const FIRST_WORDS: usize = 4;

/// The text that has not been run yet.
#[derive(Default)]
pub(super) struct Script {
    text: String,
    /// Where the current statement begins.
    start: usize,
    scanned: usize,
    within: Within,
    shape: Shape,
    /// Follows the session's `standard_conforming_strings`.
    pub(super) syntax: StringSyntax,
}

pub(super) enum Item {
    Statement(String, Shape),
    /// Such as `\d t`.
    Command(String),
}

/// What the words of a statement show.
#[derive(Default)]
pub(super) struct Shape {
    has_content: bool,
    parentheses: usize,
    /// The open BEGIN and CASE in the body of a routine.
    blocks: usize,
    first_words: Vec<String>,
    names_stdin: bool,
}

impl Shape {
    /// In lower case.
    pub(super) fn first_words(&self) -> Vec<&str> {
        self.first_words.iter().map(String::as_str).collect()
    }

    /// Whether rows follow the statement.
    pub(super) fn is_copy_in(&self) -> bool {
        self.names_stdin && self.first_words[0] == "copy"
    }

    fn is_routine(&self) -> bool {
        matches!(
            self.first_words()[..],
            ["create", "function" | "procedure", ..]
                | ["create", "or", "replace", "function" | "procedure"]
        )
    }

    fn note(&mut self, token: &str) {
        self.has_content = true;
        if self.first_words.len() < FIRST_WORDS && token.chars().all(is_word) {
            self.first_words.push(token.to_ascii_lowercase());
        }
        let is = |word| token.eq_ignore_ascii_case(word);
        match token {
            "(" => self.parentheses += 1,
            ")" => self.parentheses = self.parentheses.saturating_sub(1),
            _ if self.parentheses > 0 => {}
            _ if is("begin") && self.is_routine() || is("case") && self.blocks > 0 => {
                self.blocks += 1;
            }
            _ if is("end") => self.blocks = self.blocks.saturating_sub(1),
            _ => self.names_stdin |= is("stdin"),
        }
    }
}

#[derive(Default)]
enum Within {
    #[default]
    Statement,
    /// A string or a name, which this text ends.
    Quotes(String),
    /// A string in which a backslash protects a quote.
    Escapes,
    /// Comments, nested this deep.
    Comment(usize),
}

pub(super) fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

impl Script {
    /// Adds whole lines.
    pub(super) fn push(&mut self, lines: &str) {
        self.text.drain(..self.start);
        self.scanned -= std::mem::take(&mut self.start);
        self.text.push_str(lines);
    }

    /// Whether no statement or comment has begun.
    pub(super) fn is_blank(&self) -> bool {
        !self.shape.has_content && matches!(self.within, Within::Statement)
    }

    /// The statement that lacks its semicolon so far.
    pub(super) fn pending(&self) -> &str {
        &self.text[self.start..self.scanned]
    }

    /// Ends the current statement, if one has begun.
    pub(super) fn take(&mut self) -> Option<Item> {
        let text = (!self.is_blank()).then(|| self.pending().into());
        (self.start, self.within) = (self.scanned, Within::Statement);
        let shape = std::mem::take(&mut self.shape);
        Some(Item::Statement(text?, shape))
    }

    /// Shows what the next line continues.
    pub(super) fn prompt(&self) -> String {
        let open = match &self.within {
            Within::Statement if self.shape.parentheses > 0 => "(",
            Within::Statement => ".",
            Within::Quotes(end) => &end[..1],
            Within::Escapes => "'",
            Within::Comment(_) => "*",
        };
        format!("..{open}> ")
    }

    /// All statements and commands of a complete text.
    pub(super) fn split(text: &str) -> impl Iterator<Item = Item> {
        let mut script = Self { text: text.into(), ..Self::default() };
        std::iter::from_fn(move || script.next_item().or_else(|| script.take()))
    }

    pub(super) fn next_item(&mut self) -> Option<Item> {
        while let Some(first) = self.text[self.scanned..].chars().next() {
            let rest = &self.text[self.scanned..];
            let (length, next) = match self.within {
                Within::Statement
                    if first == ';' && self.shape.parentheses + self.shape.blocks == 0 =>
                {
                    (self.scanned, self.shape.has_content) = (self.scanned + 1, true);
                    return self.take();
                }
                // This semicolon joins two statements in one request.
                Within::Statement if rest.starts_with("\\;") => {
                    self.text.remove(self.scanned);
                    (1, None)
                }
                Within::Statement if first == '\\' => {
                    let command = &rest[..command_length(rest)];
                    let separator = if rest[command.len()..].starts_with(r"\\") { 2 } else { 0 };
                    let end = self.scanned + command.len() + separator;
                    let command = command.trim_end().into();
                    self.text.drain(self.scanned..end);
                    return Some(Item::Command(command));
                }
                Within::Statement if rest.starts_with("--") || first.is_ascii_whitespace() => {
                    let length = if first == '-' {
                        rest.find(['\n', '\r']).unwrap_or(rest.len())
                    } else {
                        1
                    };
                    if self.start == self.scanned {
                        self.start += length;
                    }
                    (length, None)
                }
                Within::Statement if rest.starts_with("/*") => (2, Some(Within::Comment(1))),
                Within::Statement => {
                    let (length, opened) = token(rest, first, self.syntax);
                    self.shape.note(&rest[..length]);
                    (length, opened)
                }
                Within::Quotes(ref end) if rest.starts_with(end) => {
                    (end.len(), Some(Within::Statement))
                }
                Within::Escapes
                    if ["\\\\", "\\'", "''"].iter().any(|pair| rest.starts_with(pair)) =>
                {
                    (2, None)
                }
                Within::Escapes if first == '\'' => (1, Some(Within::Statement)),
                Within::Comment(depth) if rest.starts_with("/*") => {
                    (2, Some(Within::Comment(depth + 1)))
                }
                Within::Comment(1) if rest.starts_with("*/") => (2, Some(Within::Statement)),
                Within::Comment(depth) if rest.starts_with("*/") => {
                    (2, Some(Within::Comment(depth - 1)))
                }
                _ => (first.len_utf8(), None),
            };
            self.scanned += length;
            if let Some(next) = next {
                self.within = next;
            }
        }
        None
    }
}

/// A command ends with its line, or at the next backslash outside quotes.
fn command_length(text: &str) -> usize {
    let line = &text[..text.find('\n').unwrap_or(text.len())];
    if line.get(..5).is_some_and(|name| name.eq_ignore_ascii_case("\\copy")) {
        return line.len();
    }
    unquoted(line).skip(1).find(|&(_, c)| c == '\\').map_or(line.len(), |(offset, _)| offset)
}

/// The characters outside single and double quotes, with their offsets.
pub(super) fn unquoted(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut open = None;
    text.char_indices().filter(move |&(_, c)| {
        match open {
            None if c == '\'' || c == '"' => open = Some(c),
            None => return true,
            Some(quote) => open = open.filter(|_| c != quote),
        }
        false
    })
}

/// The length of the first token or its opening, and what that opens.
fn token(text: &str, first: char, syntax: StringSyntax) -> (usize, Option<Within>) {
    let rest = &text[first.len_utf8()..];
    let quotes = |length: usize| (length, Some(Within::Quotes(text[..length].into())));
    match first {
        '\'' if syntax == StringSyntax::Escapes => (1, Some(Within::Escapes)),
        '\'' | '"' => quotes(1),
        'e' | 'E' if rest.starts_with('\'') => (2, Some(Within::Escapes)),
        '$' if rest.starts_with(|c: char| c.is_ascii_digit()) => (1, None),
        '$' => match rest.trim_start_matches(is_word).strip_prefix('$') {
            Some(body) => quotes(text.len() - body.len()),
            None => (1, None),
        },
        _ if is_word(first) => (text.find(|c| !is_word(c) && c != '$').unwrap_or(text.len()), None),
        _ => (1, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATEMENTS: [&str; 6] = [
        "SELECT 'a;''\n\\', \"b;\" -- c;\n;",
        "SELECT E'\\';''\\';', date'\\' /* ; /* ; */ ;\n */;",
        "SELECT $x$ $$; $x$, a$b$, $1$;",
        "CREATE OR REPLACE FUNCTION f(begin int) BEGIN ATOMIC\nSELECT CASE WHEN a THEN 1 END; END;",
        "CREATE RULE r DO (a; b);",
        "SELECT 'é'",
    ];

    fn split(text: &str) -> Vec<String> {
        let (mut script, mut statements) = (Script::default(), Vec::new());
        for line in text.split_inclusive('\n') {
            script.push(line);
            statements.extend(std::iter::from_fn(|| script.next_item()));
        }
        let items = statements.into_iter().chain(script.take());
        items.map(|(Item::Statement(text, _) | Item::Command(text))| text).collect()
    }

    #[test]
    fn quotes_and_comments_hide_semicolons() {
        assert_eq!(split(&STATEMENTS.concat()), STATEMENTS);
        assert_eq!(split("END; -- done\n"), ["END;"]);
    }

    #[test]
    fn fuzz_scripts() {
        quorate_fuzz::fuzz(2, &STATEMENTS, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            assert!(split(&text).concat().len() <= text.len());
            true
        });
    }
}

//! Finds the ends of statements in text that arrives line by line.

/// The text that has not been run yet.
#[derive(Default)]
pub(super) struct Script {
    text: String,
    scanned: usize,
    within: Within,
    has_content: bool,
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

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

impl Script {
    /// Adds whole lines.
    pub(super) fn push(&mut self, lines: &str) {
        self.text.push_str(lines);
    }

    /// Whether no statement or comment has begun.
    pub(super) fn is_blank(&self) -> bool {
        !self.has_content && matches!(self.within, Within::Statement)
    }

    /// What lacks its semicolon at the end of the input.
    pub(super) fn into_rest(self) -> Option<String> {
        (!self.is_blank()).then_some(self.text)
    }

    pub(super) fn next_statement(&mut self) -> Option<String> {
        while let Some(first) = self.text[self.scanned..].chars().next() {
            let rest = &self.text[self.scanned..];
            let (length, next) = match self.within {
                Within::Statement if first == ';' => {
                    self.has_content = false;
                    return Some(self.text.drain(..=std::mem::take(&mut self.scanned)).collect());
                }
                Within::Statement if rest.starts_with("--") => {
                    (rest.find('\n').unwrap_or(rest.len()), None)
                }
                Within::Statement if rest.starts_with("/*") => (2, Some(Within::Comment(1))),
                Within::Statement if !first.is_ascii_whitespace() => {
                    self.has_content = true;
                    token(rest, first)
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

/// The length of the first token or its opening, and what that opens.
fn token(text: &str, first: char) -> (usize, Option<Within>) {
    let rest = &text[first.len_utf8()..];
    let quotes = |length: usize| (length, Some(Within::Quotes(text[..length].into())));
    match first {
        '\'' | '"' => quotes(1),
        'e' | 'E' if rest.starts_with('\'') => (2, Some(Within::Escapes)),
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

    const STATEMENTS: [&str; 4] = [
        "SELECT 'a;''\n\\', \"b;\" -- c;\n;",
        " SELECT E'\\';''\\';', date'\\' /* ; /* ; */ ;\n */;",
        "\nSELECT $x$ $$; $x$, a$b$, $1;",
        "SELECT 'é'",
    ];

    fn split(text: &str) -> Vec<String> {
        let (mut script, mut statements) = (Script::default(), Vec::new());
        for line in text.split_inclusive('\n') {
            script.push(line);
            statements.extend(std::iter::from_fn(|| script.next_statement()));
        }
        statements.into_iter().chain(script.into_rest()).collect()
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
            assert!(text.starts_with(&split(&text).concat()));
            true
        });
    }
}

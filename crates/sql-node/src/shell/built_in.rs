//! Keeps users' objects out of the shell's own queries.
//!
//! Those run with the session's search path. There, another role's `format(text, name)` would fit a
//! call better than the built-in function, and run with the rights of the shell's user.

use super::script::{is_word, unquoted};

/// They look like calls, but are syntax.
const KEYWORDS: [&str; 2] = ["coalesce", "nullif"];

/// Puts `pg_catalog.` before each function, each type after `::`, and each name that begins with `pg_`.
pub(super) fn qualified(query: &str) -> String {
    let (mut text, mut copied) = (String::new(), 0);
    for (offset, first) in unquoted(query) {
        let (before, rest) = query.split_at(offset);
        if !first.is_ascii_lowercase() || before.ends_with(is_word) {
            continue;
        }
        let (word, after) = rest.split_at(rest.find(|c| !is_word(c)).unwrap_or(rest.len()));
        let is_call = after.starts_with('(') && !KEYWORDS.contains(&word);
        if is_call || word.starts_with("pg_") || before.ends_with("::") {
            text.extend([&query[copied..offset], "pg_catalog."]);
            copied = offset;
        }
    }
    text + &query[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_stays_as_it_is() {
        let query = r#"SELECT nullif(@lower(c.oid::@text), E'\\''f(pg_é') AS "g(" FROM @pg_class"#;
        assert_eq!(qualified(&query.replace('@', "")), query.replace('@', "pg_catalog."));
    }
}

//! Turns a pattern such as `stock."Item"*` into conditions.

use quorate_sql_types::quote_literal;

pub(super) struct Filter {
    /// Both are patterns for LIKE.
    schema: Option<String>,
    name: Option<String>,
    shows_system: bool,
    shows_details: bool,
}

impl Filter {
    /// The modifiers are the `S` and `+` after the command's name.
    pub(super) fn new(pattern: Option<&str>, modifiers: &str) -> Self {
        let (mut schema, mut name, mut is_quoted) = (None, String::new(), false);
        let mut characters = pattern.unwrap_or_default().chars().peekable();
        while let Some(c) = characters.next() {
            match c {
                '"' if is_quoted && characters.next_if_eq(&c).is_some() => name.push(c),
                '"' => is_quoted = !is_quoted,
                '%' | '_' | '\\' => name.extend(['\\', c]),
                _ if is_quoted => name.push(c),
                '.' if schema.is_none() => schema = Some(std::mem::take(&mut name)),
                '*' => name.push('%'),
                '?' => name.push('_'),
                _ => name.push(c.to_ascii_lowercase()),
            }
        }
        Self {
            schema,
            name: Some(name).filter(|name| !name.is_empty()),
            shows_system: pattern.is_some() || modifiers.contains('S'),
            shows_details: modifiers.contains('+'),
        }
    }

    /// This text with `+`, and otherwise none.
    pub(super) fn detail<'a>(&self, text: &'a str) -> &'a str {
        if self.shows_details { text } else { "" }
    }

    pub(super) fn named(&self, column: &str) -> String {
        self.name.as_deref().map_or("true".into(), |name| like(column, name))
    }

    /// Hides the system's schemas or roles, unless they were asked for.
    pub(super) fn own(&self, column: &str) -> String {
        if self.shows_system {
            return "true".into();
        }
        format!("{column} !~ '^pg_' AND {column} <> 'information_schema'")
    }

    /// Without a schema in the pattern, an object must be on the search path.
    pub(super) fn qualified(&self, column: &str, is_visible: &str) -> String {
        let schema = self.schema.as_deref().map_or(is_visible.into(), |name| like("nspname", name));
        format!("{} AND {} AND {schema}", self.named(column), self.own("nspname"))
    }
}

fn like(column: &str, pattern: &str) -> String {
    format!("{column} LIKE {}", quote_literal(pattern))
}

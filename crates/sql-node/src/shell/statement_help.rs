//! `\h`: an example of a statement, and the page with its whole syntax.

/// Each line has a statement's name, the name of its page, and an example.
const STATEMENTS: &str = include_str!("statements.txt");
const PAGES: &str = "https://www.postgresql.org/docs/18/sql-";
const LIMITS: &str =
    "Quorate has PostgreSQL's syntax. docs/sql/compatibility.md lists what it lacks.";

struct Entry {
    name: &'static str,
    page: &'static str,
    example: &'static str,
}

fn entries() -> impl Iterator<Item = Entry> {
    STATEMENTS.lines().filter_map(|line| {
        let mut fields = line.splitn(3, '|').map(str::trim);
        Some(Entry { name: fields.next()?, page: fields.next()?, example: fields.next()? })
    })
}

/// Describes the statements whose names begin with these words, or with the first few of them.
pub(super) fn statement_help(words: &[&str]) -> String {
    let found = (1..=words.len()).rev().find_map(|count| {
        let start = words[..count].join(" ").to_ascii_uppercase();
        let found = Vec::from_iter(entries().filter(|entry| entry.name.starts_with(&start)));
        let is_named = count == words.len() || found.iter().any(|entry| entry.name == start);
        (!found.is_empty() && is_named).then_some(found)
    });
    let text = match found {
        Some(found) => String::from_iter(found.iter().map(|Entry { name, page, example }| {
            format!("{name}\n  Example: {example}\n  Syntax:  {PAGES}{page}.html\n")
        })),
        None => format!(
            "\\h has an example of these statements, and \\? lists the shell's own commands.\n{}\
             All statements: {PAGES}commands.html\n",
            String::from_iter(entries().map(|entry| format!("  {}\n", entry.name)))
        ),
    };
    format!("{text}{LIMITS}\n")
}

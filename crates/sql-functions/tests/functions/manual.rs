use std::collections::BTreeSet;

use quorate_sql_functions::{Class, EXTENSIONS, Entry, entries};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/sql/functions.md");
const BEGIN: &str = "<!-- Generated from the registry of functions. -->\n";
const END: &str = "<!-- End of the generated part. -->\n";
const LINE_LENGTH_MAX: usize = 150;

/// One paragraph with the implemented names. Short lines keep the page's history readable.
fn paragraph(title: &str, belongs: impl Fn(&Entry) -> bool) -> String {
    let listed = entries().filter(|entry| entry.oid != 0 && entry.is_implemented());
    // One sentence covers the hundreds of functions behind operators.
    let listed = listed.filter(|entry| !entry.only_calls_operator());
    let names = BTreeSet::from_iter(listed.filter(|entry| belongs(entry)).map(|entry| entry.name));
    if names.is_empty() {
        return String::new();
    }
    let mut lines = vec![format!("**{title}:**")];
    let mut initial = None;
    for name in names {
        let letter = name.chars().next().filter(char::is_ascii_alphabetic);
        let line = lines.last_mut().unwrap();
        let starts_letter = std::mem::replace(&mut initial, letter) != letter && line.len() > 60;
        if starts_letter || line.len() + name.len() + 3 > LINE_LENGTH_MAX {
            lines.push(format!("`{name}`"));
        } else {
            line.push_str(&format!(" `{name}`"));
        }
    }
    format!("\n{}\n", lines.join("\n"))
}

#[test]
fn the_manual_lists_the_registry() {
    let mut list = String::new();
    for (title, class) in [
        ("Operators", Class::Operator),
        ("Functions", Class::Function),
        ("Functions that return rows", Class::SetReturning),
        ("Aggregates", Class::Aggregate),
        ("Window functions", Class::Window),
    ] {
        list += &paragraph(title, |entry| entry.class == class && entry.extension().is_none());
    }
    for extension in EXTENSIONS {
        let title = format!("Extension {}", extension.name);
        list += &paragraph(&title, |entry| entry.extension() == Some(extension));
    }

    let page = std::fs::read_to_string(PAGE).unwrap();
    let (head, rest) = page.split_once(BEGIN).unwrap();
    let (_, tail) = rest.split_once(END).unwrap();
    let expected = format!("{head}{BEGIN}{list}\n{END}{tail}");
    if std::env::var_os("RECORD").is_some() {
        std::fs::write(PAGE, expected).unwrap();
    } else {
        assert!(page == expected, "run this test with RECORD=1 to rewrite docs/sql/functions.md");
    }
}

#[test]
fn each_oid_names_one_entry() {
    for entry in entries().filter(|entry| entry.oid != 0) {
        let found = quorate_sql_functions::entry_with_oid(entry.oid).unwrap();
        assert!(std::ptr::eq(found, entry), "{entry}");
    }
}

//! Checks that each document has a title, and that the tests that it names exist.

use std::path::Path;

use super::{Finding, Source};

/// The document that names a test for each fixed bug.
const TESTING: &str = "docs/internals/testing.md";

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for source in sources.iter().filter(|source| source.path.ends_with(".md")) {
        if !has_title(&source.text) {
            findings.push(Finding {
                place: source.path.clone(),
                what: "a document begins with its title".to_owned(),
            });
        }
    }
    for testing in sources.iter().filter(|source| source.path == TESTING) {
        for (line, name) in unknown_tests(&testing.text, sources) {
            findings.push(Finding {
                place: format!("{TESTING}:{line}"),
                what: format!("there is no test, script or patch `{name}`: was it renamed?"),
            });
        }
    }
}

/// Whether the title comes first. A tutorial whose commands are tested has a mark before it.
fn has_title(document: &str) -> bool {
    document.strip_prefix("<!-- tested -->\n").unwrap_or(document).starts_with("# ")
}

/// Returns the names in backquotes in the last column of tables that belong to no function and no
/// file, each with its line. Commands are not names, because they contain spaces.
fn unknown_tests<'a>(document: &'a str, sources: &[Source]) -> Vec<(usize, &'a str)> {
    let is_name = |text: &&str| text.contains('_') && !text.contains([' ', '-', '/']);
    let is_known = |name: &str| {
        let function = format!("fn {name}(");
        sources.iter().any(|Source { path, text }| {
            Path::new(path).file_stem().is_some_and(|stem| stem == name)
                || (path.ends_with(".rs") && text.contains(&function))
        })
    };
    let rows = (1..).zip(document.lines()).filter(|(_, line)| line.starts_with("| "));
    let names = rows.flat_map(|(line, row)| {
        let last = row.trim_end_matches([' ', '|']).rsplit('|').next().unwrap_or_default();
        last.split('`').skip(1).step_by(2).filter(is_name).map(move |name| (line, name))
    });
    names.filter(|(_, name)| !is_known(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_that_do_not_exist_are_found() {
        let source = |path: &str, text: &str| Source { path: path.into(), text: text.into() };
        let sources = [source("a.rs", "fn a_test() {}"), source("b/a_script.txt", "")];
        let table = "| bug | test |\n| `x_y` | `a_test`, `a_script` |\n| b | `an_old_test` |\n\
            | c | `cargo test a_b` |\n";
        assert_eq!(unknown_tests(table, &sources), [(3, "an_old_test")]);
    }

    #[test]
    fn only_the_mark_of_a_tutorial_may_precede_the_title() {
        let texts = ["# A", "<!-- tested -->\n# A", "<!-- tested -->\nA", "A\n# A"];
        assert_eq!(texts.map(has_title), [true, true, false, false]);
    }
}

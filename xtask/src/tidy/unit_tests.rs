//! Checks that Cargo builds the unit tests of a library exactly if it has some.
//!
//! `test = false` silently skips tests that someone adds later. Without it, Cargo compiles the library
//! a second time for an empty program. So does clippy, unless there is `bench = false` too.

use super::{Finding, Source};

const SWITCHES: [&str; 2] = ["test = false", "bench = false"];

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for manifest in sources {
        let Some(folder) = manifest.path.strip_suffix("/Cargo.toml") else { continue };
        let (code, library) = (format!("{folder}/src/"), format!("{folder}/src/lib.rs"));
        if !folder.starts_with("crates/") || !sources.iter().any(|source| source.path == library) {
            continue;
        }
        let has_tests =
            sources.iter().filter(|source| source.path.starts_with(&code)).any(has_test);
        let section = manifest.text.lines().skip_while(|line| *line != "[lib]").skip(1);
        let settings = Vec::from_iter(section.take_while(|line| !line.starts_with('[')));
        for switch in SWITCHES {
            let what = match (has_tests, settings.contains(&switch)) {
                (true, true) => format!("the library has unit tests: remove `{switch}`"),
                (false, false) => format!("the library has no unit tests: add `{switch}` to [lib]"),
                _ => continue,
            };
            findings.push(Finding { place: manifest.path.clone(), what });
        }
    }
}

fn has_test(source: &Source) -> bool {
    let mut lines = source.text.lines().map(str::trim_start);
    lines.any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

#[test]
fn skipped_tests_and_empty_test_programs_are_found() {
    for (manifest, code, expected) in [
        ("[lib]\ntest = false\nbench = false", "", 0),
        ("[lib]\ndoctest = false\n[[bin]]\ntest = false", "#[test]", 0),
        ("[lib]\ntest = false", "    #[tokio::test]", 1),
        ("[lib]\ntest = false", "", 1),
        ("[package]", "", 2),
    ] {
        let sources = [("crates/a/Cargo.toml", manifest), ("crates/a/src/lib.rs", code)]
            .map(|(path, text)| Source { path: path.into(), text: text.into() });
        let mut findings = Vec::new();
        check(&sources, &mut findings);
        assert_eq!(findings.len(), expected, "{manifest}");
    }
}

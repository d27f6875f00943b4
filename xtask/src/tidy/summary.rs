//! Checks that the book's table of contents lists every page of the manual.

use std::path::Path;

use super::{Finding, Source};
use crate::book::{self, SUMMARY};

/// The pages outside `docs/` that the book must have.
const AT_THE_ROOT: [&str; 4] =
    ["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    let summary = sources.iter().find(|source| source.path == SUMMARY);
    let listed = book::pages(summary.map_or("", |summary| &summary.text));
    for path in sources.iter().map(|source| source.path.as_str()) {
        let is_page = path.starts_with("docs/") && path.ends_with(".md") && path != SUMMARY;
        if (is_page || AT_THE_ROOT.contains(&path)) && !listed.contains(Path::new(path)) {
            findings.push(Finding {
                place: path.to_owned(),
                what: format!("the book lacks this page: add it to {SUMMARY}"),
            });
        }
    }
}

#[test]
fn pages_that_are_not_listed_are_found() {
    let summary = "# Summary\n- [A](README.md)\n  - [B](../SECURITY.md)\n";
    let unlisted = ["docs/install/linux.md", "CHANGELOG.md"];
    let paths = [SUMMARY, "docs/README.md", "docs/a.svg", "SECURITY.md", "crates/README.md"];
    let source = |path: &&str| Source { path: (*path).into(), text: summary.into() };
    let mut findings = Vec::new();
    check(&Vec::from_iter(paths.iter().chain(&unlisted).map(source)), &mut findings);
    assert_eq!(Vec::from_iter(findings.iter().map(|finding| &finding.place)), unlisted);
}

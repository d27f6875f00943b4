//! Checks that links in documents lead to a file and a heading. Checks the same for pages of the
//! manual that other files name, for example in messages, comments and alert rules.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use super::{Finding, Source};
use crate::run::root;

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    findings.extend(broken(sources, |path| root().join(path).exists()));
}

/// Returns the broken references. `exists` knows pictures and folders, which are not sources.
fn broken(sources: &[Source], exists: impl Fn(&Path) -> bool) -> Vec<Finding> {
    let documents = sources.iter().filter(|source| source.path.ends_with(".md"));
    let documents: BTreeMap<_, _> =
        documents.map(|source| (Path::new(&source.path), anchors(&source.text))).collect();
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| is_checked(&source.path)) {
        for (number, line) in (1..).zip(source.text.lines()) {
            for (file, anchor) in references(&source.path, line) {
                let name = file.display();
                let what = match (documents.get(file.as_path()), anchor) {
                    (Some(anchors), Some(anchor)) if !anchors.contains(anchor) => {
                        format!("`{name}` has no heading for `#{anchor}`")
                    }
                    (None, _) if !exists(&file) => format!("there is no `{name}`: was it moved?"),
                    _ => continue,
                };
                findings.push(Finding { place: format!("{}:{number}", source.path), what });
            }
        }
    }
    findings
}

/// Leaves out the programs of releases, which never change, and the examples in this file.
fn is_checked(path: &str) -> bool {
    let is_released = path.starts_with("released/") && path != "released/README.md";
    !is_released && path != file!()
}

/// Returns the files that a line refers to, by their paths from the root, each with its anchor.
fn references<'a>(path: &str, line: &'a str) -> BTreeSet<(PathBuf, Option<&'a str>)> {
    let split = |target: &'a str| match target.split_once('#') {
        Some((file, anchor)) => (file, Some(anchor)),
        None => (target, None),
    };
    let links = link_targets(line).filter(|_| path.ends_with(".md")).map(split);
    let links = links.map(|(file, anchor)| (resolve(path, file), anchor));
    let named = named_pages(line).map(split).map(|(file, anchor)| (file.into(), anchor));
    links.chain(named).collect()
}

/// Returns the targets of a line's links, without addresses on the web.
fn link_targets(line: &str) -> impl Iterator<Item = &str> {
    let targets = line.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.is_empty() && !target.contains("://"))
}

/// Returns the pages of the manual that a line names by their path from the root.
pub(super) fn named_pages(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c));
    words.map(|word| word.trim_start_matches("../").trim_end_matches('.')).filter(|word| {
        word.starts_with("docs/") && (word.ends_with(".md") || word.contains(".md#"))
    })
}

/// Returns the path from the root of a link's target. An empty target is the document itself.
pub(crate) fn resolve(document: &str, target: &str) -> PathBuf {
    let mut path = PathBuf::from(document);
    if !target.is_empty() {
        path.pop();
    }
    for component in Path::new(target).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if path.file_name().is_some() => {
                path.pop();
            }
            other => path.push(other),
        }
    }
    path
}

/// Returns the anchors of a document's headings, as GitHub derives them.
fn anchors(document: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut in_block = false;
    for line in document.lines() {
        in_block ^= line.trim_start().starts_with("```");
        if in_block || !line.starts_with('#') {
            continue;
        }
        let mut name = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        // A repeated heading gets a number.
        let mut anchor = name.clone();
        let mut repetitions = 0;
        while !anchors.insert(anchor) {
            repetitions += 1;
            anchor = format!("{name}-{repetitions}");
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the numbers of the lines with findings in a file beside one page and one picture.
    fn broken_lines(path: &str, lines: &[&str]) -> Vec<usize> {
        let page = Source { path: "docs/a/b.md".into(), text: "# B\n## A full disk\n".into() };
        let sources = [page, Source { path: path.into(), text: lines.join("\n") }];
        let findings = broken(&sources, |path| path == Path::new("docs/c.png"));
        let line = |finding: &Finding| finding.place.rsplit(':').next().unwrap().parse().unwrap();
        findings.iter().map(line).collect()
    }

    #[test]
    fn links_need_a_file_and_a_heading() {
        let lines = [
            "# Own",
            "[a](../a/b.md#a-full-disk) [b](#own) ![c](../c.png) [d](https://e.f/g.md)",
            "[a](b.md)",
            "[a](../a/b.md#a-lost-disk)",
            "[a](#other)",
            "[a](../../../docs/d.png)",
        ];
        assert_eq!(broken_lines("docs/d/e.md", &lines), [3, 4, 5, 6]);
    }

    #[test]
    fn pages_in_messages_need_a_file_and_a_heading() {
        let lines = [
            "\"see docs/a/b.md.\" (docs/a/b.md#a-full-disk) https://e.f/docs/g.md docs/a/*.md",
            "\"see docs/b.md.\"",
            "// `docs/a/b.md#a-lost-disk`",
            "include_str!(\"../../docs/b.md\")",
            "handlers[0](argument)",
        ];
        assert_eq!(broken_lines("crates/a.rs", &lines), [2, 3, 4]);
        assert_eq!(broken_lines("deploy/alerts.yaml", &lines), [2, 3, 4]);
        assert!(broken_lines("released/a/b.rs", &lines).is_empty());
    }

    #[test]
    fn anchors_are_those_of_github() {
        let text = "# 1. etcd's `API`\n## Same\n```sh\n# a comment\n```\n## Same\n";
        assert_eq!(Vec::from_iter(anchors(text)), ["1-etcds-api", "same", "same-1"]);
    }
}

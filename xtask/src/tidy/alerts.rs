//! Checks that each alert rule names its runbook. [`super::links`] checks that the heading exists.

use super::{Finding, Source, links};

const RULE: &str = "- alert:";

pub(crate) struct Rule<'a> {
    pub(crate) name: &'a str,
    /// The lines up to the next rule.
    body: &'a str,
}

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for source in sources.iter().filter(|source| source.path.starts_with("deploy/")) {
        findings.extend(rules(&source.text).filter(|rule| !rule.has_runbook()).map(|rule| {
            Finding {
                place: source.path.clone(),
                what: format!(
                    "`{}` needs an annotation with the page and heading of its runbook",
                    rule.name
                ),
            }
        }));
    }
}

/// The alert rules in a file for Prometheus.
pub(crate) fn rules(file: &str) -> impl Iterator<Item = Rule<'_>> {
    file.split(RULE).skip(1).map(|rule| {
        let (name, body) = rule.split_once('\n').unwrap_or((rule, ""));
        Rule { name: name.trim(), body }
    })
}

impl Rule<'_> {
    fn has_runbook(&self) -> bool {
        let lines = self.body.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
        let annotations = lines.skip_while(|line| !line.starts_with("annotations:"));
        let mut pages = annotations.flat_map(links::named_pages);
        pages.any(|page| page.starts_with("docs/runbooks/") && page.contains('#'))
    }
}

#[test]
fn a_runbook_is_a_heading_in_an_annotation() {
    // The folder is inserted here, because these pages do not exist.
    let file = "- alert: Good\n  annotations:\n    runbook: @/runbooks/a.md#b\n\
        - alert: NoHeading\n  annotations:\n    runbook: @/runbooks/a.md\n\
        - alert: NoRunbook\n  annotations:\n    runbook: @/store/a.md#b\n\
        - alert: Comment\n  annotations:\n    # @/runbooks/a.md#b\n\
        - alert: Label\n  labels: {runbook: @/runbooks/a.md#b}\n"
        .replace('@', "docs");
    let accepted = rules(&file).filter(Rule::has_runbook).map(|rule| rule.name);
    assert_eq!(Vec::from_iter(accepted), ["Good"]);
    assert_eq!(rules(&file).count(), 5);
}

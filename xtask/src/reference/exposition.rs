//! Parses metrics in the text format of Prometheus.

use std::collections::{BTreeMap, BTreeSet};

/// Metric families by name.
pub(super) type Families = BTreeMap<String, Family>;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Family {
    /// `counter`, `gauge` or `histogram`.
    pub(super) kind: String,
    pub(super) help: String,
    pub(super) labels: BTreeSet<String>,
}

/// The label that every histogram has for its buckets.
const BUCKET: &str = "le";

/// Returns the families that have a sample, since only samples show the labels.
pub(super) fn parse(text: &str) -> Families {
    let mut families = Families::new();
    let (mut name, mut kind, mut help) = ("", "", "");
    for line in text.lines() {
        let declared = |prefix| line.strip_prefix(prefix).and_then(|rest| rest.split_once(' '));
        if let Some(declaration) = declared("# HELP ") {
            (name, help) = declaration;
        } else if let Some(declaration) = declared("# TYPE ") {
            help = if declaration.0 == name { help } else { "" };
            (name, kind) = declaration;
        } else if !line.is_empty() && !line.starts_with('#') {
            let family = families.entry(name.to_owned()).or_default();
            (family.kind, family.help) = (kind.to_owned(), help.to_owned());
            family.labels.extend(labels(line).filter(|label| *label != BUCKET).map(str::to_owned));
        }
    }
    families
}

/// The names of a sample's labels. No value of ours contains a quote.
fn labels(sample: &str) -> impl Iterator<Item = &str> {
    let pairs = sample.split_once('{').map_or("", |(_, pairs)| pairs);
    pairs.split('"').step_by(2).filter_map(|name| name.trim_start_matches(',').strip_suffix('='))
}

#[test]
fn families_have_the_labels_of_all_their_samples() {
    let text = "# HELP a Time of a.\n# TYPE a histogram\na_sum{to=\"x,y=\"} 1\n\
        a_bucket{le=\"1\",from=\"x\"} 1\n# HELP empty None.\n# TYPE empty gauge\n\
        # TYPE b gauge\nb 1\n";
    let family = |kind: &str, help: &str, labels: &[&str]| Family {
        kind: kind.to_owned(),
        help: help.to_owned(),
        labels: labels.iter().map(|label| (*label).to_owned()).collect(),
    };
    let a = ("a".to_owned(), family("histogram", "Time of a.", &["from", "to"]));
    assert_eq!(parse(text), Families::from([a, ("b".to_owned(), family("gauge", "", &[]))]));
}

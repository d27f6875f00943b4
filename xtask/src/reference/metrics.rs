//! Writes the page of all metrics.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::cluster::{self, Cluster};
use super::exposition::{self, Families, Family};
use super::markdown::{code_list, prose, table};
use crate::run::{output, root};

const INTRODUCTION: &str = "\
# Metrics

`cargo xtask reference` generates this page from the `/metrics` of a running member. To change the page, change the metric's help
in the source and run that command.

A member serves these metrics at `/metrics`, on its client URLs and on `--listen-metrics-urls`. A metric with labels has no samples
until its subject exists: a peer, a certificate, a health check or a failure. `grpc_server_handling_seconds` needs
`--metrics=extensive`. Each histogram has the series `_bucket`, `_sum` and `_count`.";

const SQL_INTRODUCTION: &str = "\
## Nodes of the database

`quorate sql start` serves these metrics, and those of the [process](#process), on its `--http-address`. See
[health and metrics](../sql-operations/monitoring.md).";

/// A part of the page, and the beginnings of its metrics' names.
struct Group {
    heading: &'static str,
    prefixes: &'static [&'static str],
}

const GROUPS: [Group; 6] = [
    Group { heading: "Consensus and health", prefixes: &["etcd_server_", "etcd_cluster_"] },
    Group { heading: "Store and disk", prefixes: &["etcd_mvcc_", "etcd_debugging_", "etcd_disk_"] },
    Group { heading: "Network", prefixes: &["etcd_network_"] },
    Group { heading: "gRPC calls", prefixes: &["grpc_server_"] },
    Group { heading: "Process", prefixes: &["process_", "os_"] },
    Group { heading: "Quorate's own metrics", prefixes: &["quorate_"] },
];

impl Group {
    fn contains(&self, name: &str) -> bool {
        self.prefixes.iter().any(|prefix| name.starts_with(prefix))
    }
}

pub(super) fn page(program: &Path) -> Result<String> {
    let families = collect(program)?;
    for name in families.keys() {
        ensure!(is_grouped(name), "no group in {} has the metric {name}", file!());
    }
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for group in &GROUPS {
        let members = families.iter().filter(|(name, _)| group.contains(name));
        blocks.extend([format!("## {}", group.heading), list(members)]);
    }
    blocks.extend([SQL_INTRODUCTION.to_owned(), list(of_sql_node(program)?.iter())]);
    Ok(blocks.join("\n\n") + "\n")
}

fn list<'a>(families: impl Iterator<Item = (&'a String, &'a Family)>) -> String {
    let rows = families.map(|(name, family)| {
        let help = prose(family.help.trim_end_matches('.'));
        [format!("`{name}`"), family.kind.clone(), code_list(&family.labels), help]
    });
    table(["metric", "type", "labels", "meaning"], &rows.collect::<Vec<_>>())
}

fn of_sql_node(program: &Path) -> Result<Families> {
    let families = exposition::parse(&cluster::scrape_sql_node(program)?);
    let own = families.into_iter().filter(|(name, _)| name.starts_with("quorate_sql_"));
    // OpenMetrics declares a counter without the suffix of its samples.
    let named = own.map(|(name, family)| {
        (if family.kind == "counter" { name + "_total" } else { name }, family)
    });
    Ok(named.collect())
}

fn is_grouped(name: &str) -> bool {
    GROUPS.iter().any(|group| group.contains(name))
}

/// Scrapes a member until it has shown every metric of the source.
fn collect(program: &Path) -> Result<Families> {
    let mut registered = names_in_source()?;
    // Only a database node has these.
    registered.retain(|name| !name.starts_with("quorate_sql_"));
    let mut cluster = Cluster::start(program)?;
    let scraped = cluster::retry(|| {
        cluster.cause_events()?;
        let families = exposition::parse(&cluster.get("/metrics")?);
        // The library appends the suffix to the names of counters.
        let is_shown = |name: &String| {
            families.contains_key(name) || families.contains_key(&format!("{name}_total"))
        };
        let missing: Vec<_> = registered.iter().filter(|name| !is_shown(name)).collect();
        ensure!(missing.is_empty(), "the source has metrics without a sample: {missing:?}");
        Ok(families)
    });
    scraped
        .with_context(|| format!("the member logged:\n{}\ncannot list its metrics", cluster.log()))
}

/// Finds the names of metrics in the files that use the library of metrics.
fn names_in_source() -> Result<BTreeSet<String>> {
    let search = ["grep", "--untracked", "-l", "prometheus_client", "--", "crates/*.rs"];
    let is_of_server = |path: &&str| !path.starts_with("crates/quorate/");
    let mut names = BTreeSet::new();
    for path in output("git", &search)?.lines().filter(is_of_server) {
        names.extend(names_in(&fs::read_to_string(root().join(path))?).map(str::to_owned));
    }
    Ok(names)
}

fn names_in(source: &str) -> impl Iterator<Item = &str> {
    let production = source.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    let is_word = |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    production.split('"').filter(move |text| is_word(text) && is_grouped(text))
}

#[test]
fn names_of_metrics_are_found_in_production_code() {
    let source = "register(\"quorate_a\", \"quorate_a is\"); label(\"grpc_code\"); os_b();\n\
        #[cfg(test)]\nmod tests { \"quorate_c\" }";
    assert_eq!(names_in(source).collect::<Vec<_>>(), ["quorate_a"]);
}

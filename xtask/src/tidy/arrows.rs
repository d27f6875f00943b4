//! Checks the dependencies of each crate. The manual has a table of all permitted ones,
//! because crates exist to make other imports impossible.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};

use super::{Finding, Source};

/// The page with the table of crates.
const PAGE: &str = "docs/internals/crates.md";
const PREFIX: &str = "quorate-";
/// Crates that run tasks and threads.
const RUNNING: &[&str] = &[
    "process",
    "range-node",
    "sql-wire",
    "sql-backup",
    "sql-console",
    "sql-client",
    "sql-node",
    "sql-import",
    "net",
    "raft-runtime",
    "quorate",
    "store-group",
    "store-service",
    "api",
    "console",
    "consul-link",
    "consul-catalog",
    "consul-agent",
    "consul-login",
    "consul",
    "consul-xds",
    "raft-node",
    "etcd-client",
    "consul-client",
    "consul-cli",
    "consul-proxy",
    "etcd-migration",
    "archive",
    "store-member",
    "server",
];
/// Crates that serve clients.
const SERVING: &[&str] = &[
    "api",
    "console",
    "consul-link",
    "consul-catalog",
    "consul-agent",
    "consul-login",
    "consul",
    "consul-xds",
    "raft-node",
    "etcd-client",
    "store-member",
    "server",
];
/// Crates that speak gRPC.
const GRPC: &[&str] = &[
    "api",
    "consul-agent",
    "consul",
    "consul-xds",
    "raft-node",
    "etcd-client",
    "etcd-migration",
    "store-member",
    "server",
];
/// Crates with protobuf messages.
const ENCODING: &[&str] = &[
    "net",
    "store-group",
    "api",
    "consul-xds",
    "raft-node",
    "server",
    "etcd-file",
    "replica",
    "store-machine",
    "etcd-migration",
    "sql-schema",
];
/// Dependencies that only some crates may have.
const RESERVED: [(&str, &[&str]); 6] = [
    ("axum", SERVING),
    ("clap", &["range-node", "sql-node", "sql-import", "server"]),
    ("prost", ENCODING),
    ("tokio", RUNNING),
    ("tonic", GRPC),
    ("tracing", RUNNING),
];
/// Sessions write the log of statements. No decision depends on it, so they can still be simulated.
const LOGGING_SESSIONS: &str = "sql-session";

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) -> Result<()> {
    let page = sources
        .iter()
        .find(|source| source.path == PAGE)
        .with_context(|| format!("there is no {PAGE}"))?;
    let allowed = allowed_arrows(&page.text)?;
    for source in sources {
        let Some(name) =
            source.path.strip_prefix("crates/").and_then(|p| p.strip_suffix("/Cargo.toml"))
        else {
            continue;
        };
        let Some(may_know) = allowed.get(name) else {
            findings.push(Finding {
                place: source.path.clone(),
                what: format!("crate `{name}` is not in the table of {PAGE}"),
            });
            continue;
        };
        for dependency in dependencies(&source.text) {
            let place = source.path.clone();
            if let Some(ours) = dependency.strip_prefix(PREFIX) {
                if !may_know.contains(ours) {
                    let what = format!("`{name}` must not depend on `{ours}` ({PAGE})");
                    findings.push(Finding { place, what });
                }
                continue;
            }
            if name == LOGGING_SESSIONS && dependency == "tracing" {
                continue;
            }
            let reserved = RESERVED.iter().find(|(banned, _)| dependency.starts_with(banned));
            if let Some((_, crates)) = reserved.filter(|(_, crates)| !crates.contains(&name)) {
                let what = format!("only {} may depend on `{dependency}`", crates.join(", "));
                findings.push(Finding { place, what });
            }
        }
    }
    Ok(())
}

/// Reads the rows of the table whose header begins with `| crate`: the first cell names the crate,
/// and the third its permitted dependencies, each in backquotes.
fn allowed_arrows(page: &str) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let rows = page
        .lines()
        .skip_while(|line| !line.starts_with("| crate"))
        .skip(2)
        .take_while(|line| line.starts_with('|'));
    let mut allowed = BTreeMap::new();
    for row in rows {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        ensure!(cells.len() >= 4, "{PAGE}: a row of the table of crates is short: {row}");
        let name = cells[1].trim_matches('`').to_owned();
        let names = cells[3].split('`').skip(1).step_by(2).map(str::to_owned).collect();
        allowed.insert(name, names);
    }
    ensure!(!allowed.is_empty(), "{PAGE} has no table of crates");
    Ok(allowed)
}

/// The names in the `[dependencies]` of a manifest. Test and build dependencies are not limited.
fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    manifest
        .lines()
        .skip_while(|line| *line != "[dependencies]")
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split(['.', '=', ' ']).next())
        .filter(|name| !name.is_empty() && !name.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arrow_that_is_not_in_the_table_is_found() {
        let table =
            "| crate | is | depends on |\n|---|---|---|\n| `wal` | a log | `raft`, `disk` |\n";
        let source = |path: &str, text: &str| Source { path: path.into(), text: text.into() };
        let sources = [
            source(PAGE, table),
            source(
                "crates/wal/Cargo.toml",
                "[dependencies]\nquorate-raft.workspace = true\nquorate-kv.workspace = true\ntokio = \"1\"\n",
            ),
        ];
        let mut findings = Vec::new();
        check(&sources, &mut findings).unwrap();
        let what: Vec<_> = findings.iter().map(|finding| finding.what.as_str()).collect();
        assert_eq!(
            what,
            [
                "`wal` must not depend on `kv` (docs/internals/crates.md)",
                &format!("only {} may depend on `tokio`", RUNNING.join(", "))
            ]
        );
    }
}

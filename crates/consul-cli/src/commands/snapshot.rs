//! `consul snapshot`: saves, restores and inspects backups.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_consul_catalog::archive;
use quorate_consul_catalog::inventory::{self, Record};
use quorate_consul_client::Request;
use serde::{Deserialize, Serialize};

use super::agent::Description;
use crate::frame::{
    Agent, Command, Context as _, FORMAT, Failure, Flag, Format, HTTP, Line, Outcome, SERVER,
    input, output,
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "snapshot save",
        summary: "Save all data of Consul's API to a file",
        operands: "FILE",
        details: "The file contains secrets, so only its owner can read it.",
        flags: &[
            &[Flag::value(
                "append-filename",
                "LIST",
                "add any of version,dc,node,status to the name",
            )],
            HTTP,
            SERVER,
        ],
        run: save,
    },
    Command {
        name: "snapshot restore",
        summary: "Replace all data of Consul's API by a snapshot of Quorate or Consul",
        operands: "FILE",
        details: "",
        flags: &[
            &[Flag::switch(
                "skip-unsupported",
                "leave out Consul's unsupported routing and limits",
            )],
            HTTP,
            SERVER,
        ],
        run: restore,
    },
    Command {
        name: "snapshot inspect",
        summary: "Verify a snapshot, and count its records",
        operands: "FILE",
        details: "",
        flags: &[&[
            FORMAT,
            Flag::switch("kvdetails", "also count the keys by folder"),
            Flag::value("kvdepth", "N", "levels of those folders").default("2"),
            Flag::value("kvfilter", "PREFIX", "count only keys with this prefix"),
        ]],
        run: inspect,
    },
];

fn save(line: &Line) -> Outcome {
    let ([file], agent) = (line.exactly()?, line.agent()?);
    let path = match line.value("append-filename") {
        Some(wanted) => with_suffixes(&agent, Path::new(file), wanted)?,
        None => file.into(),
    };
    let snapshot = agent.send(Request::get("snapshot")).context("Error saving snapshot")?;
    archive::verify(&snapshot.body).context("Error verifying snapshot")?;
    output::private_file(&path, &snapshot.body)
        .context(format_args!("Error writing {}", path.display()))?;
    output::line(format_args!("Saved and verified snapshot to index {}", snapshot.index()))
}

/// Inserts facts about the agent before the file's extension, in a fixed order.
fn with_suffixes(agent: &Agent, file: &Path, wanted: &str) -> Result<PathBuf, Failure> {
    const FACTS: [&str; 4] = ["version", "dc", "node", "status"];
    let wanted = Vec::from_iter(wanted.split(','));
    if let Some(unknown) = wanted.iter().find(|fact| !FACTS.contains(fact)) {
        return Err(Failure::usage(format_args!("-append-filename does not know {unknown:?}")));
    }
    let description = Description::of(agent)?;
    let status = if description.is_leader() { "leader" } else { "follower" };
    let config = description.config;
    let values = [&config.version, &config.datacenter, &config.node_name, status];
    let mut name = file.file_stem().unwrap_or_default().to_owned();
    for (_, value) in FACTS.iter().zip(values).filter(|(fact, _)| wanted.contains(fact)) {
        name.push(format!("-{}", value.replace('/', "_")));
    }
    Ok(file.with_file_name(name).with_added_extension(file.extension().unwrap_or_default()))
}

fn restore(line: &Line) -> Outcome {
    let [file] = line.exactly()?;
    let mut request = Request::put("snapshot").body(input::file(file)?);
    if line.is_on("skip-unsupported") {
        request = request.switch("skip-unsupported");
    }
    let skipped = line.agent()?.send(request).context("Error restoring snapshot")?.text();
    output::line(format_args!("{skipped}Restored snapshot"))
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    #[serde(rename = "ID")]
    id: String,
    size: u64,
    index: u64,
    term: u64,
    version: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    meta: Meta,
    stats: Vec<Tally>,
    #[serde(rename = "StatsKV")]
    folders: Option<Vec<Tally>>,
    total_size: u64,
    #[serde(rename = "TotalSizeKV")]
    size_of_folders: u64,
}

/// The records of one kind, or the keys of one folder.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Tally {
    name: String,
    #[serde(rename = "Sum")]
    bytes: u64,
    count: u64,
}

#[derive(Default)]
struct Tallies {
    by_name: BTreeMap<String, Tally>,
    bytes: u64,
}

impl Tallies {
    fn add(&mut self, name: String, bytes: u64) {
        let tally = self.by_name.entry(name.clone()).or_insert(Tally { name, bytes: 0, count: 0 });
        tally.bytes += bytes;
        tally.count += 1;
        self.bytes += bytes;
    }

    fn largest_first(self) -> Vec<Tally> {
        let mut tallies = Vec::from_iter(self.by_name.into_values());
        tallies.sort_by_key(|tally| Reverse(tally.bytes));
        tallies
    }
}

fn inspect(line: &Line) -> Outcome {
    const FAILED: &str = "Error reading snapshot";
    let ([file], format) = (line.exactly()?, line.format()?);
    let depth = line.parsed("kvdepth")?.unwrap_or_default();
    let prefix = line.is_on("kvdetails").then(|| line.text("kvfilter"));
    let snapshot = input::file(file)?;
    let meta =
        serde_json::from_slice(&archive::verify(&snapshot).context(FAILED)?).context(FAILED)?;
    let (mut kinds, mut folders) = (Tallies::default(), Tallies::default());
    let mut count = |record: Record<'_>| {
        kinds.add(record.kind.to_owned(), record.bytes);
        if let (Some(key), Some(prefix)) = (record.key, prefix)
            && key.starts_with(prefix)
        {
            folders.add(Vec::from_iter(key.split('/').take(depth)).join("/"), record.bytes);
        }
    };
    archive::read_files(&snapshot, |state| inventory::list(state, &mut count)).context(FAILED)?;
    let report = Report {
        meta,
        total_size: kinds.bytes,
        size_of_folders: folders.bytes,
        stats: kinds.largest_first(),
        folders: (folders.bytes > 0).then(|| folders.largest_first()),
    };
    if format == Format::Json { output::json(&report, "   ") } else { print(&report) }
}

fn print(report: &Report) -> Outcome {
    let Meta { id, size, index, term, version } = &report.meta;
    let mut rows = vec![output::row(&[" ID", id])];
    let numbers = [(" Size", size), (" Index", index), (" Term", term), (" Version", version)];
    rows.extend(numbers.map(|(name, number)| output::row(&[name, &number.to_string()])));
    let mut tables = vec![rows, table(" Type", &report.stats, report.total_size)];
    if let Some(folders) = &report.folders {
        tables.push(table(" Key Name", folders, report.size_of_folders));
    }
    let tables = Vec::from_iter(tables.iter().map(|rows| output::aligned(rows, 6)));
    output::bytes(tables.join("\n").as_bytes())
}

fn table(heading: &str, tallies: &[Tally], total: u64) -> Vec<Vec<String>> {
    let rule = output::row(&[" ----", "----", "----"]);
    let mut rows = vec![output::row(&[heading, "Count", "Size"]), rule.clone()];
    for Tally { name, bytes, count } in tallies {
        rows.push(vec![format!(" {name}"), count.to_string(), rounded(*bytes)]);
    }
    rows.extend([rule, output::row(&[" Total", "", &rounded(total)])]);
    rows
}

/// Such as `12B`, `1.7KB` or `5MB`.
fn rounded(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["B", "KB", "MB", "GB"];
    let power = (bytes.max(1).ilog(1024) as usize).min(UNITS.len() - 1);
    let number = format!("{:.1}", bytes as f64 / f64::from(1 << (10 * power)));
    format!("{}{}", number.trim_end_matches(".0"), UNITS[power])
}

//! Describes the database for the terminal, the playground and other commands.

use std::sync::Arc;

use quorate_console::now_ms;
use serde_json::{Value, json};

use super::ports::address;
use super::{Database, Model, Node};
use crate::dev::scene::faults;
use crate::dev::state::Record;
use crate::printing::{counted, say, table};

impl Database {
    /// Keeps the record current, by which the commands of `quorate sql` find this database.
    pub(in crate::dev) async fn keep_recorded(self: Arc<Self>, record: Record) {
        let directory = self.settings.directory.parent().map(|path| path.to_string_lossy());
        loop {
            let url = self.read(Model::url);
            let peers = self.read(|model| {
                Vec::from_iter(model.by_health().iter().map(|node| address(node.ports.peer)))
            });
            let text = json!({ "url": url, "peers": peers, "directory": directory }).to_string();
            if let Err(error) = record.write(&text) {
                say(format_args!("quorate dev: {error}\n"));
            }
            self.until(|model| model.url() != url).await;
        }
    }

    /// The URLs, the nodes and the console. Scripts take the first URL, and expect one host in it.
    pub(in crate::dev) fn welcome(&self) -> String {
        self.read(|model| {
            let nodes = model.by_health();
            let lines = nodes.iter().map(|Node { name, ports, process, .. }| {
                let (sql, process) = (address(ports.sql), process.unwrap_or(0));
                format!("  {name}  {sql}  process {process}  log {}\n", self.log(name).display())
            });
            format!(
                "\nThe SQL database is up. Every node serves all data:\n\n  {}\n\n\
                 This URL also works while a node is down:\n\n  {}\n\n{}\n\
                 Open in a browser:\n\n  SQL console  {}  (user postgres, empty password)\n",
                Vec::from_iter(nodes.iter().map(|node| node.url())).join("\n  "),
                model.url(),
                String::from_iter(lines),
                nodes.first().map(|node| node.console()).unwrap_or_default(),
            )
        })
    }
}

impl Model {
    /// What `quorate dev status` prints.
    pub(in crate::dev) fn table(&self) -> String {
        let heads = ["NODE", "STATE", "REPLICAS", "LEADS", "SQL", "CONSOLE", "PROCESS", "FAULTS"];
        let (ranges, mut rows) = (&self.survey.ranges, vec![heads.map(str::to_owned)]);
        let known =
            |count: usize| if self.problem.is_some() { "-".into() } else { count.to_string() };
        for (position, node) in self.nodes.iter().enumerate().filter(|(_, node)| !node.has_left) {
            let apart = self.nodes.iter().filter(|peer| peer.side != node.side && !peer.has_left);
            rows.push([
                node.name.clone(),
                node.state().to_owned(),
                known(ranges.iter().filter(|range| range.replicas.contains(&position)).count()),
                known(ranges.iter().filter(|range| range.leader == Some(position)).count()),
                address(node.ports.sql),
                node.console(),
                node.process.map_or_else(|| "-".to_owned(), |id| id.to_string()),
                faults(apart.map(|peer| peer.name.as_str()), node.delay_ms),
            ]);
        }
        let mut healths = Vec::from_iter(ranges.iter().map(|range| range.health.as_str()));
        healths.sort_unstable();
        let healths =
            healths.chunk_by(|a, b| a == b).map(|same| format!("{} {}", same.len(), same[0]));
        let healths = Vec::from_iter(healths).join(", ");
        let summary = match &self.problem {
            Some(problem) => format!("Cannot read the ranges: {problem}"),
            None => format!("{}: {healths}", counted(ranges.len(), "range")),
        };
        format!("{}\n{summary}\n", table(&rows))
    }

    /// What the playground draws: `DatabaseScene` in `crates/console/web/src/playground/scene.ts`.
    pub(in crate::dev) fn scene(&self) -> Value {
        let nodes = self.nodes.iter().enumerate().map(|(position, node)| {
            json!({
                "name": node.name,
                "zone": node.zone,
                "console": node.console(),
                "role": node.state(),
                "reported": self.survey.states.get(&position),
                "side": node.side,
                "delay_ms": node.delay_ms,
            })
        });
        json!({
            "now_ms": now_ms(),
            "nodes": Vec::from_iter(nodes),
            "ranges": self.survey.ranges,
            "problem": self.problem,
            "notes": self.notes,
            "answers": self.answers,
        })
    }
}

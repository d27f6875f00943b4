//! `consul operator usage`: counts the nodes and services.

use std::collections::BTreeMap;

use quorate_consul_client::Request;
use serde::Deserialize;

use crate::frame::{Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, output};

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "operator usage instances",
    summary: "Count the nodes, services and proxies",
    operands: "",
    details: "As in Consul, an instance is called billable unless it is a proxy or a server.",
    flags: &[
        &[
            Flag::switch("billable", "omit the counts of the mesh"),
            Flag::switch("connect", "print only the counts of the mesh"),
            Flag::switch("all-datacenters", "no effect: a cluster is one datacenter").tunes(),
        ],
        HTTP,
        SERVER,
    ],
    run: instances,
}];

#[derive(Deserialize)]
struct Report {
    #[serde(rename = "Usage")]
    by_datacenter: BTreeMap<String, Counts>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Counts {
    nodes: u64,
    services: u64,
    billable_service_instances: u64,
    connect_service_instances: BTreeMap<String, u64>,
}

impl Counts {
    fn of_applications(&self, datacenter: &str) -> String {
        let [nodes, services, instances] =
            [self.nodes, self.services, self.billable_service_instances]
                .map(|count| count.to_string());
        [
            format!("Billable Service Instances Total: {instances}"),
            format!("{datacenter} Billable Service Instances: {instances}\n"),
            "Billable Services".to_owned(),
            table(&[["Services", "Service instances"], [&services, &instances]]),
            "Nodes".to_owned(),
            table(&[["Datacenter", "Count"], [datacenter, &nodes], ["", ""], ["Total", &nodes]]),
        ]
        .join("\n")
    }

    fn of_mesh(&self) -> String {
        let mut rows = vec![["Type", "Service instances"].map(String::from)];
        for (kind, count) in &self.connect_service_instances {
            rows.push([kind.clone(), count.to_string()]);
        }
        format!("Connect Services\n{}", table(&rows))
    }
}

fn table(rows: &[[impl AsRef<str>; 2]]) -> String {
    let rows = rows.iter().map(|[label, value]| output::row(&[label.as_ref(), value.as_ref()]));
    output::aligned(&Vec::from_iter(rows), 6)
}

fn instances(line: &Line) -> Outcome {
    if line.is_on("billable") && line.is_on("connect") {
        return Err(Failure::new("Cannot combine -billable with -connect"));
    }
    let request = Request::get("operator/usage");
    let report: Report = line.agent()?.json(request).context("Error fetching usage information")?;
    let mut sections = Vec::new();
    for (datacenter, counts) in &report.by_datacenter {
        if !line.is_on("connect") {
            sections.push(counts.of_applications(datacenter));
        }
        if !line.is_on("billable") {
            sections.push(counts.of_mesh());
        }
    }
    output::bytes(sections.join("\n").as_bytes())
}

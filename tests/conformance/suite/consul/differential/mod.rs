//! Sends the same requests to Consul 1.8.7 and to quorate. `answers.txt` and `sequences.txt` record what
//! a real Consul answered, so that every run of the tests can compare.
//!
//! A request is a line `METHOD path body`. In it, `$s0` is the first session that the sequence created,
//! and `$i` the last `ModifyIndex` in an answer.

mod generate;
mod transcript;

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;
use testkit::process::{Process, free_port, program, quorate};

use super::Client;
use crate::number;
use transcript::Transcript;

const RECORDINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/suite/consul/differential");
const RECORDED_SEQUENCES: u64 = 25;
const REQUEST: &str = ">>> ";
/// The request that begins a sequence, with new numbers for sessions and indexes.
const BEGIN: &str = "BEGIN";

struct Agent {
    client: Client,
    process: Process,
}

impl Agent {
    async fn start(mut command: Command) -> Self {
        let http = free_port();
        let ports = json!({"http": http, "server": free_port(), "serf_lan": free_port(), "serf_wan": -1, "dns": -1, "grpc": -1});
        let ports = Vec::from_iter(
            ports.as_object().unwrap().iter().map(|(name, port)| format!("{name} = {port}")),
        );
        command.args([
            "agent",
            "-dev",
            "-node=n1",
            "-node-id=00000000-0000-0000-0000-000000000001",
            "-log-level=err",
        ]);
        command.args([
            "-hcl",
            &format!("ports {{ {} }}", ports.join(", ")),
            "-hcl",
            "disable_update_check = true",
        ]);
        let agent = Self {
            client: Client::at(http),
            process: Process::start(command.stdout(Stdio::null()).stderr(Stdio::null())),
        };
        agent
            .client
            .until("health/service/consul", "/0/Node/TaggedAddresses/lan", "127.0.0.1")
            .await;
        agent
    }

    async fn ours() -> Self {
        let mut command = quorate();
        command.arg("consul");
        Self::start(command).await
    }

    /// Each request, and its answer in the next line.
    async fn play(&self, requests: &[String]) -> Vec<String> {
        let (mut transcript, mut lines) = (Transcript::default(), Vec::new());
        for request in requests {
            lines.push(format!("{REQUEST}{request}"));
            if request == BEGIN {
                transcript = Transcript::default();
            } else {
                lines.push(transcript.exchange(&self.client, request).await);
            }
        }
        lines
    }

    /// A stop on request removes its directory.
    async fn stop(mut self) {
        self.process.terminate();
        self.process.ended().await;
    }
}

fn recorded(name: &str) -> (Vec<String>, Vec<String>) {
    let text = std::fs::read_to_string(Path::new(RECORDINGS).join(name)).expect("it is tracked");
    let requests = text.lines().filter_map(|line| line.strip_prefix(REQUEST));
    (requests.map(str::to_owned).collect(), text.lines().map(str::to_owned).collect())
}

/// Describes each answer that differs.
fn differences(consul: &[String], ours: &[String]) -> Vec<String> {
    assert_eq!(consul.len(), ours.len());
    // Consul's index stays when an instance of a service is renamed, and falls to 1 when a node is
    // removed. Ours must rise.
    let expected = |line: usize| match &consul[line - 1] {
        request if request.contains("/service/") => consul[line].replace(" did not rise", ""),
        request if request.contains("catalog/node/") => {
            consul[line].replace(" did not rise null", " null")
        }
        _ => consul[line].clone(),
    };
    let differing = (1..ours.len()).filter(|&line| expected(line) != ours[line]);
    differing
        .map(|line| {
            format!("{}\n  Consul:  {}\n  quorate: {}", ours[line - 1], consul[line], ours[line])
        })
        .collect()
}

#[tokio::test]
async fn the_answers_are_those_that_consul_gave() {
    for name in ["answers.txt", "sequences.txt"] {
        let ((requests, consul), ours) = (recorded(name), Agent::ours().await);
        let found = differences(&consul, &ours.play(&requests).await);
        ours.stop().await;
        assert!(requests.len() > 100 && found.is_empty(), "{name}:\n{}", found.join("\n"));
    }
}

/// With `UPDATE_GOLDENFILES=1`, first records the answers anew.
#[tokio::test]
#[ignore = "needs Consul: cargo xtask consul-differential"]
async fn a_real_consul_gives_the_same_answers() {
    let real = async || Agent::start(program(Path::new("consul"))).await;
    if number("UPDATE_GOLDENFILES", 0) == 1 {
        let sequences = (1..=RECORDED_SEQUENCES).flat_map(generate::sequence).collect();
        for (name, requests) in
            [("answers.txt", recorded("answers.txt").0), ("sequences.txt", sequences)]
        {
            std::fs::write(
                Path::new(RECORDINGS).join(name),
                real().await.play(&requests).await.join("\n") + "\n",
            )
            .unwrap();
        }
    }
    let (consul, ours) = tokio::join!(real(), Agent::ours());
    let (first, count) =
        (number("QUORATE_SEED", 1) as u64, number("QUORATE_SEQUENCES", 100) as u64);
    let (mut compared, mut failed) = (0, 0);
    for seed in first..first + count {
        let requests = generate::sequence(seed);
        let (expected, found) = tokio::join!(consul.play(&requests), ours.play(&requests));
        compared += requests.len() - 1;
        if let Some(difference) = differences(&expected, &found).first() {
            println!("seed {seed}: {difference}");
            failed += 1;
        }
    }
    ours.stop().await;
    println!("{count} sequences, {compared} requests: {failed} sequences with a difference");
    assert_eq!(failed, 0);
}

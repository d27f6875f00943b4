//! Stands in for the kubelets and the DNS: starts, probes and stops pods, and reports their status.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sql_tests::programs::command;
use testkit::process::Process;

use super::container::Pod;
use super::control_plane::{list, send};
use super::{POLL, items, must, spawn, text};

/// What a pod has until it is deleted. A new pod of the same name gets another address.
#[derive(Default)]
struct Sandbox {
    address: String,
    process: Option<Process>,
    is_ready: bool,
    is_stopping: bool,
}

pub(super) async fn run() {
    let mut sandboxes = BTreeMap::<String, Sandbox>::new();
    let mut pace = tokio::time::interval(POLL);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        pace.tick().await;
        let hosts = hosts().await;
        for pod in list("pods?fieldSelector=spec.nodeName!=").await.into_iter().map(Pod) {
            let number = sandboxes.len() + 1;
            let sandbox = sandboxes.entry(pod.uid().to_owned()).or_default();
            if sandbox.address.is_empty() {
                sandbox.address = pod.connect(number).await;
            }
            pod.write("/etc/hosts", &hosts, 0o644);
            if pod.0["metadata"]["deletionTimestamp"].is_string() {
                sandbox.stop(&pod).await;
            } else if matches!(text(&pod.0["status"]["phase"]), "Pending" | "Running") {
                sandbox.keep_running(&pod).await;
            }
        }
    }
}

/// The names of Services and their pods. Without kube-proxy, a Service's name leads straight to a pod.
async fn hosts() -> String {
    let mut hosts = String::from("127.0.0.1 localhost\n");
    for slice in list("endpointslices").await {
        let service = text(&slice["metadata"]["labels"]["kubernetes.io/service-name"]);
        let name = format!("{service}.default.svc.cluster.local");
        let endpoints = items(&slice["endpoints"]).iter();
        for endpoint in endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true) {
            let own = endpoint["hostname"].as_str().map(|pod| format!("{pod}.{name}"));
            let address = text(&endpoint["addresses"][0]);
            hosts += &format!("{address} {} {name}\n", own.unwrap_or_default());
        }
    }
    hosts
}

impl Sandbox {
    async fn keep_running(&mut self, pod: &Pod) {
        let Some(process) = &mut self.process else {
            self.process = Some(spawn(pod.name(), pod.main_command().await));
            self.is_ready = false;
            return self.report(pod, "Running").await;
        };
        if !process.is_running() {
            let phase = if process.ended().await == Some(0) { "Succeeded" } else { "Failed" };
            self.process = None;
            if pod.0["spec"]["restartPolicy"] == "Never" {
                self.report(pod, phase).await;
            }
            return;
        }
        let mut is_ready = self.probe(pod, "readinessProbe").await;
        if is_ready && !self.is_ready {
            is_ready =
                self.probe(pod, "startupProbe").await && self.probe(pod, "livenessProbe").await;
        }
        if is_ready != self.is_ready {
            self.is_ready = is_ready;
            self.report(pod, "Running").await;
        }
    }

    /// Sends no SIGKILL, so a server that misses SIGTERM fails the test.
    async fn stop(&mut self, pod: &Pod) {
        if let Some(process) = &mut self.process
            && process.is_running()
        {
            if !std::mem::replace(&mut self.is_stopping, true) {
                process.terminate();
            }
            return;
        }
        let options = json!({ "gracePeriodSeconds": 0, "preconditions": { "uid": pod.uid() } });
        send("DELETE", &format!("pods/{}", pod.name()), &options).await;
    }

    async fn probe(&self, pod: &Pod, kind: &str) -> bool {
        let Some(request) = pod.container()[kind].get("httpGet") else { return true };
        let is_named = |port: &&Value| port["name"] == request["port"];
        let port =
            &items(&pod.container()["ports"]).iter().find(is_named).unwrap()["containerPort"];
        let (scheme, path) = (text(&request["scheme"]), text(&request["path"]));
        let seconds = &pod.container()[kind]["timeoutSeconds"];
        let curl =
            format!("curl -fk --noproxy * -m {seconds} {scheme}://{}:{port}{path}", self.address);
        testkit::process::run(command(&curl)).await.status == Some(0)
    }

    async fn report(&self, pod: &Pod, phase: &str) {
        let (now, ready) =
            (must("date -u +%FT%TZ").await, if self.is_ready { "True" } else { "False" });
        let status = json!({
            "phase": phase,
            "podIP": self.address,
            "podIPs": [{ "ip": self.address }],
            "conditions": [{ "type": "Ready", "status": ready, "lastTransitionTime": now.trim() }],
        });
        let resource = format!("pods/{}/status", pod.name());
        let answer = send("PATCH", &resource, &json!({ "status": status })).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
}

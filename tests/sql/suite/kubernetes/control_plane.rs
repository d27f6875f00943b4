//! kube-apiserver on Quorate's store, with the real controllers and the real scheduler.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use sql_tests::programs::command;
use testkit::http_client::{Answer, ask, try_ask};
use testkit::process::Process;

use super::container::program_of;
use super::{WORK, items, must, spawn, wait_for, work};

/// `kubectl proxy`, which spares each request its handshake.
const PROXY: &str = "127.0.0.1:8001";
/// Uneven, so that only the chart's constraint spreads the pods.
const ZONES_OF_HOSTS: [&str; 7] = ["a", "a", "a", "b", "b", "c", "c"];
const VOLUMES: usize = 16;

pub(super) async fn start() -> Vec<Process> {
    must(&format!("openssl genrsa -out {WORK}/accounts.key 2048")).await;
    fs::write(work("tokens"), "secret,admin,admin,system:masters\n").unwrap();
    let server = json!({ "server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": true });
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{ "name": "test", "cluster": server }],
        "users": [{ "name": "test", "user": { "token": "secret" } }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
    });
    fs::write(work("config"), config.to_string()).unwrap();
    let mut store = Command::new(program_of("new"));
    store.args(["server", "--data-dir"]).arg(work("store"));
    let api = command(&format!(
        "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1
         --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir={WORK}
         --service-cluster-ip-range=10.0.0.0/24 --token-auth-file={WORK}/tokens
         --service-account-issuer=test --service-account-key-file={WORK}/accounts.key
         --service-account-signing-key-file={WORK}/accounts.key --enable-priority-and-fairness=false
         --disable-admission-plugins=TaintNodesByCondition
         --feature-gates=PodTopologyLabelsAdmission=true"
    ));
    let mut processes =
        vec![spawn("store", store), spawn("api", api), spawn("proxy", client("kubectl proxy"))];
    wait_for("kube-apiserver", async || {
        assert!(processes.iter_mut().all(Process::is_running));
        let answer = try_ask(PROXY, "GET", &path("configmaps"), &[], "").await;
        answer.is_ok_and(|answer| answer.status == 200) && !get("").await.is_null()
    })
    .await;
    let alone = "--leader-elect=false --secure-port=0";
    let controllers = "statefulset,job,disruption,endpointslice,garbagecollector,\
        persistentvolume-binder,pvc-protection";
    let manager = format!("kube-controller-manager {alone} --controllers={controllers}");
    processes.push(spawn("controllers", client(&manager)));
    processes.push(spawn("scheduler", client(&format!("kube-scheduler {alone}"))));
    let labels = json!({ "pod-security.kubernetes.io/enforce": "restricted" });
    assert_eq!(send("PATCH", "", &json!({ "metadata": { "labels": labels } })).await.status, 200);
    add_hardware().await;
    processes
}

async fn add_hardware() {
    for (number, zone) in ZONES_OF_HOSTS.iter().enumerate() {
        let name = format!("host-{number}");
        let labels = json!({ "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone });
        let status = json!({ "capacity": { "cpu": "8", "memory": "32Gi", "pods": "20" } });
        let node = json!({ "metadata": { "name": name, "labels": labels }, "status": status });
        create("/api/v1/nodes", &node).await;
    }
    for number in 0..VOLUMES {
        let name = format!("volume-{number}");
        let spec = json!({
            "capacity": { "storage": "20Gi" },
            "accessModes": ["ReadWriteOnce"],
            "hostPath": { "path": work(&name) },
        });
        let volume = json!({ "metadata": { "name": name }, "spec": spec });
        create("/api/v1/persistentvolumes", &volume).await;
    }
}

/// A program that talks to this control plane, whatever the user's own configuration says.
pub(super) fn client(line: &str) -> Command {
    let mut client = command(&format!("{line} --kubeconfig={WORK}/config"));
    client.env_clear().env("HOME", WORK).env("PATH", std::env::var_os("PATH").unwrap());
    client
}

/// A relative path names something in the default namespace.
fn path(resource: &str) -> String {
    let group = match resource.split('/').next() {
        _ if resource.starts_with('/') => return resource.into(),
        Some("statefulsets") => "apis/apps",
        Some("poddisruptionbudgets") => "apis/policy",
        Some("endpointslices") => "apis/discovery.k8s.io",
        _ => "api",
    };
    format!("/{group}/v1/namespaces/default/{resource}").trim_end_matches('/').into()
}

pub(super) async fn send(method: &str, resource: &str, body: &Value) -> Answer {
    let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    ask(PROXY, method, &path(resource), &[("Content-Type", kind)], &body.to_string()).await
}

pub(super) async fn create(resource: &str, object: &Value) {
    let answer = send("POST", resource, object).await;
    assert_eq!(answer.status, 201, "{}", answer.body);
}

pub(super) async fn delete(resource: &str) {
    let answer = send("DELETE", resource, &json!({})).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
}

/// Null if there is no such object.
pub(super) async fn get(resource: &str) -> Value {
    let answer = ask(PROXY, "GET", &path(resource), &[], "").await;
    if answer.status == 404 {
        return Value::Null;
    }
    assert_eq!(answer.status, 200, "{}", answer.body);
    serde_json::from_str(&answer.body).unwrap()
}

pub(super) async fn list(resource: &str) -> Vec<Value> {
    items(&get(resource).await["items"]).to_vec()
}

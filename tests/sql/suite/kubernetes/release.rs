//! What an operator does with an installed chart, in either mode.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use sql_tests::programs::{command, output};
use testkit::process::{Ended, run};

use super::container::{Pod, secret};
use super::control_plane::{client, create, delete, get, list, send};
use super::{DEPLOY, assert_has, text, wait_for, work};

pub(super) struct Release {
    pub(super) name: &'static str,
}

impl Release {
    /// The values are those of `values/common.yaml`, and of the file with this name.
    pub(super) async fn install(name: &'static str) -> Self {
        let values = "--values suite/kubernetes/values";
        let release = Self { name };
        let options = format!("{DEPLOY}/chart {values}/common.yaml {values}/{name}.yaml");
        release.helm("install", &options).await;
        release.until_settled().await;
        release
    }

    pub(super) async fn helm(&self, verb: &str, options: &str) {
        let line = format!("helm {verb} {} {options}", self.name);
        println!("{line}");
        output(client(&line)).await;
    }

    pub(super) async fn upgrade(&self, values: &str) {
        self.helm("upgrade", &format!("{DEPLOY}/chart --reuse-values --set {values}")).await;
        self.until_settled().await;
    }

    pub(super) async fn assert_refuses(&self, values: &str, complaint: &str) {
        let line =
            format!("helm upgrade {} {DEPLOY}/chart --reuse-values --set {values}", self.name);
        assert_has(&run(client(&line)).await.stderr, complaint);
    }

    pub(super) async fn until_settled(&self) {
        wait_for("all pods to be current and ready", async || {
            let set = get(&format!("statefulsets/{}", self.name)).await;
            let is_complete = |count: &&str| set["status"][*count] == set["spec"]["replicas"];
            set["status"]["observedGeneration"] == set["metadata"]["generation"]
                && ["replicas", "updatedReplicas", "availableReplicas"].iter().all(is_complete)
        })
        .await;
    }

    pub(super) async fn pods(&self) -> Vec<Pod> {
        let labels =
            format!("app.kubernetes.io/component,app.kubernetes.io/instance={}", self.name);
        list(&format!("pods?labelSelector={labels}")).await.into_iter().map(Pod).collect()
    }

    async fn uids(&self) -> Vec<String> {
        self.pods().await.iter().map(|pod| pod.uid().to_owned()).collect()
    }

    /// Like `kubectl exec` in the first pod.
    pub(super) async fn exec(&self, script: &str) -> Ended {
        let mut command = self.pods().await[0].enter().await;
        command.args(["bash", "-c", script]);
        run(command).await
    }

    pub(super) async fn output(&self, script: &str) -> String {
        let ended = self.exec(script).await;
        assert_eq!(ended.status, Some(0), "{script}: {}{}", ended.stdout, ended.stderr);
        ended.stdout.trim().to_owned()
    }

    /// The running pods and their certificates must stay.
    pub(super) async fn grow(&self, replicas: usize) {
        let name = format!("{}-peer", self.name);
        let (pods, certificate) = (self.uids().await, secret(&name).await);
        self.upgrade(&format!("replicas={replicas}")).await;
        assert_eq!(self.uids().await[..pods.len()], pods[..]);
        assert_eq!(secret(&name).await, certificate);
    }

    /// These values must replace every pod.
    pub(super) async fn roll(&self, values: &str) {
        let before = self.uids().await;
        self.upgrade(values).await;
        assert!(self.uids().await.iter().all(|uid| !before.contains(uid)));
    }

    /// Drains the first pod, whose volume is lost. No second pod may go meanwhile.
    pub(super) async fn replace_first_disk(&self) {
        println!("replacing a disk");
        let evict = async |number: usize| {
            let name = format!("{}-{number}", self.name);
            let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name } });
            send("POST", &format!("pods/{name}/eviction"), &eviction).await.status
        };
        let before = self.uids().await;
        delete(&format!("persistentvolumeclaims/data-{}-0", self.name)).await;
        wait_for("the eviction", async || evict(0).await == 201).await;
        assert_eq!(evict(1).await, 429);
        wait_for("a new pod", async || {
            let pod = get(&format!("pods/{}-0", self.name)).await;
            pod["metadata"]["uid"] != before[0] && pod["status"]["phase"] == "Running"
        })
        .await;
        self.until_settled().await;
    }

    pub(super) async fn uninstall(&self) {
        self.helm("uninstall", "").await;
        wait_for("the pods to end", async || self.pods().await.is_empty()).await;
    }

    /// Even then, the pods must not found a cluster. The first one logs this complaint instead.
    pub(super) async fn reinstall_without_disks(&self, complaint: &str) {
        let name = self.name;
        self.uninstall().await;
        output(client(&format!("kubectl delete pvc -l app.kubernetes.io/instance={name}"))).await;
        let log = work(&format!("logs/{name}-0"));
        std::fs::write(&log, "").unwrap();
        let values = "--values suite/kubernetes/values";
        let options =
            format!("{DEPLOY}/chart {values}/common.yaml {values}/{name}.yaml --no-hooks");
        self.helm("install", &options).await;
        // A pod can also complain once before a founding.
        wait_for(complaint, async || {
            std::fs::read_to_string(&log).unwrap().matches(complaint).count() >= 3
        })
        .await;
        let set = get(&format!("statefulsets/{name}")).await;
        assert_eq!(set["status"]["readyReplicas"], Value::Null);
    }
}

/// Creates the claim `backups`, and the Secret `backup-key`. Returns the values that use them.
pub(super) async fn prepare_backups() -> String {
    let size = json!({ "requests": { "storage": "1Gi" } });
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": size });
    create("persistentvolumeclaims", &json!({ "metadata": { "name": "backups" }, "spec": spec }))
        .await;
    let key = run(command("age-keygen")).await.stdout;
    let secret = json!({ "metadata": { "name": "backup-key" }, "stringData": { "key": key } });
    create("secrets", &secret).await;
    let recipient = key.split_whitespace().find(|word| word.starts_with("age1")).unwrap();
    format!("backups.to=/backups,backups.keySecret=backup-key,backups.recipients={{{recipient}}}")
}

/// Waits for a complete file with data in the claim `backups`.
pub(super) async fn backup_file() -> PathBuf {
    let claim = get("persistentvolumeclaims/backups").await;
    let directory = work(text(&claim["spec"]["volumeName"]));
    let names = "( -name *.data -o -name *.db -o -name *.age )";
    let search = format!("find {} {names} -print -quit", directory.display());
    let mut found = String::new();
    wait_for("a backup", async || {
        found = run(command(&search)).await.stdout;
        !found.is_empty()
    })
    .await;
    PathBuf::from(found.trim())
}

pub(super) fn assert_encrypted(file: &Path) {
    assert!(std::fs::read(file).unwrap().starts_with(b"age-"), "{}", file.display());
}

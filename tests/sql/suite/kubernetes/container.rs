//! Runs the container of a pod as a process with its own network, root directory and user.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::PathBuf;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use sql_tests::programs::command;

use super::control_plane::get;
use super::{items, must, text, work};

const SUBNET: &str = "10.1.0";

/// The images are called `new` and `released`.
pub(super) fn program_of(image: &str) -> PathBuf {
    let variable = format!("QUORATE_{}", image.to_uppercase());
    std::env::var_os(&variable).unwrap_or_else(|| panic!("set {variable}")).into()
}

pub(super) async fn create_network() {
    must("ip link set lo up").await;
    // Without an address of its own, a bridge changes it as pods come and go.
    must("ip link add pods address 02:00:00:00:00:01 up type bridge").await;
    must(&format!("ip address add {SUBNET}.254/24 dev pods")).await;
}

pub(super) async fn secret(name: &str) -> BTreeMap<String, String> {
    let secret = get(&format!("secrets/{name}")).await;
    let data = secret["data"].as_object().unwrap_or_else(|| panic!("there is no Secret {name}"));
    let decode = |value: &Value| String::from_utf8(BASE64_STANDARD.decode(text(value)).unwrap());
    data.iter().map(|(key, value)| (key.clone(), decode(value).unwrap())).collect()
}

pub(super) struct Pod(pub(super) Value);

impl Pod {
    pub(super) fn name(&self) -> &str {
        text(&self.0["metadata"]["name"])
    }

    pub(super) fn uid(&self) -> &str {
        text(&self.0["metadata"]["uid"])
    }

    pub(super) fn container(&self) -> &Value {
        &self.0["spec"]["containers"][0]
    }

    /// Returns its address.
    pub(super) async fn connect(&self, number: usize) -> String {
        let (uid, address) = (self.uid(), format!("{SUBNET}.{number}"));
        must(&format!("ip netns add {uid}")).await;
        must(&format!("ip link add pod{number} up master pods type veth peer eth0 netns {uid}"))
            .await;
        must(&format!("ip -n {uid} address add {address}/24 dev eth0")).await;
        must(&format!("ip -n {uid} link set eth0 up")).await;
        must(&format!("ip -n {uid} link set lo up")).await;
        self.write("/etc/nsswitch.conf", "hosts: files\n", 0o644);
        address
    }

    /// Replaces a file in one step.
    pub(super) fn write(&self, path: &str, content: &str, mode: u32) {
        let (path, draft) = (work(&format!("{}{path}", self.uid())), work("draft"));
        let group = self.0["spec"]["securityContext"]["fsGroup"].as_u64();
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&draft, content).unwrap();
        chown(&draft, None, group.map(|group| group as u32)).unwrap();
        fs::set_permissions(&draft, Permissions::from_mode(mode)).unwrap();
        fs::rename(draft, path).unwrap();
    }

    pub(super) async fn main_command(&self) -> Command {
        let variables = self.variables().await;
        let expand = |word: &Value| {
            variables.iter().fold(text(word).to_owned(), |word, (name, value)| {
                word.replace(&format!("$({name})"), value)
            })
        };
        let words = ["command", "args"].into_iter().flat_map(|part| items(&self.container()[part]));
        let mut main = self.enter().await;
        main.args(words.map(expand));
        main
    }

    /// A command that runs its further arguments in the container. Renews the files of Secrets.
    pub(super) async fn enter(&self) -> Command {
        let (uid, spec) = (self.uid(), &self.0["spec"]);
        let mut enter = command(&format!(
            "nsenter --net=/run/netns/{uid} unshare --mount sh suite/kubernetes/container.sh"
        ));
        let security = &spec["securityContext"];
        enter.arg(work(uid)).arg(format!("{}:{}", security["runAsUser"], security["fsGroup"]));
        enter.arg(program_of(text(&self.container()["image"])));
        for mount in items(&self.container()["volumeMounts"]) {
            let volume = items(&spec["volumes"]).iter().find(|own| own["name"] == mount["name"]);
            let target = text(&mount["mountPath"]);
            if let Some(source) = self.prepare_volume(volume.unwrap(), target).await {
                enter.arg(source).arg(target);
            }
        }
        let variables = self.variables().await;
        enter.arg("--").args(variables.iter().map(|(name, value)| format!("{name}={value}")));
        enter
    }

    /// Returns the directory to mount, if the volume is writable.
    async fn prepare_volume(&self, volume: &Value, target: &str) -> Option<PathBuf> {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            let claim = get(&format!("persistentvolumeclaims/{claim}")).await;
            return Some(work(text(&claim["spec"]["volumeName"])));
        }
        if let Some(name) = volume["secret"]["secretName"].as_str() {
            let mode = volume["secret"]["defaultMode"].as_u64().unwrap() as u32;
            for (key, content) in secret(name).await {
                self.write(&format!("{target}/{key}"), &content, mode);
            }
        }
        for file in items(&volume["downwardAPI"]["items"]) {
            self.write(&format!("{target}/{}", text(&file["path"])), self.field(file), 0o644);
        }
        volume.get("emptyDir").map(|_| work(&format!("{}-{}", self.uid(), text(&volume["name"]))))
    }

    fn field(&self, source: &Value) -> &str {
        let path = text(&source["fieldRef"]["fieldPath"]).strip_prefix("metadata.").unwrap();
        let keys = path.trim_end_matches("']").split("['");
        text(keys.fold(&self.0["metadata"], |object, key| &object[key]))
    }

    async fn variables(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        for variable in items(&self.container()["env"]) {
            let source = &variable["valueFrom"];
            let value = if let Some(entry) = source.get("secretKeyRef") {
                secret(text(&entry["name"])).await[text(&entry["key"])].clone()
            } else if let Some(entry) = source.get("configMapKeyRef") {
                let map = get(&format!("configmaps/{}", text(&entry["name"]))).await;
                let Some(value) = map["data"][text(&entry["key"])].as_str() else {
                    assert_eq!(entry["optional"], true, "{entry}");
                    continue;
                };
                value.to_owned()
            } else if source.is_null() {
                text(&variable["value"]).to_owned()
            } else {
                self.field(source).to_owned()
            };
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        variables
    }
}

//! Runs the pods of the packaged chart in the image, with their own commands, variables, Secrets and user.
//!
//! `cargo xtask deploy` tests the chart's behaviour. This shows that the image has all that the chart needs.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::container::Container;
use super::run_script;
use crate::dist::{Artifacts, Release};
use crate::files;
use crate::run::{self, output};

/// The names of Helm's release and its pods, which `cluster.sh` also uses.
const NAME: &str = "q";
const SERVERS: [&str; 3] = ["q-0", "q-1", "q-2"];
const JOBS: [&str; 2] = ["q-founding", "q-doctor"];
/// Prints a file of YAML documents as one array of JSON, and decodes the values of Secrets. A parser in
/// xtask would lengthen every first build.
const TO_JSON: &str = "\
import base64, json, sys, yaml
objects = [it for it in yaml.safe_load_all(open(sys.argv[1])) if it]
for secret in (it for it in objects if it['kind'] == 'Secret'):
    secret['data'] = {key: base64.b64decode(value).decode() for key, value in secret['data'].items()}
json.dump(objects, sys.stdout)";

/// Founds a cluster with this `mode` of the chart, and uses it.
pub(super) fn run(
    release: &Release,
    artifacts: &Artifacts,
    image: &Container,
    mode: &str,
    work: &Path,
) -> Result<()> {
    let chart = artifacts.chart.to_string_lossy();
    let values = format!("--set=mode={mode},memory=1Gi");
    run::run("helm", &["lint", "--strict", &chart, &values])?;
    let cluster = Objects::render(&[&chart, &values], work)?;

    // The script fills this file.
    files::write(&work.join("hosts"), "")?;
    files::write(&image.root.join("etc/hosts"), "")?;
    let servers = SERVERS.map(|pod| (pod, cluster.find("StatefulSet", NAME)));
    let jobs = JOBS.map(|job| (job, cluster.find("Job", job)));
    for (name, owner) in servers.into_iter().chain(jobs) {
        let spec = &owner?["spec"]["template"]["spec"];
        let named = &spec["containers"][0]["image"];
        ensure!(*named == release.image_name(), "the chart's default image is {named}");
        let mut container = cluster.container(name, spec, image, &work.join(name))?;
        container.mount(&work.join("hosts"), "/etc/hosts");
        container.write_scripts(&work.join(name))?;
    }
    run_script("cluster.sh", &[mode], work)
}

/// The output of `helm template`.
struct Objects(Vec<Value>);

impl Objects {
    fn render(arguments: &[&str], work: &Path) -> Result<Self> {
        let template = [&["template", NAME, "--namespace=default"], arguments].concat();
        let file = work.join("objects.yaml");
        files::write(&file, output("helm", &template)?)?;
        let json = output("/usr/bin/python3", &["-c", TO_JSON, &file.to_string_lossy()])?;
        Ok(Self(serde_json::from_str(&json)?))
    }

    fn find(&self, kind: &str, name: &str) -> Result<&Value> {
        let is_it = |object: &&Value| object["kind"] == kind && object["metadata"]["name"] == name;
        self.0.iter().find(is_it).with_context(|| format!("the chart has no {kind} {name}"))
    }

    /// Creates the volumes of a pod in `folder`.
    fn container(
        &self,
        pod: &str,
        spec: &Value,
        image: &Container,
        folder: &Path,
    ) -> Result<Container> {
        let (own, security) = (&spec["containers"][0], &spec["securityContext"]);
        let id = |name| security[name].as_u64().with_context(|| format!("the pod has no {name}"));
        let mut container = image.for_user(id("runAsUser")?, id("runAsGroup")?);

        let variables = self.variables(pod, own)?;
        container.variables.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
        let expand = |word: &Value| {
            variables.iter().fold(text(word).to_owned(), |word, (name, value)| {
                word.replace(&format!("$({name})"), value)
            })
        };
        container.command = items(&own["command"]).chain(items(&own["args"])).map(expand).collect();

        for mount in items(&own["volumeMounts"]) {
            let source = folder.join(text(&mount["name"]));
            container.mount_empty(&source, text(&mount["mountPath"]))?;
            let volume = items(&spec["volumes"]).find(|volume| volume["name"] == mount["name"]);
            let Some(secret) = volume.and_then(|volume| volume.get("secret")) else { continue };
            let mode = secret["defaultMode"].as_u64().context("a Secret has no mode")?;
            let data = self.find("Secret", text(&secret["secretName"]))?["data"].as_object();
            for (key, content) in data.into_iter().flatten() {
                files::write(&source.join(key), text(content))?;
                container.give_to_group(&source.join(key), mode.try_into()?)?;
            }
        }
        Ok(container)
    }

    /// The variables of a container at the first installation, when no hook has run.
    fn variables<'a>(&'a self, pod: &'a str, own: &'a Value) -> Result<BTreeMap<&'a str, &'a str>> {
        let mut variables = BTreeMap::new();
        for variable in items(&own["env"]) {
            let source = &variable["valueFrom"];
            let look_up = |kind, entry: &Value| {
                anyhow::Ok(text(
                    &self.find(kind, text(&entry["name"]))?["data"][text(&entry["key"])],
                ))
            };
            let value = match (source.get("secretKeyRef"), source.get("configMapKeyRef")) {
                (Some(entry), _) => look_up("Secret", entry)?,
                (_, Some(entry)) if entry["optional"] == true => continue,
                (_, Some(entry)) => look_up("ConfigMap", entry)?,
                _ if source["fieldRef"]["fieldPath"] == "metadata.name" => pod,
                _ => text(&variable["value"]),
            };
            variables.insert(text(&variable["name"]), value);
        }
        Ok(variables)
    }
}

/// Kubernetes omits empty texts and lists.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

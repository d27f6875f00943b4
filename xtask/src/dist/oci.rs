//! Packs a root file system as an image of one layer, in the OCI's image layout.

use std::env::consts::ARCH;

use anyhow::{Result, bail};
use serde_json::{Map, Value, json};

use super::Release;
use super::containerfile::Stage;
use super::tarball::{self, Entry, sha256};
use crate::run::output;

/// The `PATH` of Debian's image.
pub(super) const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// `layer` is a tar file.
pub(super) fn pack(release: &Release, stage: &Stage, layer: &[u8]) -> Result<Vec<u8>> {
    let config = Blob::new("config.v1+json", config(release, stage, layer)?.to_string());
    let layer = Blob::new("layer.v1.tar+gzip", tarball::gzip(layer)?);
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.descriptor,
        "layers": [layer.descriptor],
    });
    let mut manifest = Blob::new("manifest.v1+json", manifest.to_string());
    // containerd and Docker read the first name, and Podman and skopeo the second.
    manifest.descriptor["annotations"] = json!({
        "io.containerd.image.name": release.image_name(),
        "org.opencontainers.image.ref.name": release.image_name(),
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [manifest.descriptor],
    });
    // Without containerd's image store, `docker load` reads only this file.
    let for_docker = json!([{
        "Config": config.entry.path,
        "RepoTags": [release.image_name()],
        "Layers": [layer.entry.path],
    }]);
    let entries = [
        Entry::new("oci-layout", json!({ "imageLayoutVersion": "1.0.0" }).to_string()),
        Entry::new("index.json", index.to_string()),
        Entry::new("manifest.json", for_docker.to_string()),
        config.entry,
        layer.entry,
        manifest.entry,
    ];
    tarball::pack(entries, release.committed)
}

/// A file that is named after its hash.
struct Blob {
    entry: Entry,
    descriptor: Value,
}

impl Blob {
    fn new(media_type: &str, content: impl Into<Vec<u8>>) -> Self {
        let content = content.into();
        let hash = sha256(&content);
        let descriptor = json!({
            "mediaType": format!("application/vnd.oci.image.{media_type}"),
            "digest": format!("sha256:{hash}"),
            "size": content.len(),
        });
        Self { entry: Entry::new(&format!("blobs/sha256/{hash}"), content), descriptor }
    }
}

fn config(release: &Release, stage: &Stage, layer: &[u8]) -> Result<Value> {
    let architecture = match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        _ => bail!("the name of the architecture {ARCH} in images is unknown"),
    };
    let created = output("date", &["-u", &format!("--date=@{}", release.committed), "+%FT%TZ"])?;
    let path = format!("PATH={SEARCH_PATH}");
    Ok(json!({
        "created": created.trim(),
        "os": "linux",
        "architecture": architecture,
        "config": {
            "Env": Vec::from_iter([&path].into_iter().chain(&stage.variables)),
            "Cmd": stage.command,
            "Volumes": set(stage.volumes.iter().cloned()),
            "ExposedPorts": set(stage.ports.iter().map(|port| format!("{port}/tcp"))),
            "Labels": {
                "org.opencontainers.image.title": "Quorate",
                "org.opencontainers.image.version": release.version,
            },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(layer))] },
        "history": [{ "created": created.trim(), "created_by": "cargo xtask dist" }],
    }))
}

/// The OCI writes a set as an object with empty values.
fn set(members: impl Iterator<Item = String>) -> Map<String, Value> {
    members.map(|member| (member, json!({}))).collect()
}

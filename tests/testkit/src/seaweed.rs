//! SeaweedFS, a real server with S3's API. It checks signatures and checksums. Needs `weed` and `curl`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::database::S3_CREDENTIALS;
use crate::process::{Process, free_port, program, run, until};

/// It has one bucket with Object Lock, and accepts [`S3_CREDENTIALS`].
pub struct Seaweed {
    /// Dropping it kills the server.
    pub process: Option<Process>,
    command: Command,
    port: u16,
    directory: TempDir,
}

impl Seaweed {
    /// Listens on loopback.
    pub async fn start() -> Self {
        let (directory, port) = (tempfile::tempdir().expect("a directory"), free_port());
        let keys = serde_json::json!([{ "accessKey": S3_CREDENTIALS[0].1, "secretKey": S3_CREDENTIALS[1].1 }]);
        let user = serde_json::json!({ "name": "test", "credentials": keys, "actions": ["Admin"] });
        let users = serde_json::json!({ "identities": [user] }).to_string();
        std::fs::write(directory.path().join("users.json"), users).expect("a file");
        let mut command = program(Path::new("weed"));
        command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-dir=.", "-master.volumeSizeLimitMB=200", "-volume.max=50"]);
        command.args(["-s3", "-s3.config=users.json", &format!("-s3.port={port}")]);
        command.args(["-s3.port.iceberg=0", &format!("-s3.port.grpc={}", free_port())]);
        for part in ["master", "volume", "filer"] {
            command
                .args(["port", "port.grpc"].map(|flag| format!("-{part}.{flag}={}", free_port())));
        }
        command.current_dir(directory.path()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut server = Self { process: None, command, port, directory };
        server.spawn();
        let create = ["-X", "PUT", "-H", "x-amz-bucket-object-lock-enabled: true"];
        until("the bucket", async || server.curl(&create, "backups").await.is_some()).await;
        server
    }

    /// Starts its process, with the same data and ports as before.
    pub fn spawn(&mut self) {
        self.process = Some(Process::start(&mut self.command));
    }

    /// Its URL for backups.
    pub fn location(&self) -> String {
        format!("s3://backups/prod?endpoint=http://127.0.0.1:{}", self.port)
    }

    /// The names of the first 1,000 files at that location.
    pub async fn names(&self) -> BTreeSet<String> {
        let listing = self.curl(&[], "backups").await.expect("a listing");
        let keys = listing.split("<Key>prod/").skip(1);
        keys.filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())).collect()
    }

    /// The content of a file.
    pub async fn fetch(&self, name: &str) -> Option<Vec<u8>> {
        let file = self.directory.path().join("fetched");
        self.curl(&["-o", file.to_str()?], &format!("backups/prod/{name}")).await?;
        std::fs::read(file).ok()
    }

    async fn curl(&self, arguments: &[&str], path: &str) -> Option<String> {
        let mut curl = program(Path::new("curl"));
        let user = format!("{}:{}", S3_CREDENTIALS[0].1, S3_CREDENTIALS[1].1);
        curl.args(["-sf", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user]).args(arguments);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.arg(format!("http://127.0.0.1:{}/{path}", self.port));
        Some(run(curl).await).filter(|ended| ended.status == Some(0)).map(|ended| ended.stdout)
    }
}

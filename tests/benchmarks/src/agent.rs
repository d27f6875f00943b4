//! A process of `consul agent`, from Consul or from Quorate.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use testkit::http_client::try_ask;
use testkit::process::{Process, free_port, program};

const PATIENCE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(250);

pub(crate) struct Agent {
    process: Process,
    ports: Value,
    log: PathBuf,
}

/// The command of this program that takes Consul's arguments.
pub(crate) fn quorate(path: &Path) -> Command {
    let mut command = program(path);
    command.arg("consul");
    command
}

impl Agent {
    /// Adds the missing ports to the settings, except that for members.
    pub(crate) fn start(
        mut command: Command,
        directory: &Path,
        mut settings: Value,
    ) -> Result<Self> {
        for name in ["http", "dns", "serf_lan", "serf_wan"] {
            if settings["ports"][name].is_null() {
                settings["ports"][name] = free_port().into();
            }
        }
        let data = directory.join(settings["ports"]["http"].to_string());
        let (file, log) = (data.with_extension("json"), data.with_extension("log"));
        fs::write(&file, settings.to_string())?;
        command.args(["agent", "-bind=127.0.0.1", "-config-file"]).arg(file);
        let output = File::create(&log)?;
        command.arg("-data-dir").arg(data).stdout(output.try_clone()?).stderr(output);
        Ok(Self { process: Process::start(&mut command), ports: settings["ports"].take(), log })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// The address of the port that has this name in the settings.
    pub(crate) fn address(&self, port: &str) -> String {
        format!("127.0.0.1:{}", self.ports[port])
    }

    /// The body of a successful answer. The path begins after `/v1/`.
    pub(crate) async fn ask(&self, method: &str, path: &str, body: &str) -> Result<String> {
        let answer =
            try_ask(&self.address("http"), method, &format!("/v1/{path}"), &[], body).await?;
        ensure!(answer.status == 200, "{method} {path}: {}", answer.body);
        Ok(answer.body)
    }

    /// The length of the list at a path; 0 after an error.
    pub(crate) async fn count(&self, path: &str) -> usize {
        let body = self.ask("GET", path, "").await.unwrap_or_default();
        serde_json::from_str::<Vec<Value>>(&body).map_or(0, |list| list.len())
    }

    pub(crate) async fn until_count(&mut self, path: &str, count: usize) -> Result<()> {
        let began = Instant::now();
        while self.count(path).await != count {
            if began.elapsed() > PATIENCE || !self.process.is_running() {
                let log = fs::read_to_string(&self.log)?;
                let last = log.lines().last().unwrap_or_default();
                bail!("{path} does not list {count} items; the agent's log ends: {last}");
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

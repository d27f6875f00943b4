//! One server of a cluster: its directory, its log and its process. Members of the store, database
//! nodes and Consul's agents all run this way, and add only their command line and their clients.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use tempfile::TempDir;

use crate::process::{Process, until};

/// Lines of each log that a failing test prints.
const LOG_LINES: usize = 40;

/// A temporary directory that lasts as long as any server in it.
#[derive(Clone)]
pub struct Directory(Arc<TempDir>);

impl Directory {
    /// Creates it.
    pub fn create() -> Self {
        Self(Arc::new(tempfile::tempdir().expect("a temporary directory")))
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Prepares a server with its data in `NAME` and its log in `NAME.log`.
    pub fn server(&self, name: &str) -> Server {
        Server { process: None, name: name.to_owned(), run_offset: 0, directory: self.clone() }
    }
}

/// Keeps its data and its log from start to start. It is killed when dropped, and prints the end
/// of its log if the test has failed.
pub struct Server {
    /// `None` before the start, and after a kill or a stop.
    pub process: Option<Process>,
    name: String,
    /// Where the latest run begins in the log.
    run_offset: usize,
    directory: Directory,
}

impl Server {
    /// Prepares a server in a directory of its own.
    pub fn new(name: &str) -> Self {
        Directory::create().server(name)
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The directory around its data and its log.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The place for its data, which the program creates.
    pub fn data_directory(&self) -> PathBuf {
        self.directory().join(&self.name)
    }

    /// Kills its process, if any, and starts this command without waiting for it.
    pub fn spawn(&mut self, command: &mut Command) {
        self.kill();
        let log = File::options().create(true).append(true).open(self.log_path());
        let log = log.expect("the directory is writable");
        self.run_offset = log.metadata().expect("it is open").len() as usize;
        self.process = Some(Process::start(command.stdout(Stdio::null()).stderr(log)));
    }

    /// Its process, for example to pause it.
    pub fn running(&mut self) -> &mut Process {
        self.process.as_mut().unwrap_or_else(|| panic!("{} was not started", self.name))
    }

    /// kill -9.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Asks it to stop, and returns its exit status.
    pub async fn stop(&mut self) -> Option<i32> {
        self.running().terminate();
        self.ended().await
    }

    /// Waits until it has ended, and returns its exit status.
    pub async fn ended(&mut self) -> Option<i32> {
        let status = self.running().ended().await;
        self.process = None;
        status
    }

    /// What all its runs have logged.
    pub fn log(&self) -> String {
        self.log_from(0)
    }

    /// What it has logged since its latest start.
    pub fn latest_log(&self) -> String {
        self.log_from(self.run_offset)
    }

    /// Waits until it has logged this text since its latest start.
    pub async fn until_logged(&self, text: &str) {
        let what = format!("{text:?} in the log of {}", self.name);
        until(&what, async || self.latest_log().contains(text)).await;
    }

    fn log_from(&self, offset: usize) -> String {
        let bytes = fs::read(self.log_path()).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(offset..).unwrap_or_default()).into_owned()
    }

    fn log_path(&self) -> PathBuf {
        self.directory().join(format!("{}.log", self.name))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let lines = Vec::from_iter(log.lines());
            let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("--- the log of {}\n{}", self.name, last.join("\n"));
        }
    }
}

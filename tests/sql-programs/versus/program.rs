//! The measured program: `quorate-sql-tested`, or the whole `quorate`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use sql_tests::cluster::Cluster;
use tempfile::TempDir;
use testkit::process;

pub(crate) struct Program {
    /// Takes the arguments that follow `quorate sql`.
    path: PathBuf,
    flags: String,
    _directory: TempDir,
}

impl Program {
    pub(crate) async fn new(given: Option<&Path>, flags: &str) -> Self {
        let own =
            std::env::current_exe().expect("it has a path").with_file_name("quorate-sql-tested");
        let mut path = given.unwrap_or(&own).canonicalize().expect("--program names a file");
        let directory = tempfile::tempdir().expect("a directory");
        let mut help = process::program(&path);
        help.args(["sql", "--help"]);
        if process::run(help).await.status == Some(0) {
            // `Cluster` passes no command `sql`, so a script adds it.
            let script = directory.path().join("sql");
            symlink(&path, directory.path().join("quorate"))
                .and_then(|()| {
                    fs::write(&script, "#!/bin/sh\nexec \"${0%/*}/quorate\" sql \"$@\"\n")
                })
                .and_then(|()| fs::set_permissions(&script, Permissions::from_mode(0o700)))
                .expect("the directory is writable");
            path = script;
        }
        Self { path, flags: flags.to_owned(), _directory: directory }
    }

    /// Starts three new nodes, with more flags that are separated by spaces.
    pub(crate) async fn cluster(&self, flags: &str) -> Cluster {
        self.nodes(3, flags).await
    }

    /// The same for any number of nodes.
    pub(crate) async fn nodes(&self, count: usize, flags: &str) -> Cluster {
        let flags = Vec::from_iter(self.flags.split_whitespace().chain(flags.split_whitespace()));
        Cluster::waiting(&self.path, count, &flags).init().await
    }
}

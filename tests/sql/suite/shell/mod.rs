//! The shell in scripts and at a terminal, and how commands find their cluster.

mod beside_psql;
mod clusters;
mod files;
mod keyboard;
mod reconnection;
mod terminal;

use std::process::Command;

use sql_tests::cluster::url;
use tempfile::TempDir;
use testkit::process::{Ended, run_with_input};

use self::terminal::Terminal;

/// A user with an empty home directory, and none of the developer's variables.
struct User {
    home: TempDir,
    url: String,
}

impl User {
    fn of(port: u16) -> Self {
        Self { home: TempDir::new().unwrap(), url: url(port) }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = crate::program().command(arguments);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("TERM", "xterm");
        command
            .env("HOME", self.home.path())
            .env("PAGER", "sed s/^/paged:/")
            .current_dir(&self.home);
        command
    }

    fn shell(&self, flags: &[&str]) -> Command {
        self.command(&[&["shell", &self.url], flags].concat())
    }

    async fn pipe(&self, flags: &[&str], script: &str) -> Ended {
        run_with_input(self.shell(flags), script.as_bytes()).await
    }

    /// The output of a script that must succeed.
    async fn output(&self, flags: &[&str], script: &str) -> String {
        let ended = self.pipe(flags, script).await;
        assert_eq!(ended.status, Some(0), "{}", ended.stderr);
        ended.stdout
    }

    fn at_prompt(&self) -> Terminal {
        let mut terminal = Terminal::run(self.shell(&[]));
        terminal.expect(&["sql> "]);
        terminal
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.home.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.home.path().join(name)).unwrap()
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

#[track_caller]
fn assert_fails(ended: &Ended, message: &str) {
    assert_has(&ended.stderr, &[message]);
    assert_eq!(ended.status, Some(1));
}

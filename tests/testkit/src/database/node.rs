//! One database node: its addresses, its command line and its pages.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::Command;

use crate::http_client::{get, try_ask};
use crate::process::{self, free_address, free_port, until};
use crate::server::Server;

/// The only settings of S3 that a [`Program`] has.
pub const S3_CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "TESTKEYID"), ("AWS_SECRET_ACCESS_KEY", "test-secret")];

/// A program with the commands of `quorate sql`.
#[derive(Clone)]
pub struct Program {
    /// Its file.
    pub path: PathBuf,
    /// The arguments that come before those commands.
    pub prefix: &'static [&'static str],
    /// How it takes the address for its clients.
    pub client_address: Setting,
}

/// A way to pass a value to a program.
#[derive(Clone, Copy)]
pub enum Setting {
    /// After this flag.
    Flag(&'static str),
    /// In this environment variable.
    Variable(&'static str),
}

impl Program {
    /// A command below `quorate sql`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = process::program(&self.path);
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"AWS_") {
                command.env_remove(name);
            }
        }
        command.args(self.prefix).args(arguments).envs(S3_CREDENTIALS);
        command
    }
}

/// A [`Server`] that runs a database node.
pub struct Node {
    /// Its port for clients.
    pub port: u16,
    /// The address on which it listens for peers.
    pub peer: String,
    /// The address that peers dial instead, if it is behind a proxy.
    pub advertised: Option<String>,
    /// Its HTTP address.
    pub http: String,
    /// Its own flags, from its next start on.
    pub flags: Vec<String>,
    /// Paths in its environment, from its next start on.
    pub variables: Vec<(&'static str, PathBuf)>,
    /// Its program, from its next start on.
    pub program: Program,
    server: Server,
}

impl Node {
    /// Chooses addresses, but starts no process.
    pub fn prepare(program: Program, server: Server) -> Self {
        Self {
            port: free_port(),
            peer: free_address(),
            advertised: None,
            http: free_address(),
            flags: Vec::new(),
            variables: Vec::new(),
            program,
            server,
        }
    }

    /// Its address for clients.
    pub fn client_address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The command that starts it.
    pub fn command(&self) -> Command {
        let mut command = self.admin("start");
        command.args(["--http-address", &self.http]).arg("--data-dir").arg(self.data_directory());
        if let Some(address) = &self.advertised {
            command.args(["--advertise-address", address]);
        }
        match self.program.client_address {
            Setting::Flag(flag) => command.arg(flag).arg(self.client_address()),
            Setting::Variable(name) => command.env(name, self.client_address()),
        };
        command.args(&self.flags).envs(self.variables.iter().cloned());
        command
    }

    /// A command for its peer port. The arguments contain no space.
    pub fn admin(&self, line: &str) -> Command {
        let mut command = self.program.command(&Vec::from_iter(line.split(' ')));
        command.args(["--peer-address", &self.peer]);
        command
    }

    /// Waits until a page has this status and contains this text.
    pub async fn until_page(&self, path: &str, status: u16, text: &str) {
        until(&format!("{status} {text} at {path} of {}", self.name()), async || {
            let answer = try_ask(&self.http, "GET", path, &[], "").await;
            answer.is_ok_and(|answer| answer.status == status && answer.body.contains(text))
        })
        .await;
    }

    /// A metric, named without the prefix `quorate_sql_`.
    pub async fn metric(&self, name: &str) -> u64 {
        let page = get(&self.http, "/metrics").await.body;
        let prefix = format!("quorate_sql_{name} ");
        page.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(name)
    }
}

impl Deref for Node {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

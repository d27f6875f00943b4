//! What all commands share: flags, help, the connection to the agent, input and output.

mod agent;
pub(crate) mod child;
mod common_flags;
mod dispatch;
mod failure;
pub(crate) mod flag;
mod help;
pub mod input;
mod line;
pub mod output;
pub(crate) mod signals;
pub mod times;

pub use agent::{Agent, HTTP, SERVER};
pub(crate) use common_flags::{FORMAT, Format};
pub(crate) use dispatch::{Group, Menu, Unsupported};
pub use failure::{Context, Failure, Outcome};
pub use flag::Flag;
pub use line::Line;

pub struct Command {
    /// All its words, such as `kv get`.
    pub name: &'static str,
    /// One line without a full stop.
    pub summary: &'static str,
    /// The operands in the usage. If this is empty, operands are refused.
    pub operands: &'static str,
    /// Further paragraphs. Examples are indented by two spaces.
    pub details: &'static str,
    /// Its own flags, and shared lists such as [`HTTP`].
    pub flags: &'static [&'static [Flag]],
    pub run: fn(&Line) -> Outcome,
}

/// What the commands need from the program, which also contains the agent.
pub struct Program {
    /// The version of Consul that the agent reports.
    pub consul_version: &'static str,
    /// The commit of this build.
    pub commit: &'static str,
    /// Starts the log of the process at the named level.
    pub start_logging: fn(&str, LogFormat) -> Outcome,
    /// Checks configuration files, and returns the warnings.
    pub validate: fn(&[&str], FileChoice) -> Result<Vec<String>, Failure>,
    /// Reads the services in configuration files, as bodies for their registration.
    pub read_services: fn(&[String]) -> Result<Vec<serde_json::Value>, Failure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    /// One object a line.
    Json,
}

/// Which files of a directory are configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileChoice {
    /// The files that end in `.hcl` or `.json`.
    ByExtension,
    All,
}

//! The program under the names `etcdctl` and `etcdutl`.
//!
//! Both run the commands of `quorate`, with the same arguments and requests. Around them, `line`
//! reads the command line as Go's libraries do, `etcd_output` formats the answers, and `failure`
//! chooses messages and exit statuses.

mod classes;
mod failure;
mod line;

use std::ffi::OsString;

use clap::{Parser, Subcommand};
use quorate_api::etcd::EMULATED_VERSION;

use super::client::{
    self, ClientCommand, ClientOptions, Dialect, EtcdctlOptions, OutputFormat, defragment_directory,
};
use super::snapshot::FileCommand;
use super::{EXIT_DONE, print_completion, say};
use failure::Failure;
use line::Line;

/// The flags of etcdctl that a variable can set: `ETCDCTL_DIAL_TIMEOUT` for `--dial-timeout`.
const WITH_VARIABLE: [&str; 21] = [
    "auth-jwt-token",
    "cacert",
    "cert",
    "command-timeout",
    "debug",
    "dial-timeout",
    "discovery-srv",
    "discovery-srv-name",
    "endpoints",
    "hex",
    "insecure-discovery",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "keepalive-time",
    "keepalive-timeout",
    "key",
    "max-recv-bytes",
    "max-request-bytes",
    "password",
    "user",
    "write-out",
];

/// The commands of `quorate` with etcdctl's flags, variables, output and exit statuses.
#[derive(Debug, Parser)]
#[command(name = "etcdctl")]
struct Etcdctl {
    #[command(flatten)]
    client: ClientOptions,
    #[command(flatten)]
    own: EtcdctlOptions,
    #[command(subcommand)]
    command: EtcdctlCommand,
}

#[derive(Debug, Subcommand)]
enum EtcdctlCommand {
    #[command(flatten)]
    Client(Box<ClientCommand>),
    #[command(flatten)]
    Common(CommonCommand),
}

/// The commands of `quorate` that need no cluster, with etcdutl's flags, output and exit statuses.
#[derive(Debug, Parser)]
#[command(name = "etcdutl")]
struct Etcdutl {
    /// Output format.
    #[arg(short, long, value_enum, default_value = "simple")]
    write_out: OutputFormat,
    /// Has no effect: no command waits for the lock of a file.
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    #[command(subcommand)]
    command: EtcdutlCommand,
}

#[derive(Debug, Subcommand)]
enum EtcdutlCommand {
    /// Check a backup, or restore it.
    Snapshot {
        #[command(subcommand)]
        command: Box<FileCommand>,
    },
    /// Do nothing: members reuse free space by themselves.
    Defrag {
        /// Data directory of a member.
        #[arg(long, value_name = "DIRECTORY")]
        data_dir: std::path::PathBuf,
    },
    #[command(flatten)]
    Common(CommonCommand),
}

#[derive(Debug, Subcommand)]
enum CommonCommand {
    /// Print the version of etcd that this program stands for.
    Version,
    /// Print a script that completes the commands in a shell.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// Runs the arguments of etcdctl, and returns the exit status.
pub(super) fn run_etcdctl(words: Vec<OsString>) -> u8 {
    etcdctl(words).unwrap_or_else(Failure::report)
}

/// Runs the arguments of etcdutl, and returns the exit status.
pub(super) fn run_etcdutl(words: Vec<OsString>) -> u8 {
    etcdutl(words).unwrap_or_else(Failure::report)
}

fn etcdctl(words: Vec<OsString>) -> Result<u8, Failure> {
    let variable = |name: &str| {
        let name = format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_"));
        std::env::var_os(&name).filter(|value| !value.is_empty()).map(|value| (name, value))
    };
    if variable("api").is_some_and(|(_, version)| version != "3") {
        return Err(Failure::general("only version 3 of the API is supported: unset ETCDCTL_API"));
    }
    let mut line = Line::read::<Etcdctl>(words)?;
    for flag in WITH_VARIABLE {
        if let Some((name, value)) = variable(flag) {
            line.set_from_variable(flag, &name, value)?;
        }
    }
    let path = line.path();
    if path == "watch" {
        let range = ["watch-key", "watch-range-end"].map(|name| variable(name).map(|it| it.1));
        line.prepare_watch(range)?;
    }
    // etcdctl ignores a password without a user.
    let has_user = line.has("user");
    if !has_user {
        line.unset("password");
    }
    let Etcdctl { client, own, command } = line.parse()?;
    match command {
        EtcdctlCommand::Common(command) => Ok(command.run::<Etcdctl>()),
        EtcdctlCommand::Client(command) => client::try_run(*command, client.of_etcdctl(own))
            .map_err(|error| Failure::of_command(&path, &line, &error)),
    }
}

fn etcdutl(words: Vec<OsString>) -> Result<u8, Failure> {
    let line = Line::read::<Etcdutl>(words)?;
    let Etcdutl { write_out, timeout: _, command } = line.parse()?;
    let done = match command {
        EtcdutlCommand::Common(command) => return Ok(command.run::<Etcdutl>()),
        EtcdutlCommand::Snapshot { command } => command.run(Dialect::Etcdctl, Some(write_out)),
        EtcdutlCommand::Defrag { data_dir } => defragment_directory(&data_dir).map(|()| EXIT_DONE),
    };
    done.map_err(|error| Failure::of_command(&line.path(), &line, &error))
}

impl CommonCommand {
    fn run<Tool: Parser>(self) -> u8 {
        let tool = Tool::command();
        match self {
            Self::Version => {
                let series = EMULATED_VERSION.rsplit_once('.').map_or("", |(series, _)| series);
                let name = tool.get_name();
                say(format_args!("{name} version: {EMULATED_VERSION}\nAPI version: {series}\n"));
            }
            Self::Completion { shell } => print_completion(shell, tool),
        }
        EXIT_DONE
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn read(text: &str) -> Result<Line, Failure> {
        Line::read::<Etcdctl>(text.split(' ').map(OsString::from).collect())
    }

    #[test]
    fn the_command_lines_are_consistent() {
        Etcdctl::command().debug_assert();
        Etcdutl::command().debug_assert();
    }

    #[test]
    fn every_spelling_of_go_means_the_same() {
        let parsed = |text| format!("{:?}", read(text).unwrap().parse::<Etcdctl>().expect(text));
        let same = [
            ("get a --prefix=true --keys-only=0", "get --prefix a"),
            ("get a --limit 1 --limit=2 --order= --user=", "get a --limit 2"),
            ("-wjson get a", "get a --write-out json"),
            ("-w=json --endpoints a:1 get a --endpoints=b:1", "get a -w json --endpoints a:1,b:1"),
            ("end --cluster he", "endpoint health --cluster"),
            ("lock l --ttl 5 -- ls -l", "lock --ttl=5 -- l ls -l"),
            ("put --password -x k -- -v", "--password=-x put -- k -v"),
            ("elect -l e", "elect e --listen=T"),
        ];
        for (one, other) in same {
            assert_eq!(parsed(one), parsed(other), "{one}");
        }
        assert_ne!(parsed("get a --prefix=false"), parsed("get a --prefix"));
    }

    #[test]
    fn fuzz_command_lines() {
        let samples = ["-wjson get a --prefix=true --rev 3", "end --cluster he", "lock l -- ls -l"];
        quorate_fuzz::fuzz(50, &samples, |input| {
            read(&String::from_utf8_lossy(input)).is_ok_and(|line| !line.path().is_empty())
        });
    }
}

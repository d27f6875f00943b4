//! Decides which cluster a command means.
//!
//! `docs/sql-operations/name-a-cluster.md` has the order of the sources. libpq's variables count
//! with and without a terminal. A running `quorate dev` does not lead a script away from the
//! default address.

pub(crate) mod peers;

use std::fs::{self, File, TryLockError};
use std::io::{self, IsTerminal as _};

use quorate_process::directories::state_directory;
use quorate_range_node::{Address, PEER_ADDRESS, ServingLayerError};
use quorate_sql_client::{ClientError, Connection, Identity, Target, TargetError};
use serde::Deserialize;

use crate::exit::{Failure, complain};

const SQL_ADDRESS: &str = "127.0.0.1:5432";
const URL_VARIABLE: &str = "QUORATE_SQL_URL";
const SERVER_VARIABLES: [&str; 4] = ["PGHOST", "PGHOSTADDR", "PGPORT", "PGSERVICE"];
/// It leaves everything to libpq's variables and to the defaults.
const EMPTY_URL: &str = "postgres://";

#[derive(Debug, thiserror::Error)]
pub(crate) enum ClusterError {
    #[error(transparent)]
    Url(#[from] TargetError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Peers(#[from] Box<ServingLayerError>),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("no `quorate dev --sql` or `quorate demo` runs: start one, or pass a URL")]
    NoDev,
    #[error("{0}, or pass --peer-address")]
    Silent(ClientError),
    #[error("the server at {0} does not name its peer port: pass --peer-address")]
    NoPeerPort(String),
    #[error(
        "a variable or `quorate dev` names another cluster than the one at {PEER_ADDRESS}: choose \
         with --url or --peer-address"
    )]
    Ambiguous,
    #[error(
        "no cluster answers at {PEER_ADDRESS}. To change the cluster of {URL_VARIABLE} or PGHOST \
         without a terminal, pass its URL or `env` as --url"
    )]
    Unconfirmed,
}

impl Failure for ClusterError {
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

type Result<T = ()> = std::result::Result<T, ClusterError>;

/// What has named the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Origin {
    Flag,
    UrlVariable,
    PostgresVariables,
    Dev { peers: Vec<Address> },
    Default,
}

/// The port that a command uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Sql,
    Peer,
}

pub(crate) struct Choice {
    pub(crate) target: Target,
    origin: Origin,
    warning: Option<String>,
}

/// What a running `quorate dev` has written about its database.
#[derive(Deserialize)]
struct Dev {
    url: String,
    peers: Vec<Address>,
}

struct Surroundings {
    variable: fn(&str) -> Option<String>,
    dev: Option<Dev>,
    is_terminal: bool,
    port: Port,
}

impl Choice {
    pub(crate) fn for_sql(flag: Option<&str>) -> Result<Self> {
        let choice = Surroundings::real(Port::Sql).choose(flag)?;
        choice.warning.iter().for_each(complain);
        Ok(choice)
    }
}

impl Dev {
    /// A killed `dev` leaves its file, but not its lock.
    fn running() -> Option<Self> {
        let directory = state_directory(&|name| std::env::var_os(name))?;
        let lock = File::open(directory.join("database.lock")).ok()?;
        let Err(TryLockError::WouldBlock) = lock.try_lock_shared() else { return None };
        serde_json::from_slice(&fs::read(directory.join("database.json")).ok()?).ok()
    }
}

impl Surroundings {
    fn real(port: Port) -> Self {
        let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        Self { variable, dev: Dev::running(), is_terminal, port }
    }

    fn names_server(&self) -> bool {
        let is_set = |name: &&str| (self.variable)(name).is_some_and(|value| !value.is_empty());
        SERVER_VARIABLES.iter().any(is_set)
    }

    fn choose(&self, flag: Option<&str>) -> Result<Choice> {
        match flag.or((self.variable)(URL_VARIABLE).as_deref()) {
            Some("dev") => self.dev(),
            Some("env") => self.variables(),
            Some(url) if flag.is_some() => self.parse(url, Origin::Flag),
            Some(url) => self.parse(url, Origin::UrlVariable),
            None => self.without_url(),
        }
    }

    fn parse(&self, url: &str, origin: Origin) -> Result<Choice> {
        // A command that knows its peer address makes no use of libpq's variables.
        let logs_in =
            self.port == Port::Sql || !matches!(origin, Origin::Default | Origin::Dev { .. });
        let target = Target::parse(url, |name| (self.variable)(name).filter(|_| logs_in))?;
        Ok(Choice { target, origin, warning: None })
    }

    fn variables(&self) -> Result<Choice> {
        let origin = if self.names_server() { Origin::PostgresVariables } else { Origin::Default };
        self.parse(EMPTY_URL, origin)
    }

    /// It gives only the hosts, so that the variables can choose the user and the database.
    fn dev(&self) -> Result<Choice> {
        let dev = self.dev.as_ref().ok_or(ClusterError::NoDev)?;
        let hosts = dev.url.parse::<Target>()?.addresses().join(",");
        self.parse(&format!("{EMPTY_URL}{hosts}"), Origin::Dev { peers: dev.peers.clone() })
    }

    /// Variables are easily inherited, so a command does not leave the default in silence.
    fn without_url(&self) -> Result<Choice> {
        let dev = (self.dev.is_some() && !self.names_server()).then(|| self.dev()).transpose()?;
        let mut choice = match dev {
            Some(dev) if self.is_terminal || self.has_default_address(&dev) => dev,
            Some(_) => {
                let address = if self.port == Port::Sql { SQL_ADDRESS } else { PEER_ADDRESS };
                let warning = format!(
                    "warning: `quorate dev` runs on other ports, but without a terminal this \
                     command uses {address}. To change that, pass `--url dev`"
                );
                return Ok(Choice { warning: Some(warning), ..self.variables()? });
            }
            None => self.variables()?,
        };
        let (hosts, database) = (choice.target.addresses().join(","), choice.target.database());
        let is_default = database == "postgres" && self.has_default_address(&choice);
        if self.port == Port::Sql && !is_default {
            choice.warning = Some(format!("using database {database} at {hosts}"));
        }
        Ok(choice)
    }

    fn has_default_address(&self, choice: &Choice) -> bool {
        match (self.port, &choice.origin) {
            (Port::Peer, Origin::Dev { peers }) => {
                peers.iter().any(|peer| peer.to_string() == PEER_ADDRESS)
            }
            _ => (choice.target.addresses().iter())
                .any(|host| host == SQL_ADDRESS || host == "localhost:5432"),
        }
    }
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// At a terminal, it asks for a missing password, and keeps that in the target.
pub(crate) async fn log_in(target: &mut Target) -> std::result::Result<Connection, ClientError> {
    match Connection::open(target).await {
        Err(ClientError::NoPassword) if io::stdin().is_terminal() => {
            target.password = rpassword::prompt_password("Password: ").ok();
            Connection::open(target).await
        }
        opened => opened,
    }
}

/// Says which cluster a command is about to change.
pub(crate) async fn announce(connection: &Connection, target: &Target) {
    let cluster = Identity::behind(connection, target).await.and_then(|node| node.cluster);
    let name = cluster.map_or("the server".into(), |id| format!("cluster {id:016x}"));
    complain(format_args!("reached {name} at {}", connection.address()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn postgres(name: &str) -> Option<String> {
        (name == "PGHOST").then(|| "a,::1".into())
    }

    fn dev(hosts: &str) -> Option<Dev> {
        Some(Dev { url: format!("postgres://{hosts}"), peers: Vec::new() })
    }

    fn script(variable: fn(&str) -> Option<String>, dev: Option<Dev>) -> Surroundings {
        Surroundings { variable, dev, is_terminal: false, port: Port::Sql }
    }

    #[track_caller]
    fn check(around: &Surroundings, addresses: &str, advice: Option<&str>) {
        let choice = around.choose(None).unwrap();
        assert_eq!(choice.target.addresses().join(","), addresses);
        assert_eq!(choice.warning.as_ref().and_then(|text| text.rsplit('`').nth(1)), advice);
    }

    #[test]
    fn a_script_does_not_follow_dev() {
        check(&script(|_| None, None), SQL_ADDRESS, None);
        check(&script(|_| None, dev("d:1")), SQL_ADDRESS, Some("--url dev"));
        check(&script(|_| None, dev("d:1,:5432")), "d:1,127.0.0.1:5432", None);
    }

    #[test]
    fn the_variables_come_before_dev_with_and_without_a_terminal() {
        for is_terminal in [true, false] {
            let around = Surroundings { is_terminal, ..script(postgres, dev("d:1")) };
            check(&around, "a:5432,[::1]:5432", None);
            let warning = around.choose(None).unwrap().warning;
            assert_eq!(warning.unwrap(), "using database postgres at a:5432,[::1]:5432");
        }
        check(&Surroundings { is_terminal: true, ..script(|_| None, dev("d:1")) }, "d:1", None);
    }

    #[test]
    fn the_variables_choose_the_database_on_each_cluster() {
        let dev = dev("postgres@d:1/postgres");
        let around = script(|name| (name == "PGDATABASE").then(|| "shop".into()), dev);
        for flag in [None, Some("dev"), Some("env"), Some("postgres://h")] {
            assert_eq!(around.choose(flag).unwrap().target.database(), "shop", "{flag:?}");
        }
    }

    #[test]
    fn a_command_without_a_login_minds_only_the_variables_that_name_a_server() {
        let choose =
            |variable| Surroundings { port: Port::Peer, ..script(variable, None) }.choose(None);
        assert!(choose(|name| (name == "PGCLIENTENCODING").then(|| "LATIN1".into())).is_ok());
        assert!(choose(|name| (name == "PGSERVICE").then(|| "live".into())).is_err());
    }
}

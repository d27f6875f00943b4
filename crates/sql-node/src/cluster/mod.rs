//! Decides which cluster a command means.
//!
//! `docs/sql-operations/name-a-cluster.md` has the order of the sources. Without a terminal, a
//! command keeps the default address, and warns if PostgreSQL's variables or `quorate dev` name
//! another one. At a terminal, a client says so if those lead it away from the default.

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
const SESSION_VARIABLES: [(&str, &str); 5] = [
    ("PGUSER", "user"),
    ("PGDATABASE", "dbname"),
    ("PGAPPNAME", "application_name"),
    ("PGOPTIONS", "options"),
    ("PGCONNECT_TIMEOUT", "connect_timeout"),
];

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
    #[error("PGHOST and PGPORT: {0}. Correct them, or pass --url")]
    Hosts(TargetError),
    #[error("cannot use {0}: unset it, or pass --url")]
    Variable(&'static str),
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
        "no cluster answers at {PEER_ADDRESS}. To change the cluster of {URL_VARIABLE} without a \
         terminal, pass that URL as --url"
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
}

impl Choice {
    pub(crate) fn for_sql(flag: Option<&str>) -> Result<Self> {
        let choice = Surroundings::real().choose(flag, Port::Sql)?;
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
    fn real() -> Self {
        let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        Self { variable, dev: Dev::running(), is_terminal }
    }

    fn get(&self, name: &str) -> Option<String> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    fn names_server(&self) -> bool {
        SERVER_VARIABLES.iter().any(|name| self.get(name).is_some())
    }

    fn choose(&self, flag: Option<&str>, port: Port) -> Result<Choice> {
        match flag.or((self.variable)(URL_VARIABLE).as_deref()) {
            Some("dev") => self.dev(),
            Some("env") => self.with_variables(self.local()?),
            Some(url) if flag.is_some() => self.parse(url, Origin::Flag),
            Some(url) => self.parse(url, Origin::UrlVariable),
            None if self.is_terminal => self.for_terminal(port),
            None => self.for_script(port),
        }
    }

    fn parse(&self, url: &str, origin: Origin) -> Result<Choice> {
        Ok(Choice { target: Target::parse(url, self.variable)?, origin, warning: None })
    }

    fn local(&self) -> Result<Choice> {
        self.parse(&format!("postgres://postgres@{SQL_ADDRESS}/postgres"), Origin::Default)
    }

    fn dev(&self) -> Result<Choice> {
        let dev = self.dev.as_ref().ok_or(ClusterError::NoDev)?;
        self.parse(&dev.url, Origin::Dev { peers: dev.peers.clone() })
    }

    fn with_variables(&self, mut choice: Choice) -> Result<Choice> {
        if self.get("PGSERVICE").is_some() {
            return Err(ClusterError::Variable("PGSERVICE"));
        }
        if self.names_server() {
            let hosts = self.get("PGHOSTADDR").or_else(|| self.get("PGHOST")).unwrap_or_default();
            let ports = self.get("PGPORT").unwrap_or_default();
            choice.target.set_hosts(&hosts, &ports).map_err(ClusterError::Hosts)?;
            choice.origin = Origin::PostgresVariables;
        }
        // As in libpq, the user's name is the default.
        choice.target.parameters.remove("database");
        for (name, parameter) in SESSION_VARIABLES {
            if let Some(value) = self.get(name) {
                choice.target.set(parameter, value).map_err(|_| ClusterError::Variable(name))?;
            }
        }
        Ok(choice)
    }

    /// A script inherits its terminal, so a command does not leave the default in silence.
    fn for_terminal(&self, port: Port) -> Result<Choice> {
        let mut choice = self.with_variables(self.dev().or_else(|_| self.local())?)?;
        let (hosts, database) = (choice.target.addresses(), choice.target.database());
        let is_default = database == "postgres" && hosts.iter().any(|host| host == SQL_ADDRESS);
        if port == Port::Sql && !is_default {
            choice.warning = Some(format!("using database {database} at {}", hosts.join(",")));
        }
        Ok(choice)
    }

    /// A script uses the default address, whatever else is around.
    fn for_script(&self, port: Port) -> Result<Choice> {
        let has_default = |choice: &Choice| match (port, &choice.origin) {
            (Port::Peer, Origin::Dev { peers }) => {
                peers.iter().any(|peer| peer.to_string() == PEER_ADDRESS)
            }
            _ => choice
                .target
                .addresses()
                .iter()
                .any(|host| host == SQL_ADDRESS || host == "localhost:5432"),
        };
        let mut choice = self.dev().ok().filter(has_default).map_or_else(|| self.local(), Ok)?;
        let variables_agree = self.with_variables(self.local()?).is_ok_and(|choice| {
            let session = [choice.target.user(), choice.target.database()];
            has_default(&choice) && (port == Port::Peer || session == ["postgres"; 2])
        });
        let (other, word) = if !variables_agree {
            ("PostgreSQL's variables name another server, database or user", "env")
        } else if self.dev.is_some() && choice.origin == Origin::Default && !self.names_server() {
            ("`quorate dev` runs on other ports", "dev")
        } else {
            return Ok(choice);
        };
        let address = if port == Port::Sql { SQL_ADDRESS } else { PEER_ADDRESS };
        choice.warning = Some(format!(
            "warning: {other}, but without a terminal this command uses {address}. To change that, \
             pass `--url {word}`"
        ));
        Ok(choice)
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

    #[track_caller]
    fn check(around: &Surroundings, addresses: &str, advice: Option<&str>) {
        let choice = around.choose(None, Port::Sql).unwrap();
        assert_eq!(choice.target.addresses().join(","), addresses);
        assert_eq!(choice.warning.as_ref().and_then(|text| text.rsplit('`').nth(1)), advice);
    }

    #[test]
    fn a_script_keeps_its_target() {
        let script = |variable, dev| Surroundings { variable, dev, is_terminal: false };
        check(&script(|_| None, None), SQL_ADDRESS, None);
        check(&script(postgres, None), SQL_ADDRESS, Some("--url env"));
        check(
            &script(|name| (name == "PGHOST").then(|| "localhost".into()), None),
            SQL_ADDRESS,
            None,
        );
        check(&script(|_| None, dev("d:1")), SQL_ADDRESS, Some("--url dev"));
        check(&script(|_| None, dev("d:1,:5432")), "d:1,127.0.0.1:5432", None);
    }

    #[test]
    fn at_a_terminal_the_variables_come_before_dev() {
        let terminal = |variable| Surroundings { variable, dev: dev("d:1"), is_terminal: true };
        check(&terminal(postgres), "a:5432,[::1]:5432", None);
        check(&terminal(|_| None), "d:1", None);
        let warning = terminal(postgres).choose(None, Port::Sql).unwrap().warning;
        assert_eq!(warning.unwrap(), "using database postgres at a:5432,[::1]:5432");
    }
}

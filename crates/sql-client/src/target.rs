//! Connection URLs, as libpq reads them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use quorate_net::url::Url;

const PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// libpq's variables that count here too, and their parameters.
const VARIABLES: [(&str, &str); 3] =
    [("PGPASSWORD", "password"), ("PGSSLMODE", "sslmode"), ("PGSSLROOTCERT", "sslrootcert")];

/// Where and how to connect.
#[derive(Clone)]
pub struct Target {
    /// Tried in order. Never empty.
    pub(crate) hosts: Vec<Url>,
    /// The parameters of the startup message, such as `user` and `database`.
    pub parameters: BTreeMap<String, String>,
    /// With SCRAM, the server never receives it.
    pub password: Option<String>,
    /// Also answer PostgreSQL's request for an MD5 hash, and give a verified server the password.
    pub allows_older_logins: bool,
    pub(crate) encryption: Encryption,
    pub(crate) authorities: Option<PathBuf>,
    /// For each host, including the login.
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encryption {
    Disable,
    Prefer,
    Require,
    VerifyFull,
}

/// Why a URL is invalid. No message repeats a part that may hold the password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// It has another form.
    #[error(
        "expected a URL such as postgres://user@host:5432/database; write / ? # % in a password as \
         %2F %3F %23 %25"
    )]
    Syntax,
    /// A list of hosts or ports is invalid.
    #[error("expected host names or IP addresses (no Unix socket), with one port or one for each")]
    Hosts,
    /// `sslmode` has another value.
    #[error("sslmode must be disable, prefer, require or verify-full")]
    Mode,
    /// A parameter is unknown.
    #[error(
        "the URL may have only the parameters sslmode, sslrootcert, user, password, dbname, \
         application_name, options, connect_timeout and load_balance_hosts"
    )]
    Parameter,
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(url: &str) -> Result<Self, TargetError> {
        Self::parse(url, |_| None)
    }
}

impl Target {
    /// Reads a URL. Its password and its demands on TLS have their defaults in libpq's variables.
    pub fn parse(url: &str, variable: fn(&str) -> Option<String>) -> Result<Self, TargetError> {
        let (scheme, rest) = url.trim().split_once("://").ok_or(TargetError::Syntax)?;
        if !["postgres", "postgresql"].contains(&scheme.to_ascii_lowercase().as_str()) {
            return Err(TargetError::Syntax);
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let mut target = Self {
            hosts: hosts.split(',').map(host).collect::<Result<_, _>>()?,
            parameters: BTreeMap::from([("user".into(), "postgres".into())]),
            password: None,
            allows_older_logins: false,
            encryption: Encryption::Prefer,
            authorities: None,
            timeout: CONNECT_TIMEOUT,
        };
        for (name, parameter) in VARIABLES {
            if let Some(value) = variable(name) {
                target.set(parameter, value)?;
            }
        }
        let parts = [("user", user), ("password", password), ("dbname", database)];
        for (name, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
            target.set(name, decode(value)?)?;
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').ok_or(TargetError::Syntax)?;
            target.set(name, decode(value)?)?;
        }
        Ok(target)
    }

    /// Each host with its port.
    pub fn addresses(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.address().to_string()).collect()
    }

    /// The variables with which a program of libpq makes the same connection.
    pub fn variables(&self) -> BTreeMap<&'static str, OsString> {
        let list = |part: fn(&Url) -> String| Vec::from_iter(self.hosts.iter().map(part)).join(",");
        let mode = match self.encryption {
            Encryption::Disable => "disable",
            Encryption::Prefer => "prefer",
            Encryption::Require if self.authorities.is_none() => "require",
            Encryption::Require | Encryption::VerifyFull => "verify-full",
        };
        let system = (self.encryption == Encryption::VerifyFull).then(|| "system".into());
        let variables = [
            ("PGHOST", Some(list(|url| url.host().replace(['[', ']'], "")).into())),
            ("PGPORT", Some(list(|url| url.port().to_string()).into())),
            ("PGUSER", Some(self.user().into())),
            ("PGDATABASE", Some(self.database().into())),
            ("PGPASSWORD", self.password.as_ref().map(Into::into)),
            ("PGSSLMODE", Some(mode.into())),
            ("PGSSLROOTCERT", self.authorities.as_ref().map(Into::into).or(system)),
        ];
        variables.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Replaces the hosts. Both are lists as in `PGHOST` and `PGPORT`, and may be empty.
    pub fn set_hosts(&mut self, hosts: &str, ports: &str) -> Result<(), TargetError> {
        let [hosts, ports] = [hosts, ports].map(|it| Vec::from_iter(it.split(',').map(str::trim)));
        if ![1, hosts.len()].contains(&ports.len()) {
            return Err(TargetError::Hosts);
        }
        let pairs = hosts.iter().zip(ports.iter().cycle()).map(|(&name, &port)| {
            let port = if port.is_empty() { PORT } else { port.parse().ok()? };
            match name {
                _ if name.contains(['/', '@']) => None,
                _ if name.contains(':') => host(&format!("[{name}]:{port}")).ok(),
                _ => host(&format!("{name}:{port}")).ok(),
            }
        });
        self.hosts = pairs.collect::<Option<_>>().ok_or(TargetError::Hosts)?;
        Ok(())
    }

    /// Tries the host with this address last from now on.
    pub fn demote(&mut self, address: &str) {
        self.hosts.sort_by_key(|host| host.address().to_string() == address);
    }

    /// The role that logs in.
    pub fn user(&self) -> &str {
        self.parameters.get("user").map_or("", String::as_str)
    }

    /// By default, it has the name of the user.
    pub fn database(&self) -> &str {
        self.parameters.get("database").map_or(self.user(), String::as_str)
    }

    /// Sets a parameter of the URL, such as `dbname`.
    pub fn set(&mut self, name: &str, value: String) -> Result<(), TargetError> {
        match name {
            "password" => self.password = Some(value),
            "sslrootcert" => self.authorities = Some(value.into()),
            "sslmode" => {
                self.encryption = match value.as_str() {
                    "disable" => Encryption::Disable,
                    "prefer" => Encryption::Prefer,
                    "require" => Encryption::Require,
                    "verify-full" => Encryption::VerifyFull,
                    _ => return Err(TargetError::Mode),
                }
            }
            "connect_timeout" => {
                let seconds = value.parse().map_err(|_| TargetError::Syntax)?;
                self.timeout =
                    if seconds == 0 { Duration::MAX } else { Duration::from_secs(seconds) };
            }
            // One session has no load to spread.
            "load_balance_hosts" => {}
            "dbname" => drop(self.parameters.insert("database".into(), value)),
            "user" | "application_name" | "options" => {
                self.parameters.insert(name.into(), value);
            }
            _ => return Err(TargetError::Parameter),
        }
        Ok(())
    }
}

fn decode(encoded: &str) -> Result<String, TargetError> {
    let text = percent_decode_str(encoded).decode_utf8().ok().filter(|it| !it.contains('\0'));
    text.map(Into::into).ok_or(TargetError::Syntax)
}

fn host(text: &str) -> Result<Url, TargetError> {
    let default = if text.is_empty() || text.starts_with(':') { "127.0.0.1" } else { "" };
    let has_port = text.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let port = if has_port { String::new() } else { format!(":{PORT}") };
    Url::parse(&format!("http://{default}{text}{port}")).map_err(|_| TargetError::Syntax)
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "PostgreSQL://a%20b:p%2Fw@db1,[::1]:7,:8/shop?sslmode=verify-full";

    #[test]
    fn a_url_has_defaults_and_escapes() {
        let target: Target = URL.parse().unwrap();
        let hosts = Vec::from_iter(target.hosts.iter().map(|host| host.address().to_string()));
        assert_eq!(hosts, ["db1:5432", "[::1]:7", "127.0.0.1:8"]);
        assert_eq!(Vec::from_iter(target.parameters.values()), ["shop", "a b"]);
        assert_eq!(target.password.as_deref(), Some("p/w"));
        assert_eq!(target.encryption, Encryption::VerifyFull);
    }

    #[test]
    fn a_misspelt_security_setting_is_refused() {
        for (url, error) in [
            ("postgres://h?sslmode=required", TargetError::Mode),
            ("postgres://h?ssl_mode=require", TargetError::Parameter),
            ("postgres://u:p/w@h", TargetError::Syntax),
        ] {
            assert_eq!(url.parse::<Target>().err(), Some(error), "{url}");
        }
    }

    #[test]
    fn the_environment_can_demand_a_verified_node() {
        let mode = |url| Target::parse(url, |_| Some("verify-full".into())).unwrap().encryption;
        assert_eq!(mode("postgres://h"), Encryption::VerifyFull);
        assert_eq!(mode("postgres://h?sslmode=disable"), Encryption::Disable);
    }

    #[test]
    fn fuzz_urls() {
        quorate_fuzz::fuzz(1, &[URL], |url| String::from_utf8_lossy(url).parse::<Target>().is_ok());
    }
}

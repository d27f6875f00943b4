//! Where and how to connect, as a URL and libpq's variables say.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_net::url::Url;

use crate::Class;
use crate::encryption::{ChannelBinding, Encryption, Mode};
use crate::url::{self, Given};

const HOST: &str = "127.0.0.1";
const PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// The parameters of the startup message through which a user changes settings.
const SETTINGS: [&str; 3] = ["options", "timezone", "datestyle"];
const MODES: [(&str, Mode); 6] = [
    ("disable", Mode::Disable),
    ("allow", Mode::Prefer),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("verify-ca", Mode::VerifyAuthority),
    ("verify-full", Mode::VerifyFull),
];
const BINDINGS: [(&str, ChannelBinding); 3] = [
    ("disable", ChannelBinding::Disable),
    ("prefer", ChannelBinding::Prefer),
    ("require", ChannelBinding::Require),
];
const SESSIONS: [(&str, WantedSession); 6] = [
    ("any", WantedSession::Any),
    ("read-write", WantedSession::ReadWrite),
    ("read-only", WantedSession::ReadOnly),
    ("primary", WantedSession::Primary),
    ("standby", WantedSession::Standby),
    ("prefer-standby", WantedSession::Any),
];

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
    pub(crate) wanted: WantedSession,
    /// For each host, including the login.
    pub(crate) timeout: Duration,
}

/// `target_session_attrs`: the hosts to accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WantedSession {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
}

impl WantedSession {
    /// Judges a server by the settings that it has reported at the login.
    pub(crate) fn fits(self, reported: &BTreeMap<String, String>) -> bool {
        let is_on = |name| reported.get(name).is_some_and(|value| value == "on");
        let is_standby = is_on("in_hot_standby");
        let is_read_only = is_standby || is_on("default_transaction_read_only");
        match self {
            Self::Any => true,
            Self::ReadWrite => !is_read_only,
            Self::ReadOnly => is_read_only,
            Self::Primary => !is_standby,
            Self::Standby => is_standby,
        }
    }
}

/// Why a URL or a variable is unusable. No message repeats a part that may hold the password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// It has another form.
    #[error(
        "expected a URL such as postgres://user@host:5432/database; write / ? # % in a password as \
         %2F %3F %23 %25"
    )]
    Syntax,
    /// A list of hosts or ports is invalid.
    #[error(
        "the URL, or else PGHOST and PGPORT, must give host names or IP addresses (no Unix \
         socket), with one port or one for each"
    )]
    Hosts,
    /// A host has both a name and an address.
    #[error("hostaddr and PGHOSTADDR work only in place of a host: give only one of the two")]
    Address,
    /// A parameter has an unknown value.
    #[error("{parameter} must be one of: {choices}")]
    Value { parameter: &'static str, choices: String },
    /// A timeout is not a number.
    #[error("{0} must be a number of seconds")]
    Seconds(&'static str),
    /// This client cannot obey a parameter of libpq.
    #[error("{0} is not supported: remove it for this command")]
    Refused(&'static str),
    /// libpq lacks the parameter too.
    #[error("the URL has an unknown parameter: compare its spelling with libpq's")]
    Unknown,
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(url: &str) -> Result<Self, TargetError> {
        Self::parse(url, |_| None)
    }
}

impl Target {
    /// Reads a URL. libpq's variables fill in what it leaves out.
    pub fn parse(
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, TargetError> {
        let mut target = Self {
            hosts: Vec::new(),
            parameters: BTreeMap::from([("user".into(), "postgres".into())]),
            password: None,
            allows_older_logins: false,
            encryption: Encryption::of_this_user(),
            wanted: WantedSession::Any,
            timeout: CONNECT_TIMEOUT,
        };
        let (mut names, mut addresses, mut ports) = (String::new(), String::new(), String::new());
        for given in url::read(url, variable)? {
            match given.parameter.name() {
                "host" => names = given.value,
                "hostaddr" => addresses = given.value,
                "port" => ports = given.value,
                _ => target.apply(given)?,
            }
        }
        if !names.is_empty() && !addresses.is_empty() && names != addresses {
            return Err(TargetError::Address);
        }
        target.set_hosts(if names.is_empty() { &addresses } else { &names }, &ports)?;
        Ok(target)
    }

    /// Each host with its port.
    pub fn addresses(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.address().to_string()).collect()
    }

    /// The variables with which a program of libpq makes the same connection.
    pub fn variables(&self) -> BTreeMap<&'static str, OsString> {
        let Encryption { binding, certificate, key, .. } = &self.encryption;
        let (mode, authorities) = self.encryption.for_libpq();
        let variables = [
            ("PGHOST", Some(self.host_names().into())),
            ("PGPORT", Some(self.ports().into())),
            ("PGUSER", Some(self.user().into())),
            ("PGDATABASE", Some(self.database().into())),
            ("PGPASSWORD", self.password.as_ref().map(Into::into)),
            ("PGSSLMODE", Some(mode.into())),
            ("PGSSLROOTCERT", authorities.map(Into::into)),
            ("PGSSLCERT", certificate.as_ref().map(Into::into)),
            ("PGSSLKEY", key.as_ref().or(certificate.as_ref()).map(Into::into)),
            ("PGCHANNELBINDING", name_of(&BINDINGS, binding)),
            ("PGTARGETSESSIONATTRS", name_of(&SESSIONS, &self.wanted)),
        ];
        variables.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// A URL for the same connection that is safe to print. It has no quote either.
    pub fn url_without_password(&self) -> String {
        let encode = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let Encryption { mode, binding, authorities, certificate, key, .. } = &self.encryption;
        let parameters = [
            ("sslmode", name_of(&MODES, mode).filter(|_| *mode != Mode::default())),
            ("sslrootcert", authorities.as_ref().map(Into::into)),
            ("sslcert", certificate.as_ref().map(Into::into)),
            ("sslkey", key.as_ref().map(Into::into)),
            ("channel_binding", name_of(&BINDINGS, binding).filter(|name| name != "disable")),
            ("target_session_attrs", name_of(&SESSIONS, &self.wanted).filter(|name| name != "any")),
            ("options", self.parameters.get("options").map(Into::into)),
        ];
        let (user, hosts) = (encode(self.user()), self.addresses().join(","));
        let mut url = format!("postgres://{user}@{hosts}/{}", encode(self.database()));
        for (name, value) in parameters {
            if let Some(value) = value {
                url.push(if url.contains('?') { '&' } else { '?' });
                url.extend([name, "=", &encode(&value.to_string_lossy())]);
            }
        }
        url
    }

    fn host_names(&self) -> String {
        Vec::from_iter(self.hosts.iter().map(Url::host)).join(",")
    }

    fn ports(&self) -> String {
        Vec::from_iter(self.hosts.iter().map(|url| url.port().to_string())).join(",")
    }

    /// For a client that overrides `default_transaction_read_only`: any primary is writable.
    pub fn ignore_read_only_default(&mut self) {
        if self.wanted == WantedSession::ReadWrite {
            self.wanted = WantedSession::Primary;
        }
    }

    /// Lets a session begin with the defaults of its role and its database.
    pub fn clear_settings(&mut self) {
        self.parameters.retain(|name, _| !SETTINGS.contains(&name.as_str()));
    }

    /// Replaces the hosts. Both are lists as in `PGHOST` and `PGPORT`, and may be empty.
    pub fn set_hosts(&mut self, hosts: &str, ports: &str) -> Result<(), TargetError> {
        let [hosts, ports] = [hosts, ports].map(|it| Vec::from_iter(it.split(',').map(str::trim)));
        if ![1, hosts.len()].contains(&ports.len()) {
            return Err(TargetError::Hosts);
        }
        let pairs = hosts.iter().zip(ports.iter().cycle()).map(|(&name, &port)| {
            let port = if port.is_empty() { PORT } else { port.parse().ok()? };
            let name = if name.is_empty() { HOST } else { name };
            (port != 0 && !name.contains(['/', '@', '[', ']'])).then(|| Url::new(name, port))
        });
        self.hosts = pairs.collect::<Option<_>>().ok_or(TargetError::Hosts)?;
        Ok(())
    }

    /// Tries the host with this address last from now on.
    pub fn demote(&mut self, address: &str) {
        self.hosts.sort_by_key(|host| host.address().to_string() == address);
    }

    pub fn user(&self) -> &str {
        self.parameters.get("user").map_or("", String::as_str)
    }

    /// By default, it has the name of the user.
    pub fn database(&self) -> &str {
        self.parameters.get("database").map_or(self.user(), String::as_str)
    }

    /// Sets a parameter of the URL, such as `dbname`. [`Self::set_hosts`] sets hosts and ports.
    pub fn set(&mut self, keyword: &str, value: String) -> Result<(), TargetError> {
        self.apply(Given::by_keyword(keyword, value)?)
    }

    fn apply(&mut self, given: Given) -> Result<(), TargetError> {
        match given.parameter.class {
            Class::Obeyed => self.obey(given),
            Class::Tunes => Ok(()),
            Class::Refused { except: [] } => Err(TargetError::Refused(given.spelling)),
            Class::Refused { except } => {
                if except.iter().any(|value| value.eq_ignore_ascii_case(&given.value)) {
                    return Ok(());
                }
                Err(TargetError::Value { parameter: given.spelling, choices: except.join(", ") })
            }
        }
    }

    fn obey(&mut self, Given { parameter, spelling, value }: Given) -> Result<(), TargetError> {
        let mut send = |name: &str, value| drop(self.parameters.insert(name.into(), value));
        match parameter.name() {
            "dbname" => send("database", value),
            name @ ("user" | "application_name" | "options") => send(name, value),
            "PGTZ" | "PGDATESTYLE" if value.eq_ignore_ascii_case("default") => {}
            "PGTZ" => send("timezone", value),
            "PGDATESTYLE" => send("datestyle", value),
            "password" => self.password = Some(value),
            "sslrootcert" => self.encryption.authorities = Some(value.into()),
            "sslcert" => self.encryption.certificate = Some(value.into()),
            "sslkey" => self.encryption.key = Some(value.into()),
            "sslmode" => self.encryption.mode = choose(spelling, &value, &MODES)?,
            "ssl" => self.encryption.mode = choose(spelling, &value, &[("true", Mode::Require)])?,
            "requiressl" => {
                let modes = [("1", Mode::Require), ("0", Mode::Prefer)];
                self.encryption.mode = choose(spelling, &value, &modes)?;
            }
            "channel_binding" => self.encryption.binding = choose(spelling, &value, &BINDINGS)?,
            "target_session_attrs" => self.wanted = choose(spelling, &value, &SESSIONS)?,
            "connect_timeout" => {
                let seconds = value.parse().or(Err(TargetError::Seconds(spelling)))?;
                self.timeout =
                    if seconds == 0 { Duration::MAX } else { Duration::from_secs(seconds) };
            }
            "hostaddr" => return Err(TargetError::Address),
            _ => return Err(TargetError::Refused(spelling)),
        }
        Ok(())
    }
}

fn choose<T: Copy>(
    parameter: &'static str,
    value: &str,
    choices: &[(&str, T)],
) -> Result<T, TargetError> {
    let chosen = choices.iter().find(|(name, _)| *name == value);
    chosen.map(|(_, meaning)| *meaning).ok_or_else(|| TargetError::Value {
        parameter,
        choices: Vec::from_iter(choices.iter().map(|(name, _)| *name)).join(", "),
    })
}

fn name_of<T: PartialEq>(choices: &[(&str, T)], chosen: &T) -> Option<OsString> {
    choices.iter().find(|(_, meaning)| meaning == chosen).map(|(name, _)| name.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PARAMETERS;

    const URL: &str = "PostgreSQL://a%20b:p%2Fw@db1,[::1]:7,:8/shop?sslmode=verify-full";

    #[test]
    fn a_url_has_defaults_and_escapes() {
        let target: Target = URL.parse().unwrap();
        let hosts = Vec::from_iter(target.hosts.iter().map(|host| host.address().to_string()));
        assert_eq!(hosts, ["db1:5432", "[::1]:7", "127.0.0.1:8"]);
        assert_eq!(Vec::from_iter(target.parameters.values()), ["shop", "a b"]);
        assert_eq!(target.password.as_deref(), Some("p/w"));
        assert_eq!(target.encryption.mode, Mode::VerifyFull);
        assert_eq!(
            target.url_without_password(),
            "postgres://a%20b@db1:5432,[::1]:7,127.0.0.1:8/shop?sslmode=verify-full"
        );
    }

    #[test]
    fn a_misspelt_security_setting_is_refused() {
        for (url, error) in [
            ("postgres://h?sslmode=required", "sslmode must be one of"),
            ("postgres://h?channel_binding=on", "channel_binding must be one of"),
            ("postgres://h?gssencmode=require", "gssencmode must be one of"),
            ("postgres://h?ssl_mode=require", "the URL has an unknown parameter"),
            ("postgres://h?sslcrl=revoked.pem", "sslcrl is not supported"),
            ("postgres://u:p/w@h", "expected a URL"),
        ] {
            assert!(url.parse::<Target>().err().unwrap().to_string().starts_with(error), "{url}");
        }
    }

    #[test]
    fn the_environment_can_demand_a_verified_node() {
        let variable = |name: &str| (name == "PGSSLMODE").then(|| "verify-full".into());
        let mode = |url| Target::parse(url, variable).unwrap().encryption.mode;
        assert_eq!(mode("postgres://h"), Mode::VerifyFull);
        assert_eq!(mode("postgres://h?sslmode=disable"), Mode::Disable);
    }

    /// All that a connection depends on.
    fn effect(url: &str, variables: &[(&str, &str)]) -> Result<String, TargetError> {
        let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.into());
        let target = Target::parse(url, variable)?;
        let Target { parameters, password, timeout, .. } = &target;
        Ok(format!("{} {parameters:?} {password:?} {timeout:?}", target.url_without_password()))
    }

    #[test]
    fn each_parameter_acts_as_its_class_says() {
        let plain = effect("postgres://", &[]);
        for parameter in PARAMETERS {
            let value = match parameter.name() {
                "ssl" => "true",
                "sslmode" | "channel_binding" => "require",
                "target_session_attrs" => "primary",
                _ => "1",
            };
            for name in parameter.keyword.into_iter().chain(parameter.variable) {
                let with = |value: &str| match parameter.keyword == Some(name) {
                    true => effect(&format!("postgres://?{name}={value}"), &[]),
                    false => effect("postgres://", &[(name, value)]),
                };
                match parameter.class {
                    Class::Obeyed => assert!(with(value).is_ok() && with(value) != plain, "{name}"),
                    Class::Tunes => assert_eq!(with(value), plain, "{name}"),
                    Class::Refused { except } => {
                        assert!(with(value).unwrap_err().to_string().starts_with(name), "{name}");
                        assert!(except.iter().all(|value| with(value) == plain), "{name}");
                    }
                }
            }
        }
    }

    #[test]
    fn variables_fill_in_only_what_a_url_leaves_out() {
        let variables = [("PGHOST", "v"), ("PGPORT", "7"), ("PGUSER", "u"), ("PGDATABASE", "d")];
        for (url, whole) in [
            ("postgres://", "postgres://u@v:7/d"),
            ("postgres://h", "postgres://u@h:7/d"),
            ("postgres://me@:8/shop", "postgres://me@v:8/shop"),
            ("postgres://a,b", "postgres://u@a:5432,b:5432/d"),
        ] {
            assert_eq!(effect(url, &variables).unwrap(), effect(whole, &[]).unwrap());
        }
        let unusable = [("PGHOST", "/run/postgresql"), ("PGGSSENCMODE", "require")];
        assert!(effect("postgres://h?gssencmode=disable", &unusable).is_ok());
        assert_eq!(effect("postgres://?gssencmode=disable", &unusable), Err(TargetError::Hosts));
        assert_eq!(effect("postgres://h", &[("PGHOSTADDR", "::1")]), Err(TargetError::Address));
    }

    #[test]
    fn a_program_of_libpq_gets_the_same_demands() {
        let url = "postgres:///shop?host=a,b&port=7&sslrootcert=system&sslcert=me.pem\
            &channel_binding=require&target_session_attrs=read-write&keepalives_idle=30";
        let variables = url.parse::<Target>().unwrap().variables();
        for (name, value) in [
            ("PGHOST", "a,b"),
            ("PGPORT", "7,7"),
            ("PGSSLMODE", "verify-full"),
            ("PGSSLROOTCERT", "system"),
            ("PGSSLKEY", "me.pem"),
            ("PGCHANNELBINDING", "require"),
            ("PGTARGETSESSIONATTRS", "read-write"),
        ] {
            assert_eq!(variables[name], value);
        }
    }

    #[test]
    fn fuzz_urls() {
        quorate_fuzz::fuzz(1, &[URL], |url| String::from_utf8_lossy(url).parse::<Target>().is_ok());
    }
}

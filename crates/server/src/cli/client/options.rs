//! The options of every client command, and the client that they describe.

use std::ffi::OsString;
use std::io::{Write as _, stderr};
use std::time::Duration;

use crate::etcd_output::{Format, Notation};
use clap::{Args, ValueEnum};
use quorate_certificates::Summary;
use quorate_etcd_client::{
    Caller, Client, ClientConfig, ClientError, Credentials, Environment, Password, Result, Token,
    find_endpoints,
};
use quorate_net::tls::ClientTlsOptions;
use quorate_process::go_flags::parse_bool;
use quorate_store_member::config::parse_size;

use super::credentials::CredentialsArguments;
use super::output::Output;
use super::tls::TlsArguments;
use crate::cli::units;

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT_MIN: Duration = Duration::from_millis(1);
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The defaults of etcdctl.
const ETCDCTL_ENDPOINT: &str = "127.0.0.1:2379";
const ETCDCTL_COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
const ETCDCTL_DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The name under which a command runs, which decides about its defaults and output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cli) enum Dialect {
    #[default]
    Quorate,
    /// Also etcdutl.
    Etcdctl,
}

/// The options of every client command, which can stand before or after its name. `None` means not
/// given.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Client options")]
pub(in crate::cli) struct ClientOptions {
    /// Comma-separated addresses of members, as host:port or URL
    ///
    /// Default: QUORATE_ENDPOINTS, else ETCDCTL_ENDPOINTS, else the running `quorate dev`
    /// cluster, else 127.0.0.1:2379. An address without http:// or https:// uses https if
    /// any TLS option is set, and http otherwise.
    #[arg(long, value_name = "ENDPOINTS", verbatim_doc_comment)]
    endpoints: Option<String>,
    /// Output format [default: text].
    #[arg(short, long, value_enum, short_alias = 'w', alias = "write-out")]
    pub(super) output: Option<OutputFormat>,
    /// Print keys and values in hexadecimal.
    #[arg(long)]
    hex: bool,
    /// Total timeout of a request over all members, in seconds or as 500ms [default: 10].
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    timeout: Option<Duration>,
    /// As --timeout; it also limits the whole of `snapshot save`.
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(super) command_timeout: Option<Duration>,
    /// Time to reach one member before the next one is tried [default: 1s].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    dial_timeout: Option<Duration>,
    #[command(flatten)]
    credentials: CredentialsArguments,
    #[command(flatten)]
    tls: TlsArguments,
    /// Set if the program runs as etcdctl.
    #[arg(skip)]
    etcdctl: Option<Box<EtcdctlOptions>>,
}

/// The options that only etcdctl has.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli) struct EtcdctlOptions {
    /// With false, use TLS for endpoints without a scheme.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_transport: Option<bool>,
    /// A token to send in place of --user.
    #[arg(long, value_name = "TOKEN")]
    auth_jwt_token: Option<Password>,
    /// Idle time before a member is pinged; as in etcdctl, at least 10s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    keepalive_time: Option<Duration>,
    /// Has no effect: the answer to a ping may take as long as --keepalive-time.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    keepalive_timeout: Option<Duration>,
    /// Has no effect: only members limit the size of a request.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_request_bytes: Option<u64>,
    /// Has no effect: answers of any size are accepted.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_recv_bytes: Option<u64>,
    /// Has no effect: errors always name their cause.
    #[arg(long)]
    debug: bool,
    #[arg(short, long, hide = true)]
    discovery_srv: Option<String>,
    #[arg(long, hide = true)]
    discovery_srv_name: Option<String>,
    #[arg(long, hide = true)]
    insecure_discovery: bool,
}

impl EtcdctlOptions {
    /// `quorate` obeys etcdctl's variables for endpoints and certificates. So it must not ignore the
    /// variables that choose another target, transport or user. Its own settings come first.
    fn from_variables(
        variable: &dyn Fn(&str) -> Option<OsString>,
        endpoints: Option<&str>,
        credentials: &CredentialsArguments,
    ) -> Self {
        let text = |name| variable(name)?.into_string().ok().filter(|text| !text.is_empty());
        let has_target = endpoints.is_some() || text("QUORATE_ENDPOINTS").is_some();
        let has_user = credentials.given().is_some() || text("QUORATE_USER").is_some();
        Self {
            insecure_transport: text("ETCDCTL_INSECURE_TRANSPORT").and_then(|it| parse_bool(&it)),
            auth_jwt_token: text("ETCDCTL_AUTH_JWT_TOKEN")
                .filter(|_| !has_user)
                .map(Password::from),
            discovery_srv: text("ETCDCTL_DISCOVERY_SRV").filter(|_| !has_target),
            ..Self::default()
        }
    }
}

/// Output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum OutputFormat {
    /// Human-readable text, also called simple.
    #[value(alias = "simple")]
    Text,
    /// One JSON object per line, for scripts.
    Json,
    /// As etcdctl: lists in a frame.
    Table,
    /// As etcdctl: a line for each field.
    Fields,
    /// As etcdctl: the encoded answer.
    Protobuf,
}

impl OutputFormat {
    /// The format of this name in etcd's tools.
    pub(in crate::cli) fn of_etcd(self) -> Format {
        match self {
            Self::Text => Format::Simple,
            Self::Json => Format::Json,
            Self::Table => Format::Table,
            Self::Fields => Format::Fields,
            Self::Protobuf => Format::Protobuf,
        }
    }

    /// The error for an answer that does not have this format.
    pub(in crate::cli) fn unsupported(self) -> ClientError {
        let what = match self {
            Self::Text => "simple",
            Self::Json => "json",
            Self::Table => "table",
            Self::Fields => "fields",
            Self::Protobuf => "protobuf",
        };
        ClientError::Unsupported { what, remedy: " as output format" }
    }
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    units::duration(text, SECOND).ok_or("expected seconds, or a duration such as 500ms or 1m")
}

fn positive(text: &str) -> Result<Duration, &'static str> {
    Some(duration(text)?).filter(|time| *time >= TIMEOUT_MIN).ok_or("expected at least 1ms")
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    Some(positive(text)?).filter(|time| *time <= TIMEOUT_MAX).ok_or("expected at most 1h")
}

fn size(text: &str) -> Result<u64, &'static str> {
    parse_size(text).ok_or("expected a number of bytes, or a size such as 2MiB")
}

impl ClientOptions {
    /// The first client option that was given.
    pub(in crate::cli) fn given(&self) -> Option<&'static str> {
        let flags = [
            self.endpoints.is_some().then_some("--endpoints"),
            self.output.is_some().then_some("--output"),
            self.hex.then_some("--hex"),
            self.timeout.is_some().then_some("--timeout"),
            self.command_timeout.is_some().then_some("--command-timeout"),
            self.dial_timeout.is_some().then_some("--dial-timeout"),
            self.credentials.given(),
            self.tls.given(),
        ];
        flags.into_iter().flatten().next()
    }

    /// These options as those of etcdctl. They must include what its variables set.
    pub(in crate::cli) fn of_etcdctl(mut self, own: EtcdctlOptions) -> Self {
        self.endpoints.get_or_insert_with(|| ETCDCTL_ENDPOINT.to_owned());
        self.timeout = self.timeout.or(self.command_timeout).or(Some(ETCDCTL_COMMAND_TIMEOUT));
        self.dial_timeout.get_or_insert(ETCDCTL_DIAL_TIMEOUT);
        Self { etcdctl: Some(Box::new(own)), ..self }
    }

    pub(super) fn dialect(&self) -> Dialect {
        if self.etcdctl.is_some() { Dialect::Etcdctl } else { Dialect::Quorate }
    }

    /// Creates the client. Options before the command's name fill in for those after it.
    pub(super) fn connect(self, before: Self) -> Result<(Client, Output)> {
        let (config, dialect) = (self.config(&before), before.dialect());
        let variable = |name: &str| std::env::var_os(name).filter(|_| dialect == Dialect::Quorate);
        let given = self.endpoints.or(before.endpoints);
        let credentials = self.credentials.or(before.credentials);
        let own = before.etcdctl.map_or_else(
            || EtcdctlOptions::from_variables(&variable, given.as_deref(), &credentials),
            |own| *own,
        );
        if own.discovery_srv.is_some() {
            let remedy = ": name the members with --endpoints";
            return Err(ClientError::Unsupported { what: "--discovery-srv is", remedy });
        }
        let tls = self.tls.or(before.tls).resolve(&variable)?;
        let environment = Environment {
            variable: &variable,
            read: &|path| std::fs::read_to_string(path).ok(),
            prefers_tls: tls != ClientTlsOptions::default()
                || own.insecure_transport == Some(false),
        };
        let endpoints = find_endpoints(given.as_deref(), &environment)?;
        let mut client = Client::new(config, endpoints, &tls)?.with_notes(note);
        if let Some(token) = own.auth_jwt_token {
            let problem = "--auth-jwt-token has characters that no token has";
            let token =
                Token::parse(token.expose().trim()).ok_or(ClientError::Usage { problem })?;
            client = client.with_token(token);
        } else {
            let credentials = credentials.resolve(&variable)?;
            let caller = caller(credentials.as_ref(), &tls);
            client = client.with_credentials(credentials).with_caller(caller);
        }
        let format = self.output.or(before.output).unwrap_or(OutputFormat::Text);
        let notation = if self.hex || before.hex { Notation::Hex } else { Notation::Plain };
        let mut output = Output::new(format, notation, dialect);
        if dialect == Dialect::Etcdctl {
            client = client.patient();
            output.spell_endpoints_as(given.as_deref().unwrap_or_default());
        }
        Ok((client, output))
    }

    fn config(&self, before: &Self) -> ClientConfig {
        let in_ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut config = ClientConfig::default();
        let timeouts = [self.timeout, self.command_timeout, before.timeout, before.command_timeout];
        if let Some(timeout) = timeouts.into_iter().flatten().next() {
            config.request_timeout_ms = in_ms(timeout);
        }
        if let Some(timeout) = self.dial_timeout.or(before.dial_timeout) {
            // As in etcdctl, 0 means that it has no limit of its own.
            let ms = Some(in_ms(timeout)).filter(|ms| *ms > 0).unwrap_or(config.request_timeout_ms);
            (config.connect_timeout_ms, config.probe_timeout_ms) = (ms, ms);
        }
        if let Some(time) = before.etcdctl.as_ref().and_then(|own| own.keepalive_time) {
            config.keep_alive_ms = config.keep_alive_ms.max(in_ms(time));
        }
        config
    }
}

/// The user for whom members take a client: a password counts before a certificate.
pub(super) fn caller(credentials: Option<&Credentials>, tls: &ClientTlsOptions) -> Option<Caller> {
    if let Some(Credentials { user, .. }) = credentials {
        return Some(Caller { user: user.clone(), certificate: None });
    }
    // A pipe can be read only once.
    let (file, _key) = tls.certificate.as_ref().filter(|(file, _key)| file.is_file())?;
    Some(Caller { user: Summary::read(file).ok()?.name, certificate: Some(file.clone()) })
}

/// Prints a line to standard error. A closed standard error is ignored.
pub(super) fn note(text: &str) {
    let _ = writeln!(stderr(), "quorate: {text}");
}

//! The flags and variables that lead to an agent, and blocking calls of it.

use std::path::PathBuf;

use quorate_consul_client::{Client, ClientTlsOptions, Error, Options, Request, Response};
use quorate_process::go_flags::parse_bool;
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;

use super::line::variable;
use super::{Context as _, Failure, Flag, Line, input};

const ADDRESS_DEFAULT: &str = "127.0.0.1:8500";

/// The flags of every command that calls an agent.
pub const HTTP: &[Flag] = &[
    Flag::value("http-addr", "ADDRESS", "the agent: HOST:PORT, a URL, or unix://PATH")
        .default(ADDRESS_DEFAULT)
        .variable("CONSUL_HTTP_ADDR"),
    Flag::value("token", "TOKEN", "ACL token").variable("CONSUL_HTTP_TOKEN"),
    Flag::value("token-file", "FILE", "file with the ACL token").variable("CONSUL_HTTP_TOKEN_FILE"),
    Flag::value("ca-file", "FILE", "CA certificates that verify the agent")
        .variable("CONSUL_CACERT"),
    Flag::value("ca-path", "DIRECTORY", "directory of such certificates").variable("CONSUL_CAPATH"),
    Flag::value("client-cert", "FILE", "certificate to present").variable("CONSUL_CLIENT_CERT"),
    Flag::value("client-key", "FILE", "key of that certificate").variable("CONSUL_CLIENT_KEY"),
    Flag::value("tls-server-name", "NAME", "name in the agent's certificate, if not its host")
        .variable("CONSUL_TLS_SERVER_NAME"),
    Flag::value("namespace", "NAME", "only `default` exists").variable("CONSUL_NAMESPACE"),
    Flag::value("partition", "NAME", "only `default` exists").variable("CONSUL_PARTITION"),
];

/// The flags of the commands that the servers answer.
pub const SERVER: &[Flag] = &[
    Flag::value("datacenter", "NAME", "fail unless the agent is in this datacenter"),
    Flag::switch("stale", "let any server answer a read, even without a leader"),
];

/// A value that is not understood must not leave TLS off.
fn switch(name: &str) -> Result<Option<bool>, Failure> {
    let refuse = || Failure::new(format_args!("{name} must be true or false"));
    variable(name).map(|value| parse_bool(&value).ok_or_else(refuse)).transpose()
}

impl Line {
    /// Reads the flags of [`HTTP`], and the variables without a flag.
    pub fn options(&self) -> Result<Options, Failure> {
        let token = self.token()?;
        if token.contains(['\r', '\n']) {
            return Err(Failure::new("the token contains a line break: pass only its SecretID"));
        }
        Ok(Options { token, ..self.options_without_token()? })
    }

    fn options_without_token(&self) -> Result<Options, Failure> {
        for flag in ["namespace", "partition"] {
            if self.is_given(flag) && self.value(flag).is_some() {
                self.choice(flag, &["default"])?;
            } else if self.value(flag).is_some_and(|name| name != "default") {
                let name = flag.to_ascii_uppercase();
                let problem = format!("only the {flag} `default` exists: unset CONSUL_{name}");
                return Err(Failure::new(problem));
            }
        }
        let path = |flag| self.value(flag).map(PathBuf::from);
        if path("client-cert").is_some() != path("client-key").is_some() {
            return Err(Failure::new("Set both -client-cert and -client-key, or neither"));
        }
        let mut address = self.value("http-addr").unwrap_or(ADDRESS_DEFAULT).to_owned();
        if switch("CONSUL_HTTP_SSL")? == Some(true) {
            // As in Consul, `http://` does not turn TLS off again.
            let bare = address.strip_prefix("http://").unwrap_or(&address);
            if !bare.contains("://") {
                address = format!("https://{bare}");
            }
        }
        Ok(Options {
            address,
            token: String::new(),
            basic_auth: variable("CONSUL_HTTP_AUTH").unwrap_or_default(),
            tls: ClientTlsOptions {
                trusted_ca_file: path("ca-file").or_else(|| path("ca-path")),
                certificate: path("client-cert").zip(path("client-key")),
                takes_any: switch("CONSUL_HTTP_SSL_VERIFY")? == Some(false),
            },
            server_name: self.text("tls-server-name").to_owned(),
        })
    }

    /// `-token` comes first, then a file, and then `CONSUL_HTTP_TOKEN`. An empty file counts too,
    /// since the variable may have a token with more rights.
    fn token(&self) -> Result<String, Failure> {
        if let Some(file) = self.value("token-file").filter(|_| !self.is_given("token")) {
            let content =
                std::fs::read(file).context(format_args!("cannot read the token file {file}"))?;
            return Ok(input::text(&content, file)?.trim().to_owned());
        }
        Ok(self.text("token").to_owned())
    }

    /// The agent that the flags name. Does not connect yet.
    pub fn agent(&self) -> Result<Agent, Failure> {
        self.agent_with(&self.options()?)
    }

    /// As [`Line::agent`], but ignores the flags and variables for a token.
    pub fn agent_without_token(&self) -> Result<Agent, Failure> {
        self.agent_with(&self.options_without_token()?)
    }

    fn agent_with(&self, options: &Options) -> Result<Agent, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Agent {
            client: Client::new(options).context("Error connecting to Consul agent")?,
            datacenter: self.value("datacenter").map(str::to_owned),
            allows_stale: self.is_on("stale"),
            runtime: runtime.context("cannot start the runtime")?,
        })
    }
}

/// Calls an agent, and waits for each answer.
pub struct Agent {
    client: Client,
    datacenter: Option<String>,
    allows_stale: bool,
    runtime: Runtime,
}

impl Agent {
    /// Adds the parameters for the flags of [`SERVER`], as the calls below do.
    pub fn scoped(&self, request: Request) -> Request {
        let request = request.query_if_set("dc", self.datacenter.as_ref());
        if self.allows_stale { request.switch("stale") } else { request }
    }

    /// Sends a request. A status other than 2xx is an error.
    pub fn send(&self, request: Request) -> Result<Response, Error> {
        self.block_on(self.client.send(&self.scoped(request)))
    }

    /// Sends a request, and decodes the answer.
    pub fn json<T: DeserializeOwned>(&self, request: Request) -> Result<T, Error> {
        self.send(request)?.json()
    }

    /// As [`Agent::json`], but 404 is `None`.
    pub fn optional<T: DeserializeOwned>(&self, request: Request) -> Result<Option<T>, Error> {
        match self.json(request) {
            Err(Error::Refused { status: 404, .. }) => Ok(None),
            result => result.map(Some),
        }
    }

    /// The client, for calls inside [`Agent::block_on`].
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a future. It must not use the blocking calls of this type.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }
}

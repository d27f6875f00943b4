//! `consul login` and `consul logout`.

use std::path::Path;
use std::{fs, io};

use quorate_consul_client::Request;
use serde::Deserialize;
use serde_json::json;

use crate::frame::{
    Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, input, output,
};

const LOGIN: &[Flag] = &[
    Flag::value("method", "NAME", "the auth method"),
    Flag::value("type", "TYPE", "the type of the method; not needed"),
    Flag::value("bearer-token-file", "FILE", "has the JWT; - is standard input"),
    Flag::value("token-sink-file", "FILE", "receives the secret of the new token"),
    Flag::value("meta", "KEY=VALUE", "a note for the token's description; can repeat"),
];

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "login",
        summary: "Exchange a JWT for a token",
        operands: "",
        details: "  consul login -method nomad -bearer-token-file jwt -token-sink-file token",
        flags: &[LOGIN, HTTP, SERVER],
        run: login,
    },
    Command {
        name: "logout",
        summary: "Delete the token of a login",
        operands: "",
        details: "  consul logout -token-file token",
        flags: &[HTTP, SERVER],
        run: logout,
    },
];

#[derive(Deserialize)]
struct Issued {
    #[serde(rename = "SecretID")]
    secret: String,
}

fn login(line: &Line) -> Outcome {
    let (method, sink) = (line.required("method")?, line.required("token-sink-file")?);
    if line.text("type") == "oidc" {
        return Err(Failure::new("Logins with OIDC are not supported: use a method of type jwt"));
    }
    let source = line.required("bearer-token-file")?;
    let bearer = input::file_text(source)?;
    if bearer.trim().is_empty() {
        return Err(Failure::new(format!("No bearer token found in {source}")));
    }
    let body =
        json!({ "AuthMethod": method, "BearerToken": bearer.trim(), "Meta": line.pairs("meta")? });
    // CONSUL_HTTP_TOKEN_FILE often names the sink, which is still missing or has an expired token.
    let agent = line.agent_without_token()?;
    let Issued { secret } =
        agent.json(Request::post("acl/login").json(&body)).context("Error logging in")?;
    let saved = save(Path::new(sink), &secret);
    if saved.is_err() {
        // Otherwise each retry of a script would leave a token behind.
        let _ = agent.send(Request::post("acl/logout").token(&secret));
    }
    saved.context(format!("Error writing token to file sink {sink}"))
}

fn save(path: &Path, secret: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    output::private_file(path, secret.as_bytes())
}

fn logout(line: &Line) -> Outcome {
    line.agent()?.send(Request::post("acl/logout")).map(drop).context("Error destroying token")
}

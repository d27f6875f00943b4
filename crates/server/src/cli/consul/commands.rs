//! The commands of `consul` that service units and images call.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::PathBuf;

use base64::Engine as _;
use quorate_consul::{CommandError, LocalAgent, Settings, Source};
use quorate_member::config::parse_switch;
use serde_json::Value;

use super::arguments::{UsageError, with_all_files};
use super::{ConsulError, agent};
use crate::cli::say;

/// Each flag with a value, and the variable that stands in for it.
const VALUES: [(&str, &str); 10] = [
    ("http-addr", "CONSUL_HTTP_ADDR"),
    ("token", "CONSUL_HTTP_TOKEN"),
    ("token-file", "CONSUL_HTTP_TOKEN_FILE"),
    ("ca-file", "CONSUL_CACERT"),
    ("ca-path", "CONSUL_CAPATH"),
    ("client-cert", "CONSUL_CLIENT_CERT"),
    ("client-key", "CONSUL_CLIENT_KEY"),
    ("tls-server-name", "CONSUL_TLS_SERVER_NAME"),
    ("config-format", ""),
    ("status", ""),
];
const SWITCHES: [&str; 4] = ["detailed", "prune", "quiet", "wan"];

/// The flags and operands of a command.
#[derive(Default)]
struct Line {
    flags: BTreeMap<&'static str, String>,
    operands: Vec<String>,
}

impl Line {
    fn parse(words: &[String]) -> Result<Self, UsageError> {
        let (mut line, mut words) = (Self::default(), words.iter());
        while let Some(word) = words.next() {
            let (name, given) =
                word.split_once('=').map_or((&**word, None), |(name, value)| (name, Some(value)));
            let is_named = |flag: &&str| *flag == name.trim_start_matches('-');
            let mut next = |flag| {
                given.or_else(|| words.next().map(String::as_str)).ok_or(UsageError::NoValue(flag))
            };
            if !word.starts_with('-') {
                line.operands.push(word.clone());
            } else if let Some(flag) = ["config-file", "config-dir"].into_iter().find(is_named) {
                line.operands.push(next(flag)?.to_owned());
            } else if let Some(flag) = SWITCHES.into_iter().find(is_named) {
                line.flags.extend(
                    (given.is_none_or(|it| parse_switch(it) == Some(true)))
                        .then(|| (flag, "true".to_owned())),
                );
            } else {
                let flag = VALUES
                    .into_iter()
                    .map(|(flag, _)| flag)
                    .find(is_named)
                    .ok_or_else(|| UsageError::Unknown(name.to_owned()))?;
                line.flags.insert(flag, next(flag)?.to_owned());
            }
        }
        Ok(line)
    }

    fn value(&self, flag: &str) -> Option<String> {
        let variable = VALUES.iter().find(|(name, variable)| *name == flag && !variable.is_empty());
        self.flags
            .get(flag)
            .cloned()
            .or_else(|| std::env::var(variable?.1).ok())
            .filter(|it| !it.is_empty())
    }

    fn agent(&self) -> Result<LocalAgent, CommandError> {
        let switch = |name| std::env::var(name).ok().and_then(|it| parse_switch(&it));
        let path = |flag| self.value(flag).map(PathBuf::from);
        let mut agent = LocalAgent::default();
        agent.address = self.value("http-addr").unwrap_or_else(|| "127.0.0.1:8500".to_owned());
        if !agent.address.contains("://") {
            agent.address.insert_str(
                0,
                if switch("CONSUL_HTTP_SSL") == Some(true) { "https://" } else { "http://" },
            );
        }
        agent.token = match path("token-file").filter(|_| !self.flags.contains_key("token")) {
            Some(file) => String::from_utf8_lossy(&read(file)?).trim().to_owned(),
            None => self.value("token").unwrap_or_default(),
        };
        agent.tls.trusted_ca_file = path("ca-file").or_else(|| path("ca-path"));
        agent.tls.certificate = path("client-cert").zip(path("client-key"));
        agent.tls.takes_any = switch("CONSUL_HTTP_SSL_VERIFY") == Some(false);
        agent.server_name = self.value("tls-server-name").unwrap_or_default();
        Ok(agent)
    }
}

fn read(file: PathBuf) -> Result<Vec<u8>, CommandError> {
    std::fs::read(&file).map_err(|error| CommandError::File(file, error))
}

pub(super) fn run(command: &str, words: &[String]) -> Result<(), ConsulError> {
    let is_restore = command == "snapshot" && words.first().is_some_and(|word| word == "restore");
    if !is_restore
        && !["validate", "keygen", "members", "reload", "leave", "join", "force-leave"]
            .contains(&command)
    {
        return Err(UsageError::Command(command.to_owned()).into());
    }
    let line = Line::parse(&words[usize::from(is_restore)..])?;
    match (command, &line.operands[..]) {
        ("validate", [_, ..]) => validate(line),
        ("keygen", []) => {
            let mut key = [0; 32];
            std::fs::File::open("/dev/urandom")?.read_exact(&mut key)?;
            say(format_args!("{}\n", base64::engine::general_purpose::STANDARD.encode(key)));
            Ok(())
        }
        _ => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(call(command, &line)),
    }
}

fn validate(Line { flags, operands }: Line) -> Result<(), ConsulError> {
    let mut sources = Vec::from_iter(operands.into_iter().map(|path| Source::Path(path.into())));
    if flags.contains_key("config-format") {
        sources = sources.into_iter().flat_map(with_all_files).collect();
    }
    let mut settings = Settings::load(&sources)?;
    // The file may be checked on another machine than the one that it is for.
    if settings.bind_addr.is_empty() {
        "127.0.0.1".clone_into(&mut settings.bind_addr);
    }
    agent::check(&settings)?;
    if !flags.contains_key("quiet") {
        settings.warnings().for_each(|warning| say(format_args!("{warning}\n")));
        say("Configuration is valid!\n");
    }
    Ok(())
}

async fn call(command: &str, line: &Line) -> Result<(), ConsulError> {
    let (agent, wan) = (line.agent()?, if line.flags.contains_key("wan") { "?wan=1" } else { "" });
    let put = |path, name| agent.put(path, name, Vec::new());
    say(match (command, &line.operands[..]) {
        ("members", []) => members(&agent.get(&format!("agent/members{wan}")).await?, line),
        ("reload", []) => put("agent/reload", "").await? + "Configuration reload triggered\n",
        ("leave", []) => put("agent/leave", "").await? + "Graceful leave complete\n",
        ("force-leave", [node]) => put("agent/force-leave/", node).await?,
        ("join", addresses @ [_, ..]) if wan.is_empty() => {
            let mut results = Vec::new();
            for address in addresses {
                results.push(put("agent/join/", address).await);
            }
            match results.iter().flatten().count() {
                0 => results.swap_remove(0)?,
                count => format!("Successfully joined cluster by contacting {count} nodes.\n"),
            }
        }
        ("snapshot", [file]) => {
            agent.put("snapshot", "", read(file.into())?).await? + "Restored snapshot\n"
        }
        ("validate", _) => return Err(UsageError::Operands("a file or directory").into()),
        ("join", _) => return Err(UsageError::Operands("an address in this datacenter").into()),
        ("force-leave" | "snapshot", _) => {
            return Err(UsageError::Operands("exactly one name").into());
        }
        _ => return Err(UsageError::Operands("only flags").into()),
    });
    Ok(())
}

/// Consul's table: servers first, and then by name.
fn members(answer: &str, line: &Line) -> String {
    let mut all: Vec<Value> = serde_json::from_str(answer).unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().escape_debug().to_string();
    all.sort_by_key(|member| (member["Tags"]["role"] != "consul", text(&member["Name"])));
    let is_detailed = line.flags.contains_key("detailed");
    let heads = if is_detailed {
        "Node Address Status Tags"
    } else {
        "Node Address Status Type Build Protocol DC Partition Segment"
    };
    let mut rows = vec![Vec::from_iter(heads.split(' ').map(str::to_owned))];
    for member in &all {
        let (tags, host, is_server) =
            (&member["Tags"], text(&member["Addr"]), member["Tags"]["role"] == "consul");
        let status = if member["Status"] == 1 { "alive" } else { "failed" };
        if line
            .flags
            .get("status")
            .is_some_and(|wanted| !wanted.split('|').any(|it| it == ".*" || status.contains(it)))
        {
            continue;
        }
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let mut row =
            vec![text(&member["Name"]), format!("{host}:{}", member["Port"]), status.to_owned()];
        if is_detailed {
            let pairs = tags
                .as_object()
                .into_iter()
                .flatten()
                .map(|(key, value)| format!("{key}={}", text(value)));
            row.push(Vec::from_iter(pairs).join(","));
        } else {
            let (kind, segment) =
                if is_server { ("server", "<all>") } else { ("client", "<default>") };
            row.extend(
                [
                    kind,
                    text(&tags["build"]).trim_end_matches(':'),
                    "2",
                    &text(&tags["dc"]),
                    "default",
                    segment,
                ]
                .map(str::to_owned),
            );
        }
        rows.push(row);
    }
    let widths = Vec::from_iter(
        (0..rows[0].len())
            .map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)),
    );
    let padded = |row: &Vec<String>| {
        String::from_iter(row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  ")))
    };
    rows.iter().map(|row| format!("{}\n", padded(row).trim_end())).collect()
}

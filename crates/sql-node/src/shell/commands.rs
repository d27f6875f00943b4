//! Backslash commands.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_sql_client::messages::response::TransactionStatus;
use quorate_sql_client::{ClientError, Target};
use quorate_sql_types::text::parse_bool;

use super::copy::Channel;
use super::script::{Item, Script, unquoted};
use super::session::Session;
use super::statement_help::statement_help;
use super::{Result, Shell, ShellError, unless_interrupted};
use crate::cluster::variable;
use crate::exit::complain;
use crate::table::{Expansion, Format};

pub(super) const HELP: &str = include_str!("help.txt");
const CONNECT: &str = "\\c [DATABASE [USER [HOST [PORT]]] | URL]";

pub(super) fn is_quit(command: &str) -> bool {
    ["\\q", "\\quit"].contains(&command.trim_end_matches(';'))
}

/// Returns an argument with its quotes, and the text after it.
pub(super) fn first_argument(text: &str) -> Option<(&str, &str)> {
    let text = Some(text.trim_start()).filter(|text| !text.is_empty())?;
    let end = unquoted(text).find(|(_, c)| c.is_ascii_whitespace());
    Some(text.split_at(end.map_or(text.len(), |(offset, _)| offset)))
}

/// Removes these quotes. Within them, a doubled one stands for itself.
fn unquote(argument: &str, quotes: &[char]) -> Result<String> {
    let (mut text, mut open, mut characters) = (String::new(), None, argument.chars().peekable());
    while let Some(c) = characters.next() {
        match open {
            None if quotes.contains(&c) => open = Some(c),
            Some(quote) if c == quote && characters.next_if_eq(&c).is_none() => open = None,
            _ => text.push(c),
        }
    }
    open.map_or(Ok(text), |_| Err(ShellError::Impossible("a closing quote is missing")))
}

fn value_of(argument: &str) -> Result<String> {
    unquote(argument, &['\'', '"'])
}

/// As in SQL, a name without quotes is in lower case.
fn role_of(argument: &str) -> Result<String> {
    if argument.starts_with(['"', '\'']) {
        value_of(argument)
    } else {
        Ok(argument.to_ascii_lowercase())
    }
}

pub(super) fn path_of(argument: &str) -> Result<PathBuf> {
    let path = value_of(argument)?;
    let in_home =
        path.strip_prefix("~/").zip(std::env::home_dir()).map(|(rest, home)| home.join(rest));
    Ok(in_home.unwrap_or(path.into()))
}

/// Without a value, the setting flips.
fn switched(current: bool, value: Option<&str>) -> Result<bool> {
    value.map_or(Some(!current), parse_bool).ok_or(ShellError::Impossible("expected on or off"))
}

/// Reads the first pair of `dbname='a b' user=c`, which pg_dump writes for unusual names.
fn first_setting(text: &str) -> Option<(&str, String, &str)> {
    let (name, rest) = text.split_once('=')?;
    let quoted = rest.trim_start().strip_prefix('\'');
    let (mut value, mut characters) = (String::new(), quoted.unwrap_or(rest.trim_start()).chars());
    loop {
        match (characters.next(), quoted) {
            (Some('\\'), _) => value.push(characters.next()?),
            (Some('\''), Some(_)) | (Some(' ') | None, None) => {
                return Some((name.trim(), value, characters.as_str().trim_start()));
            }
            (c, _) => value.push(c?),
        }
    }
}

/// Where `\c` leads.
fn next_target(current: &Target, arguments: &[&str]) -> Result<Target> {
    let arguments = arguments.strip_prefix(&["-reuse-previous=on"]).unwrap_or(arguments);
    let values = arguments.iter().map(|word| value_of(word)).collect::<Result<Vec<_>>>()?;
    let mut settings = vec![("dbname", current.database().to_owned())];
    match &values[..] {
        [url] if url.starts_with("postgres://") || url.starts_with("postgresql://") => {
            return Ok(Target::parse(url, variable).map_err(ClientError::from)?);
        }
        [pairs] if pairs.contains('=') => {
            let mut pairs = pairs.as_str();
            while !pairs.is_empty() {
                let (name, value, rest) = first_setting(pairs).ok_or(ShellError::Usage(CONNECT))?;
                settings.push((name, value));
                pairs = rest;
            }
        }
        [_, _, _, _, _, ..] => return Err(ShellError::Usage(CONNECT)),
        values => {
            let named = ["dbname", "user", "host", "port"].into_iter().zip(values.iter().cloned());
            settings.extend(named.filter(|(_, value)| value != "-"));
        }
    }
    let (mut target, address) = (current.clone(), current.addresses().swap_remove(0));
    let [host, port] = ["host", "port"].map(|name| {
        settings.extract_if(.., |setting| setting.0 == name).last().map(|setting| setting.1)
    });
    let moves = host.is_some() || port.is_some();
    if moves {
        let (old_host, old_port) = address.rsplit_once(':').unwrap_or_default();
        let host = host.as_deref().unwrap_or(old_host.trim_matches(['[', ']']));
        target.set_hosts(host, port.as_deref().unwrap_or(old_port)).map_err(ClientError::from)?;
    }
    // A password belongs to one user on one server.
    if moves || settings.iter().any(|(name, value)| *name == "user" && value != current.user()) {
        target.password = variable("PGPASSWORD");
    }
    for (name, value) in settings {
        target.set(name, value).map_err(ClientError::from)?;
    }
    Ok(target)
}

impl Shell {
    pub(super) async fn obey(&mut self, command: &str, script: &mut Script) -> Result {
        let line = &command[1..];
        let line = if line.starts_with("echo") { line } else { line.trim_end_matches(';') };
        let (name, rest) = line.split_at(line.find(char::is_whitespace).unwrap_or(line.len()));
        let arguments =
            std::iter::successors(first_argument(rest), |split| first_argument(split.1));
        let arguments = Vec::from_iter(arguments.map(|(argument, _)| argument));
        let restriction = &mut self.settings.restriction;
        match (name, &arguments[..]) {
            ("unrestrict", &[key]) if restriction.as_deref() == Some(key) => *restriction = None,
            ("unrestrict", _) => {
                return Err(ShellError::Impossible("\\unrestrict needs the key of \\restrict"));
            }
            // The server that a dump comes from must not be able to smuggle commands into it.
            _ if restriction.is_some() => {
                return Err(ShellError::Impossible(
                    "backslash commands are restricted until \\unrestrict",
                ));
            }
            ("restrict", &[key]) => *restriction = Some(key.into()),
            ("?", _) | ("help", []) => self.page(HELP)?,
            ("h" | "help", words) => self.page(&statement_help(words))?,
            ("password", [] | [_]) => {
                let role = arguments.first().map(|name| role_of(name)).transpose()?;
                self.change_password(role).await?;
            }
            ("q" | "quit", []) => {}
            ("c" | "connect", _) => self.connect(&arguments).await?,
            ("conninfo", []) => self.remark(&self.session.to_string())?,
            ("copy" | "COPY", _) => self.copy(rest).await?,
            ("i" | "include", [file]) => self.run_file(&path_of(file)?).await?,
            ("ir" | "include_relative", [file]) => {
                self.run_file(&self.input.beside(&path_of(file)?)).await?;
            }
            ("echo" | "warn", words) => {
                let words = words.iter().map(|word| unquote(word, &['\'']));
                let text = words.collect::<Result<Vec<_>>>()?.join(" ");
                if name == "warn" {
                    complain(text);
                } else {
                    writeln!(self.output, "{text}")?;
                }
            }
            // pg_dump writes the latter before `\connect`, so that psql leaves the name alone.
            ("encoding", ["UTF8" | "utf8" | "SQL_ASCII"]) => {}
            ("x" | "t" | "a" | "timing", value @ ([] | [_])) => self.set(name, value)?,
            ("pset", [setting, value @ ..]) if value.len() < 2 => self.set(setting, value)?,
            ("set", [setting @ "ON_ERROR_STOP", value @ ..]) if value.len() < 2 => {
                self.set(setting, value)?;
            }
            ("set" | "unset" | "gset", _) => {
                return Err(ShellError::Impossible("the only variable is ON_ERROR_STOP: use psql"));
            }
            ("r" | "reset", []) => drop(script.take()),
            ("p" | "print", []) if script.is_blank() => writeln!(self.output, "{}", self.previous)?,
            ("p" | "print", []) => writeln!(self.output, "{}", script.pending().trim_end())?,
            ("g", []) => self.go(script, self.settings.style.expansion).await?,
            ("gx", []) => self.go(script, Expansion::Always).await?,
            ("watch", [] | [_]) => self.watch(script, arguments.first().unwrap_or(&"2")).await?,
            ("e" | "edit", []) if self.input.is_typed() => self.edit(script)?,
            ("sf" | "sv", [_, ..]) => self.show_definition(name, rest.trim()).await?,
            _ => match self.describe(name, &arguments).await {
                Err(ShellError::Unknown(name)) => return Err(misuse(name)),
                described => described?,
            },
        }
        Ok(self.output.end_page()?)
    }

    pub(super) fn page(&mut self, text: &str) -> Result {
        self.output.begin_page();
        Ok(self.output.write_all(text.as_bytes())?)
    }

    fn set(&mut self, name: &str, value: &[&str]) -> Result {
        let value = value.first().map(|word| value_of(word)).transpose()?;
        let (settings, value) = (&mut self.settings, value.as_deref());
        let style = &mut settings.style;
        let word = |is_on| if is_on { "on" } else { "off" };
        match (name, value) {
            ("x" | "expanded", Some("auto")) => style.expansion = Expansion::IfWide,
            ("x" | "expanded", _) => {
                let is_on = switched(style.expansion != Expansion::Never, value)?;
                style.expansion = if is_on { Expansion::Always } else { Expansion::Never };
                self.confirm(&format!("Expanded display is {}.", word(is_on)))?;
            }
            ("timing", _) => {
                settings.is_timing = switched(settings.is_timing, value)?;
                self.confirm(&format!("Timing is {}.", word(self.settings.is_timing)))?;
            }
            ("t" | "tuples_only", _) => style.has_header = !switched(!style.has_header, value)?,
            ("footer", _) => style.has_footer = switched(style.has_footer, value)?,
            ("pager", _) => self.output.uses_pager = switched(self.output.uses_pager, value)?,
            ("null", _) => style.null = value.map(Into::into),
            ("a", None) if style.format == Format::Aligned => style.format = Format::Unaligned,
            ("a", None) | ("format", Some("aligned")) => style.format = Format::Aligned,
            ("format", Some("unaligned")) => style.format = Format::Unaligned,
            ("format", Some("csv")) => style.format = Format::Csv,
            ("format", Some("json")) => style.format = Format::Json,
            ("ON_ERROR_STOP", _) => settings.stops_on_error = switched(false, value)?,
            _ => return Err(ShellError::Impossible("unknown setting or value. \\? lists them")),
        }
        Ok(())
    }

    /// After a failure, the old session goes on.
    async fn connect(&mut self, arguments: &[&str]) -> Result {
        if self.session.status != TransactionStatus::Idle {
            return Err(ShellError::Impossible(
                "\\c would lose the open transaction: end it first",
            ));
        }
        let target = next_target(&self.session.target, arguments)?;
        self.input.release_terminal();
        let opened = unless_interrupted(&mut self.interrupts, Session::open(target)).await?;
        self.session = opened.inspect_err(|_| complain("The previous connection stays open."))?;
        self.confirm(&self.session.to_string())
    }

    /// The unfinished statement, or else the last one.
    fn current(&mut self, script: &mut Script) -> String {
        let Some(Item::Statement(text, _)) = script.take() else { return self.previous.clone() };
        self.input.remember(&text);
        text
    }

    async fn go(&mut self, script: &mut Script, expansion: Expansion) -> Result {
        let text = self.current(script);
        let usual = std::mem::replace(&mut self.settings.style.expansion, expansion);
        let result = self.execute(&text, Channel::Script).await;
        self.settings.style.expansion = usual;
        result
    }

    async fn watch(&mut self, script: &mut Script, seconds: &str) -> Result {
        let text = self.current(script);
        let pause =
            seconds.parse().ok().and_then(|number| Duration::try_from_secs_f64(number).ok());
        let pause = pause
            .filter(|_| !text.is_empty())
            .ok_or(ShellError::Usage("STATEMENT \\watch [SECONDS]"))?;
        self.output.screen = None;
        loop {
            self.execute(&text, Channel::Script).await?;
            unless_interrupted(&mut self.interrupts, tokio::time::sleep(pause)).await?;
        }
    }

    /// Leaving the editor without a change runs nothing.
    fn edit(&mut self, script: &mut Script) -> Result {
        let text = self.current(script) + "\n";
        let editor = ["PSQL_EDITOR", "EDITOR", "VISUAL"]
            .into_iter()
            .find_map(variable)
            .unwrap_or("vi".into());
        self.input.release_terminal();
        let edited = tempfile::NamedTempFile::with_suffix(".sql").and_then(|file| {
            fs::write(&file, &text)?;
            let line = format!("{editor} \"$0\"");
            let status = Command::new("sh").args(["-c", &line]).arg(file.path()).status()?;
            if status.success() { fs::read_to_string(&file) } else { Ok(text.clone()) }
        });
        match edited.map_err(ShellError::of_file(editor.as_ref()))? {
            edited if edited == text => complain("Nothing was changed or run."),
            edited => self.input.paste(&edited),
        }
        Ok(())
    }
}

/// Shows the command's line of the help, if it has one.
fn misuse(name: String) -> ShellError {
    let names =
        |line: &&str| line.split([' ', ',']).any(|word| word.strip_prefix('\\') == Some(&name));
    let line = HELP.lines().find(names);
    line.map_or(ShellError::Unknown(name), |line| ShellError::Usage(line.trim()))
}

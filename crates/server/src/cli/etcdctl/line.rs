//! Reads a command line as the Go libraries cobra and pflag do, and spells it in the one way that clap
//! reads alike.
//!
//! In Go, flags can stand anywhere before `--`, and a repeated one has its last value. A switch may
//! have a value, as in `--prefix=true`, and a value may begin with a dash. The beginning of a
//! command's name is enough.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use clap::{Arg, Command, Parser};
use quorate_process::go_flags::parse_bool;

use super::Failure;

/// Flags for which an empty value means that they are not set.
const EMPTY_IF_UNSET: [&str; 16] = [
    "auth-jwt-token",
    "data-dir",
    "dest-cacert",
    "dest-cert",
    "dest-key",
    "dest-password",
    "dest-prefix",
    "dest-user",
    "discovery-srv",
    "discovery-srv-name",
    "new-user-password",
    "order",
    "password",
    "sort-by",
    "user",
    "wal-dir",
];

/// A command line in its parts.
#[derive(Debug)]
pub(super) struct Line {
    tool: Command,
    /// The names of the command, such as `member` and `list`.
    path: Vec<String>,
    /// By their long names.
    flags: BTreeMap<String, Flag>,
    operands: Vec<OsString>,
    /// The number of operands before `--`, if that was given.
    before_dashes: Option<usize>,
    /// The command that a watch runs.
    exec: Vec<OsString>,
    wants_help: bool,
}

#[derive(Debug)]
struct Flag {
    /// Whether it belongs to the tool, and not to a command.
    is_global: bool,
    value: Value,
}

#[derive(Debug)]
enum Value {
    On,
    Unset,
    Text(OsString),
}

type Words = std::vec::IntoIter<OsString>;

impl Line {
    /// Reads the words after the name of the program.
    pub(super) fn read<Tool: Parser>(words: Vec<OsString>) -> Result<Self, Failure> {
        let mut line = Self {
            tool: Tool::command(),
            path: Vec::new(),
            flags: BTreeMap::new(),
            operands: Vec::new(),
            before_dashes: None,
            exec: Vec::new(),
            wants_help: false,
        };
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            match word.as_bytes() {
                b"--" => {
                    line.before_dashes = Some(line.operands.len());
                    line.operands.extend(words.by_ref());
                }
                b"-h" | b"--help" => line.wants_help = true,
                b"help" | b"options" if line.path.is_empty() => line.wants_help = true,
                [b'-', b'-', flag @ ..] => line.read_long(flag, &mut words)?,
                [b'-', letters @ ..] if !letters.is_empty() => {
                    line.read_short(letters, &mut words)?;
                }
                _ if line.command().has_subcommands() => line.descend(&word.to_string_lossy())?,
                _ => line.operands.push(word),
            }
        }
        Ok(line)
    }

    /// The names of the command, separated by spaces.
    pub(super) fn path(&self) -> String {
        self.path.join(" ")
    }

    /// Whether a flag is on, or has a value.
    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.get(flag).is_some_and(|flag| !matches!(flag.value, Value::Unset))
    }

    pub(super) fn unset(&mut self, flag: &str) {
        self.flags.remove(flag);
    }

    /// As in etcdctl, a flag and its variable exclude each other.
    pub(super) fn set_from_variable(
        &mut self,
        flag: &str,
        variable: &str,
        value: OsString,
    ) -> Result<(), Failure> {
        let Some(argument) = self.find(&|it| has_long(it, flag)) else { return Ok(()) };
        if self.flags.contains_key(argument.get_long().unwrap_or(flag)) {
            return Err(Failure::general(format!(
                "both the environment variable {variable} and its flag are set: remove one of them"
            )));
        }
        self.set(&argument, Some(value), &mut Words::default())
    }

    /// The operands after `--` are a command. Variables may set the key and the end of the range.
    pub(super) fn prepare_watch(&mut self, range: [Option<OsString>; 2]) -> Result<(), Failure> {
        if self.has("interactive") {
            return Err(Failure::unsupported("watch --interactive", "run one watch for each key"));
        }
        self.exec = self.operands.split_off(self.before_dashes.unwrap_or(self.operands.len()));
        let problem = match &range {
            _ if self.before_dashes.is_some() && self.exec.is_empty() => "no command follows --",
            [None, Some(_)] => "ETCDCTL_WATCH_RANGE_END requires ETCDCTL_WATCH_KEY",
            [Some(_), _] if !self.operands.is_empty() => "ETCDCTL_WATCH_KEY conflicts with the key",
            _ => {
                self.operands.extend(range.into_iter().flatten());
                return Ok(());
            }
        };
        Err(Failure::bad_arguments(problem))
    }

    pub(super) fn parse<Tool: Parser>(&self) -> Result<Tool, Failure> {
        let flags = |is_global| {
            let flags = self.flags.iter().filter(move |(_, flag)| flag.is_global == is_global);
            flags.filter_map(|(name, flag)| match &flag.value {
                Value::On => Some(format!("--{name}").into()),
                Value::Unset => None,
                Value::Text(value) => Some(with_value(name, value)),
            })
        };
        let mut words = vec![OsString::from(self.tool.get_name())];
        words.extend(flags(true).chain(self.path.iter().map(OsString::from)));
        if self.wants_help || (self.command().has_subcommands() && self.operands.is_empty()) {
            words.push("--help".into());
        }
        words.extend(flags(false).chain(self.exec.iter().map(|word| with_value("exec", word))));
        words.push("--".into());
        words.extend(self.operands.iter().cloned());
        let classes = super::classes::help(self.tool.get_name());
        let tool = without_own_help(self.tool.clone()).after_help(classes);
        let matches = tool.try_get_matches_from(words);
        matches
            .and_then(|matches| Tool::from_arg_matches(&matches))
            .map_err(|error| Failure::of_usage(&self.path(), &error))
    }

    /// The command that the line has named so far.
    fn command(&self) -> &Command {
        self.path
            .iter()
            .fold(&self.tool, |above, name| above.find_subcommand(name).unwrap_or(above))
    }

    fn descend(&mut self, word: &str) -> Result<(), Failure> {
        let above = self.command();
        let begun = || above.get_subcommands().filter(|it| it.get_name().starts_with(word));
        let only = begun().next().filter(|_| begun().count() == 1);
        let Some(command) = above.find_subcommand(word).or(only) else {
            let above = format!("{} {}", self.tool.get_name(), self.path());
            return Err(Failure::unknown_command(above.trim_end(), word));
        };
        self.path.push(command.get_name().to_owned());
        Ok(())
    }

    fn read_long(&mut self, flag: &[u8], words: &mut Words) -> Result<(), Failure> {
        let mut parts = flag.splitn(2, |&byte| byte == b'=');
        let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
        let unknown = || Failure::general(format!("unknown flag: --{name}"));
        let argument = self.find(&|it| has_long(it, &name)).ok_or_else(unknown)?;
        self.set(&argument, parts.next().map(|value| OsStr::from_bytes(value).into()), words)
    }

    /// Reads `-l`, `-w json`, `-wjson` or `-w=json`.
    fn read_short(&mut self, mut letters: &[u8], words: &mut Words) -> Result<(), Failure> {
        while let [letter, rest @ ..] = letters {
            let letter = char::from(*letter);
            let is_it = |it: &Arg| {
                it.get_short()
                    .into_iter()
                    .chain(it.get_all_short_aliases().unwrap_or_default())
                    .any(|short| short == letter)
            };
            let unknown = || Failure::general(format!("unknown shorthand flag: {letter:?}"));
            let argument = self.find(&is_it).ok_or_else(unknown)?;
            if !rest.is_empty() && (rest[0] == b'=' || !is_switch(&argument)) {
                let value = OsStr::from_bytes(rest.strip_prefix(b"=").unwrap_or(rest));
                return self.set(&argument, Some(value.into()), words);
            }
            self.set(&argument, None, words)?;
            letters = rest;
        }
        Ok(())
    }

    /// A flag of the tool, of the command so far, or of a subcommand that may still follow.
    fn find(&self, is_it: &dyn Fn(&Arg) -> bool) -> Option<Arg> {
        fn below<'a>(command: &'a Command, is_it: &dyn Fn(&Arg) -> bool) -> Option<&'a Arg> {
            let own = command.get_arguments().find(|it| is_it(it));
            own.or_else(|| command.get_subcommands().find_map(|it| below(it, is_it)))
        }
        let global = self.tool.get_arguments().find(|it| is_it(it));
        global.or_else(|| below(self.command(), is_it)).cloned()
    }

    fn set(
        &mut self,
        flag: &Arg,
        given: Option<OsString>,
        words: &mut Words,
    ) -> Result<(), Failure> {
        let name = flag.get_long().unwrap_or_default();
        let value = if is_switch(flag) {
            let text = given.unwrap_or_else(|| "true".into());
            match text.to_str().and_then(parse_bool) {
                Some(is_on) if flag.is_require_equals_set() => {
                    Value::Text(is_on.to_string().into())
                }
                Some(true) => Value::On,
                Some(false) => Value::Unset,
                None => {
                    let expected = "expected true or false";
                    let problem = format!("invalid argument {text:?} for --{name}: {expected}");
                    return Err(Failure::general(problem));
                }
            }
        } else {
            let missing = || Failure::general(format!("flag needs an argument: --{name}"));
            let text = given.or_else(|| words.next()).ok_or_else(missing)?;
            match self.flags.get(name).map(|flag| &flag.value) {
                Some(Value::Text(earlier)) if name == "endpoints" => {
                    Value::Text([earlier.as_os_str(), &text].join(OsStr::new(",")))
                }
                _ if text.is_empty() && EMPTY_IF_UNSET.contains(&name) => Value::Unset,
                _ => Value::Text(text),
            }
        };
        let is_global = self.tool.get_arguments().any(|it| it.get_long() == Some(name));
        self.flags.insert(name.to_owned(), Flag { is_global, value });
        Ok(())
    }
}

/// The help about exit statuses, and about the output of `get`, holds only for `quorate`.
fn without_own_help(command: Command) -> Command {
    let command = command.after_help(None::<&str>).mut_subcommands(without_own_help);
    if command.get_name() == "get" { command.long_about(None::<&str>) } else { command }
}

fn has_long(argument: &Arg, name: &str) -> bool {
    argument.get_long() == Some(name)
        || argument.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
}

/// Whether the flag never takes the next word for its value.
fn is_switch(argument: &Arg) -> bool {
    !argument.get_action().takes_values() || argument.is_require_equals_set()
}

fn with_value(flag: &str, value: &OsStr) -> OsString {
    let mut word = OsString::from(format!("--{flag}="));
    word.push(value);
    word
}

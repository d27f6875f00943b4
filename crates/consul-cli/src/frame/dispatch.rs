//! Finds the command that the words name, runs it, and reports its failure.

use quorate_process::go_flags::parse_bool;

use super::flag::{Arguments, Class, FlagError, asks_for_help};
use super::{Command, Failure, Line, Outcome, Program, help, output};

/// For an unknown command, and for a wrong line of `intention check`.
const EXIT_USAGE: u8 = 2;

/// The first words of several commands, such as `acl token`.
pub(crate) struct Group {
    pub(crate) name: &'static str,
    pub(crate) summary: &'static str,
}

/// A command or group of Consul that is refused.
pub(crate) struct Unsupported {
    pub(crate) name: &'static str,
    pub(crate) reason: &'static str,
}

/// All names that the program knows.
pub(crate) struct Menu {
    pub(crate) families: &'static [&'static [Command]],
    pub(crate) groups: &'static [Group],
    pub(crate) unsupported: &'static [Unsupported],
}

/// The words after `name`, if they begin with it.
fn after<'a>(name: &str, words: &'a [String]) -> Option<&'a [String]> {
    let (first, rest) = words.split_at_checked(name.split_whitespace().count())?;
    first.iter().eq(name.split_whitespace()).then_some(rest)
}

impl Menu {
    pub(crate) fn commands(&self) -> impl Iterator<Item = &'static Command> {
        self.families.iter().copied().flatten()
    }

    /// Returns the exit status.
    pub(crate) fn run(&self, program: &'static Program, words: &[String]) -> u8 {
        let Err(failure) = self.dispatch(program, words) else { return 0 };
        if !failure.message.is_empty() {
            output::warn(&failure);
        }
        failure.status
    }

    fn dispatch(&self, program: &'static Program, words: &[String]) -> Outcome {
        let refused = self.unsupported.iter().find(|entry| after(entry.name, words).is_some());
        if let Some(Unsupported { name, reason }) = refused {
            let message = format!("`consul {name}` is not supported: {reason}");
            return Err(Failure::new(message).with_status(EXIT_USAGE));
        }
        let commands =
            self.commands().filter_map(|command| Some((command, after(command.name, words)?)));
        if let Some((command, rest)) = commands.min_by_key(|(_, rest)| rest.len()) {
            return run(program, command, rest).map_err(|failure| with_hint(command, failure));
        }
        let groups =
            self.groups.iter().filter_map(|group| Some((group, after(group.name, words)?)));
        let (group, rest) =
            groups.min_by_key(|(_, rest)| rest.len()).unwrap_or((&help::TOP, words));
        let help = self.help_of(group);
        match rest.first() {
            Some(word) if !asks_for_help(word) => {
                // A misplaced `-token=SECRET` must not end up in a log.
                let name = word.split('=').next().unwrap_or_default();
                let message = format!("{name:?} is not a command\n\n{help}");
                Err(Failure::new(message).with_status(EXIT_USAGE))
            }
            None if !words.is_empty() => Err(Failure::new(help)),
            _ => output::line(help),
        }
    }
}

fn run(program: &'static Program, command: &Command, words: &[String]) -> Outcome {
    let flags = command.flags.concat();
    let line = match Arguments::parse(&flags, words) {
        Ok(arguments) => Line::new(program, &flags, arguments),
        Err(FlagError::Help) => return output::line(help::of_command(command)),
        Err(error) => return Err(Failure::usage(error)),
    };
    for flag in &flags {
        if let Class::Refused(feature) = flag.class
            && line.value(flag.name).is_some_and(|value| parse_bool(value) != Some(false))
        {
            let name = flag.name;
            return Err(Failure::new(format_args!("Quorate does not support {feature} (-{name})")));
        }
    }
    if command.operands.is_empty() {
        line.exactly::<0>()?;
    }
    (command.run)(&line)
}

fn with_hint(command: &Command, mut failure: Failure) -> Failure {
    if failure.is_usage {
        failure.message += &format!("\nRun 'consul {} -help' for its usage.", command.name);
        // For `intention check`, 1 means "denied".
        if command.name == "intention check" {
            failure.status = EXIT_USAGE;
        }
    }
    failure
}

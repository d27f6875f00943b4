//! The commands of `cargo xtask`, in groups. One table gives both the help and the code to run.

mod measurements;
mod repository;
mod testing;

use std::fmt;

use anyhow::Result;

/// The column at which the help explains a command.
const ABOUT_COLUMN: usize = 29;

const GROUPS: [Group; 7] = [
    repository::DAILY,
    repository::RELEASE,
    testing::SIMULATION,
    testing::STORE,
    testing::PEERS,
    testing::SQL,
    measurements::MEASUREMENTS,
];

struct Group {
    name: &'static str,
    title: &'static str,
    commands: &'static [Command],
}

pub(crate) struct Command {
    /// Its name, and then its options.
    usage: &'static str,
    about: &'static str,
    action: Action,
}

enum Action {
    /// It takes no option.
    Plain(fn() -> Result<()>),
    /// It takes one option, whose value has a default.
    Valued { flag: &'static str, default: &'static str, run: fn(&str) -> Result<()> },
    /// It reads its options itself, and returns `None` if they are invalid.
    Parsing(fn(&[&str]) -> Option<Result<()>>),
    /// The program in `tests/benchmarks` has a command of this name.
    Benchmark,
}

const fn plain(usage: &'static str, about: &'static str, run: fn() -> Result<()>) -> Command {
    Command { usage, about, action: Action::Plain(run) }
}

const fn parsing(
    usage: &'static str,
    about: &'static str,
    run: fn(&[&str]) -> Option<Result<()>>,
) -> Command {
    Command { usage, about, action: Action::Parsing(run) }
}

impl Command {
    fn name(&self) -> &'static str {
        self.usage.split_once(' ').map_or(self.usage, |(name, _)| name)
    }

    /// Returns `None` if the options are invalid.
    pub(crate) fn execute(&self, options: &[&str]) -> Option<Result<()>> {
        match self.action {
            Action::Plain(run) => options.is_empty().then(run),
            Action::Valued { flag, default, run } => match *options {
                [] => Some(run(default)),
                [name, value] if name == flag => Some(run(value)),
                _ => None,
            },
            Action::Parsing(run) => run(options),
            Action::Benchmark => Some(crate::measure::run(self.name(), options)),
        }
    }
}

/// Its entry in the help.
impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = format!("  {}", self.usage);
        if let Action::Valued { flag, default, .. } = self.action {
            left += &format!(" [{flag} {default}]");
        }
        if left.len() >= ABOUT_COLUMN {
            writeln!(formatter, "{}", std::mem::take(&mut left))?;
        }
        for line in self.about.lines() {
            writeln!(formatter, "{:ABOUT_COLUMN$}{line}", std::mem::take(&mut left))?;
        }
        Ok(())
    }
}

impl fmt::Display for Group {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}:", self.title)?;
        self.commands.iter().try_for_each(|command| command.fmt(formatter))
    }
}

pub(crate) fn find(name: &str) -> Option<&'static Command> {
    GROUPS.iter().flat_map(|group| group.commands).find(|command| command.name() == name)
}

/// The daily commands, and the names of the other groups.
pub(crate) fn overview() -> String {
    let [daily, others @ ..] = &GROUPS;
    let mut text = format!("Usage: cargo xtask COMMAND\n\n{daily}\nFurther groups:\n");
    for Group { name, title, .. } in others {
        text += &format!("{:ABOUT_COLUMN$}{title}\n", format!("  help {name}"));
    }
    text
}

fn help(options: &[&str]) -> Option<Result<()>> {
    match *options {
        [] => print!("{}", overview()),
        ["all"] => GROUPS.iter().for_each(|group| println!("{group}")),
        [name] => match GROUPS.iter().find(|group| group.name == name) {
            Some(group) => print!("{group}"),
            None => print!("{}", find(name)?),
        },
        _ => return None,
    }
    Some(Ok(()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use anyhow::bail;

    use super::*;

    #[test]
    fn no_two_commands_share_a_name() {
        let mut names = BTreeSet::new();
        for command in GROUPS.iter().flat_map(|group| group.commands) {
            assert!(names.insert(command.name()), "{}", command.name());
        }
    }

    #[test]
    fn an_option_replaces_its_default_and_others_are_refused() {
        let action =
            Action::Valued { flag: "--rounds", default: "5", run: |value| bail!("{value}") };
        let command = Command { usage: "a", about: "b\nc", action };
        let value = |options| Some(command.execute(options)?.unwrap_err().to_string());
        assert_eq!(value(&[]).unwrap(), "5");
        assert_eq!(value(&["--rounds", "7"]).unwrap(), "7");
        assert_eq!(value(&["--round", "7"]), None);
        assert_eq!(command.to_string(), format!("{:29}b\n{:29}c\n", "  a [--rounds 5]", ""));
    }
}

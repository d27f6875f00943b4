//! Writes the help, in the layout from which `cargo xtask reference` makes the manual's page.

use super::{Command, Flag, Group, HTTP, Menu, SERVER, output};

pub(super) const TOP: Group =
    Group { name: "", summary: "Run an agent with Consul's API, or one of Consul's commands" };

impl Menu {
    pub(crate) fn overview(&self) -> String {
        self.help_of(&TOP)
    }

    /// Lists the commands and groups directly below a group.
    pub(super) fn help_of(&self, group: &Group) -> String {
        let entry = |name: &str, summary: &str| {
            let (parent, word) = name.rsplit_once(' ').unwrap_or(("", name));
            (parent == group.name).then(|| output::row(&["", word, summary]))
        };
        let groups = self.groups.iter().filter_map(|inner| entry(inner.name, inner.summary));
        let commands = self.commands().filter_map(|command| entry(command.name, command.summary));
        let mut rows = Vec::from_iter(groups.chain(commands));
        rows.sort();
        let usage = usage(&[group.name, "COMMAND", "[flags]"]);
        paragraphs(&[group.summary, &usage, &section("Commands", &rows)])
    }
}

pub(super) fn of_command(command: &Command) -> String {
    let all = command.flags.concat();
    let flags = |heading, belongs: &dyn Fn(&&Flag) -> bool| {
        section(heading, &Vec::from_iter(all.iter().filter(belongs).map(describe)))
    };
    paragraphs(&[
        command.summary,
        command.details,
        &usage(&[command.name, if all.is_empty() { "" } else { "[flags]" }, command.operands]),
        &flags("Options", &|flag| !HTTP.contains(flag) && !SERVER.contains(flag)),
        &flags("Consul connection options", &|flag| HTTP.contains(flag)),
        &flags("Consul query options", &|flag| SERVER.contains(flag)),
    ])
}

fn describe(flag: &Flag) -> Vec<String> {
    let mut help = flag.help.to_owned();
    if !flag.default.is_empty() {
        help += &format!(" (default: {})", flag.default);
    }
    if !flag.variable.is_empty() {
        help += &format!(" [env: {}]", flag.variable);
    }
    output::row(&["", format!("-{} {}", flag.name, flag.placeholder).trim_end(), &help])
}

fn section(heading: &str, rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("{heading}:\n{}", output::aligned(rows, 2))
    }
}

fn usage(words: &[&str]) -> String {
    format!("Usage: quorate consul {}", joined(words, " "))
}

fn paragraphs(texts: &[&str]) -> String {
    joined(texts, "\n\n")
}

fn joined(parts: &[&str], separator: &str) -> String {
    let parts = parts.iter().map(|part| part.trim_end()).filter(|part| !part.is_empty());
    Vec::from_iter(parts).join(separator)
}

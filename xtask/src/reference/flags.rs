//! Writes the page of all commands and flags.

use std::path::Path;

use anyhow::{Context, Result};

use super::help::{Description, Entry, Help, Section};
use super::markdown::{code_list, link, prose, table};
use crate::program;

const INTRODUCTION: &str = "\
# Commands and flags

`cargo xtask reference` generates this page from the output of `--help`. To change the page, change the help and run that command.

The settings of a member are under [`quorate server`](#quorate-server). Commands that send requests to a cluster share the
[client options](#client-options). Every command takes `--help`, and `quorate --version` prints the version.";

const COMMANDS: &str = "Commands:";
const EXIT_STATUS: &str = "Exit status";
const SHARED: [Shared; 2] = [
    Shared { model: &["get"], headings: ["Client options:", "Exit status:"] },
    Shared {
        model: &["consul", "kv", "get"],
        headings: ["Consul connection options:", "Consul query options:"],
    },
];
/// The command whose flags all have an environment variable, and the prefix of those.
const SERVER: &str = "quorate server";
const SERVER_VARIABLES: &str = "ETCD_";
/// The introduction covers these.
const LEFT_OUT: [&str; 4] = ["help", "--help", "-h, --help", "--version"];

/// Sections that stand once on the page, since many commands have them.
struct Shared {
    /// The words of one such command.
    model: &'static [&'static str],
    headings: [&'static str; 2],
}

struct Command {
    /// With all its words, such as `quorate lease grant`.
    name: String,
    help: Help,
    subcommands: Vec<Command>,
}

pub(super) fn page(program: &Path) -> Result<String> {
    let top = read(program, &[])?;
    let mut shared = Vec::new();
    for Shared { model, headings } in SHARED {
        let sections = read(program, model)?.help.sections.into_iter();
        shared.extend(sections.filter(|section| headings.contains(&section.text.as_str())));
    }

    let mut blocks = vec![INTRODUCTION.to_owned()];
    let lists = top.help.sections.iter().filter(|section| lists_commands(&section.text));
    blocks.extend(lists.flat_map(|section| [section.text.clone(), entries(&top, section)]));
    for section in &shared {
        blocks.extend([format!("## {}", heading(section)), entries(&top, section)]);
    }
    for command in &top.subcommands {
        describe(command, &shared, &mut blocks);
    }
    blocks.retain(|block| !block.is_empty());
    Ok(blocks.join("\n\n") + "\n")
}

/// Reads the help of a command and of all commands below it.
fn read(program: &Path, words: &[&str]) -> Result<Command> {
    let name = [&["quorate"], words].concat().join(" ");
    let text = program::output(program, &[words, &["--help"]].concat())?;
    let mut help = Help::parse(&text).with_context(|| format!("`{name} --help`"))?;
    for section in &mut help.sections {
        section.entries.retain(|entry| !LEFT_OUT.contains(&entry.term.as_str()));
    }
    let lists = help.sections.iter().filter(|section| lists_commands(&section.text));
    let subcommands = lists
        .flat_map(|section| &section.entries)
        .map(|entry| read(program, &[words, &[&entry.term]].concat()))
        .collect::<Result<_>>()?;
    Ok(Command { name, help, subcommands })
}

fn describe(command: &Command, shared: &[Section], blocks: &mut Vec<String>) {
    let Command { name, help, subcommands } = command;
    let level = "#".repeat(name.split(' ').count());
    blocks.push(format!("{level} {name}"));
    blocks.push(format!("```text\n{}\n```", help.usage.join("\n")));
    blocks.extend(about(&help.about));
    let mut links = Vec::new();
    for section in &help.sections {
        let is_plain = ["Arguments:", "Options:", COMMANDS].contains(&section.text.as_str());
        let is_heading = section.text.ends_with(':') && !section.text.contains(". ");
        if shared.contains(section) {
            links.push(link(&heading(section).to_lowercase(), heading(section)));
            continue;
        } else if is_heading && !is_plain {
            blocks.push(format!("{level}# {}", heading(section)));
        } else if !is_plain {
            blocks.push(prose(&section.text));
        }
        blocks.push(entries(command, section));
    }
    if !links.is_empty() {
        blocks.push(format!("See also: {}.", links.join(", ")));
    }
    for subcommand in subcommands {
        describe(subcommand, shared, blocks);
    }
}

/// The program's own help has several lists, such as "Commands for the SQL database:".
fn lists_commands(heading: &str) -> bool {
    heading.starts_with("Commands") && heading.ends_with(':')
}

fn heading(section: &Section) -> &str {
    section.text.trim_end_matches(':')
}

/// Indented paragraphs are examples. Consecutive ones form one block.
fn about(text: &str) -> Vec<String> {
    let is_example = |paragraph: &str| paragraph.starts_with("  ");
    let paragraphs: Vec<&str> = text.split("\n\n").collect();
    let groups = paragraphs.chunk_by(|first, second| is_example(first) && is_example(second));
    let block = |group: &[&str]| {
        let text = group.join("\n\n");
        if is_example(&text) {
            format!("```text\n{}\n```", text[2..].replace("\n  ", "\n"))
        } else {
            let end = if text.ends_with(['.', ':']) { "" } else { "." };
            prose(&text.replace('\n', " ")) + end
        }
    };
    groups.map(block).collect()
}

fn entries(command: &Command, Section { text, entries }: &Section) -> String {
    // Such a section lists flags, several in each line.
    if entries
        .iter()
        .all(|entry| entry.describe().meaning.is_empty() && entry.term.starts_with("--"))
    {
        return code_list(entries.iter().flat_map(|entry| entry.term.split(' ')));
    }
    let kind = match text.as_str() {
        _ if lists_commands(text) => "command",
        "Arguments:" => "argument",
        _ if text.starts_with(EXIT_STATUS) => "status",
        _ => "flag",
    };
    let row = |entry: &Entry| {
        let Description { meaning, default } = entry.describe();
        let term = match format!("`{}`", entry.term) {
            term if lists_commands(text) => {
                link(&term, &format!("{} {}", command.name, entry.term))
            }
            term => term,
        };
        let default = default.map(|value| default_value(&value)).unwrap_or_default();
        [term, prose(&meaning), default, variable(command, entry).unwrap_or_default()]
    };
    table([kind, "meaning", "default", "variable"], &entries.iter().map(row).collect::<Vec<_>>())
}

/// Several words, or the word `all`, describe the default instead of giving its value.
fn default_value(text: &str) -> String {
    if text.contains(' ') || text == "all" { prose(text) } else { format!("`{text}`") }
}

fn variable(command: &Command, entry: &Entry) -> Option<String> {
    let flag = entry.term.strip_prefix("--").filter(|_| command.name == SERVER)?;
    Some(format!("`{SERVER_VARIABLES}{}`", flag.to_uppercase().replace('-', "_")))
}

//! Groups the commands in `quorate --help` by use. clap itself has only one list.

use clap::Command;

const GROUPS: [(&str, &str); 6] = [
    ("to try Quorate on this machine", "demo dev"),
    ("for the SQL database", "sql"),
    ("to use the key-value store", "get put del txn watch lease lock elect"),
    (
        "to run the store",
        "server consul status doctor endpoint check member move-leader alarm compaction defrag \
         auth user role",
    ),
    (
        "to back up, move and recover the store",
        "snapshot backup-key import make-mirror recover split copy",
    ),
    ("for other tasks", "cert raft-node completion version"),
];

pub(super) fn grouped(program: Command) -> Command {
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let line = |name: &str, about: &str| format!("  {literal}{name:11}{literal:#}  {about}\n");
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (purpose, names) in GROUPS {
        let commands = names.split(' ').filter_map(|name| program.find_subcommand(name));
        let lines = String::from_iter(commands.map(|it| line(it.get_name(), &describe(it))));
        if !lines.is_empty() {
            text += &format!("\n{header}Commands {purpose}:{header:#}\n{lines}");
        }
    }
    text += &line("help", "Print this message, or the help of a command");
    // clap still lists a command that has no group.
    let hide = |command: Command| {
        let mut names = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
        if names.any(|name| name == command.get_name()) { command.hide(true) } else { command }
    };
    let program = program.mut_subcommands(hide).override_usage("quorate [OPTIONS] <COMMAND>");
    program.help_template(text + "\n{all-args}{after-help}")
}

fn describe(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    match &Vec::from_iter(command.get_visible_aliases())[..] {
        [] => about,
        [alias] => format!("{about} [alias: {alias}]"),
        aliases => format!("{about} [aliases: {}]", aliases.join(", ")),
    }
}

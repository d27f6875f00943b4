//! Writes the page of the settings of etcd and its tools that are not obeyed.

use std::os::unix::process::CommandExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::markdown::{code_list, table};
use crate::program;

const INTRODUCTION: &str = "\
# etcd's settings

`cargo xtask reference` generates this page from the output of `--help`.

Each flag of etcd and its tools is obeyed, only tunes, or is refused. A variable, or a key of the configuration file, has the class of its
flag. This page lists the flags that are not obeyed. [Commands and flags](flags.md) describes all others.

A flag that only tunes is accepted without effect. A refused flag is an error, unless it is empty or off. Brackets name the command that has
the flag.";

/// The name of a class, and its heading in the help.
const CLASSES: [(&str, &str); 2] = [
    ("only tunes", "Accepted for compatibility with etcd, without effect:"),
    ("refused", "Refused, unless empty or off:"),
];

pub(super) fn page(program: &Path) -> Result<String> {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for name in ["etcd", "etcdctl", "etcdutl"] {
        let output = program::command(program).arg0(name).arg("--help").output();
        let help = String::from_utf8(output.with_context(|| format!("cannot run {name}"))?.stdout)?;
        let rows = Vec::from_iter(CLASSES.iter().filter_map(|(class, heading)| {
            let list = help.split_once(heading)?.1.split("\n\n").next()?;
            Some([(*class).to_owned(), code_list(list.split_whitespace())])
        }));
        ensure!(!rows.is_empty(), "`{name} --help` lists no class");
        blocks.extend([format!("## {name}"), table(["class", "flags"], &rows)]);
    }
    Ok(blocks.join("\n\n") + "\n")
}

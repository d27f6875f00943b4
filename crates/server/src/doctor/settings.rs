//! Reads the flags of the member to examine, from the same sources as a start.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_store_member::config::{ConfigError, Flags, ServerConfig};

use super::Finding;
use crate::cli::{read_flags, variables};

/// Where the data and the flags of a member on this machine are.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Settings {
    /// Check this data directory [default: that in the member's flags].
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Directory of the log [default: that in the member's flags].
    #[arg(long, value_name = "DIRECTORY")]
    wal_dir: Option<PathBuf>,
    /// File with the member's ETCD_ variables, such as /etc/quorate.env [default: the environment].
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// The member's configuration file.
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
    /// The member's flags, as for `quorate server`.
    #[arg(last = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

impl Settings {
    /// The member's flags, its configuration with the directories to examine, and what is wrong with
    /// the flags whatever the data says.
    pub(super) fn read(&self) -> Result<(Flags, ServerConfig, Vec<Finding>), Finding> {
        let refused = |error: ConfigError| {
            Finding::failure(error.to_string(), "correct the flags: a start refuses them")
        };
        let variables = self.env_file.as_deref().map_or_else(|| Ok(variables()), read_variables)?;
        let mut arguments = self.flags.clone();
        arguments.extend(self.config_file.iter().map(|file| format!("--config-file={file}")));
        let flags = read_flags(arguments, variables).map_err(refused)?;
        let mut config = ServerConfig::from_flags_and_data(&flags, |_| true).map_err(refused)?;
        let mut findings = Vec::new();
        for name in flags.unknown_variables.iter().chain(&flags.unknown_keys) {
            let problem = format!("{name} is not a setting of a member, and has no effect");
            findings.push(Finding::warning(problem, "check its spelling (quorate server --help)"));
        }
        if let Some(directory) = &self.data_dir {
            findings.extend(other_directory(&flags, "data-dir", directory));
            config.data_directory.clone_from(directory);
        }
        if let Some(directory) = &self.wal_dir {
            findings.extend(other_directory(&flags, "wal-dir", directory));
            config.wal_directory = Some(directory.clone());
        }
        Ok((flags, config, findings))
    }
}

fn other_directory(flags: &Flags, flag: &str, examined: &Path) -> Option<Finding> {
    let given = flags.text(flag).filter(|given| !given.is_empty())?;
    let resolved = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    (resolved(Path::new(given)) != resolved(examined)).then(|| {
        Finding::warning(
            format!("the member's --{flag} is {given}, not {}", examined.display()),
            "correct the flag, unless the member sees this directory there, as in a container",
        )
    })
}

fn read_variables(file: &Path) -> Result<Vec<(String, String)>, Finding> {
    let text = fs::read_to_string(file).map_err(|error| {
        Finding::failure(format!("cannot read {}: {error}", file.display()), "check --env-file")
    })?;
    match misleading_part(&text) {
        Some(part) => Err(Finding::failure(
            format!("{} contains {part}, so a start may miss settings", file.display()),
            "save the file as UTF-8 without a byte order mark, with LF at the end of each line",
        )),
        None => Ok(parse_variables(&text)),
    }
}

/// systemd, shells and container engines read such a file in different ways, so no reading is right.
fn misleading_part(text: &str) -> Option<&'static str> {
    if text.contains('\u{feff}') {
        Some("a byte order mark")
    } else if text.replace("\r\n", "").contains('\r') {
        Some("a carriage return without a line feed")
    } else {
        text.contains('\0').then_some("zero bytes, as UTF-16 does")
    }
}

/// Reads lines of `NAME=VALUE`, with the comments, quotes and continued lines of systemd.
fn parse_variables(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let text = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
    let variables = text.lines().filter_map(|line| line.split_once('=')).map(|(name, value)| {
        let value = value.trim();
        let within = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = within('"').or_else(|| within('\'')).unwrap_or(value);
        (name.trim().trim_start_matches("export ").to_owned(), value.to_owned())
    });
    variables.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_can_be_quoted_and_continued() {
        let found = parse_variables("# A=0\n\nB=\"m1=x\" \nexport C='c'\nD=a,\\\nb\n");
        let expected = [("B", "m1=x"), ("C", "c"), ("D", "a,b")];
        assert_eq!(found, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn a_file_that_readers_disagree_about_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            fs::write(&file, text).unwrap();
            read_variables(file.path()).map(|found| found.len()).map_err(|finding| finding.problem)
        };
        assert_eq!(read("# a\r\nA=1\r\nB=2\r\n"), Ok(2));
        for (text, part) in [
            ("\u{feff}A=1\r\n", "byte order mark"),
            ("# a\rA=1\r", "carriage return"),
            ("A\0=\0b\0", "UTF-16"),
        ] {
            assert!(read(text).is_err_and(|problem| problem.contains(part)), "{part}");
        }
    }
}

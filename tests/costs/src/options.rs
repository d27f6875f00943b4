//! The command line.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::case::{Build, CASES, Case, Layout};

/// Counts what one operation costs, and fails if a count has risen (docs/internals/costs.md)
#[derive(clap::Parser)]
#[command(bin_name = "cargo xtask costs")]
pub(crate) struct Options {
    /// Only the cases whose names contain one of these, such as one/ or tpcb
    cases: Vec<String>,
    /// Count on the unoptimised build, as the gate does: quick, but without instructions
    #[arg(long)]
    pub(crate) dev: bool,
    /// Record the counts that are new or have fallen
    #[arg(long)]
    pub(crate) update: bool,
    /// Also record the counts that have risen, with this reason
    #[arg(long, requires = "update", value_parser = one_line)]
    pub(crate) reason: Option<String>,
    /// Measure each case this often [default: 1, or 3 with --update]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) runs: Option<u16>,
    /// Use this file of counts instead of the repository's
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Measure this optimised build of quorate, and leave out the library. It needs its symbols
    #[arg(long, value_name = "PATH", conflicts_with = "dev")]
    program: Option<PathBuf>,
}

/// What runs in the measured processes.
pub(crate) struct Programs {
    pub(crate) build: Build,
    pub(crate) quorate: PathBuf,
    pub(crate) library_member: PathBuf,
    pub(crate) preload: PathBuf,
}

impl Options {
    pub(crate) fn cases(&self) -> Result<Vec<Case>> {
        let mut cases = CASES.to_vec();
        if self.program.is_some() {
            cases.retain(|case| case.layout != Layout::Library);
        }
        let names = Vec::from_iter(cases.iter().map(Case::to_string));
        for part in &self.cases {
            let is_known = names.iter().any(|name| name.contains(part));
            ensure!(is_known, "no case matches `{part}`; the cases are {}", names.join(" "));
        }
        if !self.cases.is_empty() {
            cases.retain(|case| self.cases.iter().any(|part| case.to_string().contains(part)));
        }
        Ok(cases)
    }

    /// The default is relative to the root of the repository, where xtask starts this program.
    pub(crate) fn file(&self) -> &Path {
        let default = if self.dev { "tests/costs/dev.txt" } else { "tests/costs/release.txt" };
        self.file.as_deref().unwrap_or(Path::new(default))
    }

    /// Finds the programs that xtask has built with this one.
    pub(crate) fn programs(&self) -> Result<Programs> {
        let own = std::env::current_exe()?;
        let preload = own.with_file_name("examples/libcosts_preload.so");
        // The loader would only warn, and the servers would run on the real clock.
        ensure!(preload.is_file(), "there is no library {}", preload.display());
        Ok(if self.dev {
            let counted = own.with_file_name("costs-counted");
            Programs {
                build: Build::Dev,
                quorate: counted.clone(),
                library_member: counted,
                preload,
            }
        } else {
            let release = own.with_file_name("../release");
            let quorate =
                std::path::absolute(self.program.as_ref().unwrap_or(&release.join("quorate")))?;
            let library_member = release.join("costs-member");
            Programs { build: Build::Release, quorate, library_member, preload }
        })
    }
}

fn one_line(reason: &str) -> Result<String> {
    let words = Vec::from_iter(reason.split_whitespace());
    ensure!(!words.is_empty(), "say why the cost must rise");
    Ok(words.join(" "))
}

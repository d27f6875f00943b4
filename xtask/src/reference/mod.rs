//! Generates the manual's pages of flags and metrics from the program itself.

mod cluster;
mod etcd_settings;
mod exposition;
mod flags;
mod help;
mod markdown;
mod metrics;
mod relay;

use std::fs;

use anyhow::{Context, Result, bail};

use crate::program::Program;
use crate::run::root;

const FOLDER: &str = "docs/reference";

#[derive(Clone, Copy)]
enum Action {
    Write,
    Compare,
}

pub(crate) struct Options<'a> {
    action: Action,
    program: Program<'a>,
}

impl<'a> Options<'a> {
    /// Returns `None` if the options are invalid.
    pub(crate) fn parse(options: &[&'a str]) -> Option<Self> {
        let (action, others) = match options {
            ["--check", others @ ..] | [others @ .., "--check"] => (Action::Compare, others),
            _ => (Action::Write, options),
        };
        Some(Self { action, program: Program::from_options(others)? })
    }
}

pub(crate) fn run(Options { action, program }: Options<'_>) -> Result<()> {
    let program = program.for_tests()?;
    let pages = [
        ("flags.md", flags::page(&program)?),
        ("metrics.md", metrics::page(&program)?),
        ("etcd-settings.md", etcd_settings::page(&program)?),
    ];
    for (name, generated) in pages {
        let name = format!("{FOLDER}/{name}");
        let path = root().join(&name);
        match action {
            Action::Write => {
                fs::create_dir_all(root().join(FOLDER))?;
                fs::write(path, generated).with_context(|| format!("cannot write {name}"))?;
                println!("wrote {name}");
            }
            Action::Compare => {
                compare(&name, &fs::read_to_string(path).context(name.clone())?, &generated)?;
                println!("{name} is up to date");
            }
        }
    }
    Ok(())
}

fn compare(name: &str, written: &str, generated: &str) -> Result<()> {
    if written == generated {
        return Ok(());
    }
    let equal = written.lines().zip(generated.lines()).take_while(|(old, new)| old == new).count();
    let [old, new] = [written, generated].map(|text| text.lines().nth(equal).unwrap_or("(end)"));
    bail!(
        "{name}:{} is out of date: run `cargo xtask reference`\n   page: {old}\nprogram: {new}",
        equal + 1
    );
}

#[test]
fn a_comparison_names_the_first_line_that_differs() {
    assert!(compare("a.md", "a\nb\n", "a\nb\n").is_ok());
    let error = |generated| compare("a.md", "a\nb\n", generated).unwrap_err().to_string();
    assert!(error("a\nc\n").starts_with("a.md:2 ") && error("a\nc\n").ends_with("b\nprogram: c"));
    assert!(error("a\nb\nc\n").starts_with("a.md:3 "));
}

//! Checks rules of the whole repository that compilers and linters do not know: dependencies
//! between crates, lengths of files, banned words and paths, links, and what packages need.

pub(crate) mod alerts;
mod arrows;
mod features;
mod files;
pub(crate) mod links;
mod markdown;
mod packages;
mod phrases;
mod production;
mod sleeps;
mod summary;
mod text;
mod types;
mod unit_tests;

use std::collections::BTreeMap;

use anyhow::{Result, bail};

/// A place that breaks a rule.
pub(crate) struct Finding {
    /// The path of the file from the root, with the line if one is wrong.
    place: String,
    /// What is wrong and what to do.
    what: String,
}

/// A file that git tracks.
pub(crate) struct Source {
    path: String,
    text: String,
}

/// Runs every check.
pub(crate) fn run() -> Result<()> {
    let sources = tracked_files()?;
    let mut findings = Vec::new();
    arrows::check(&sources, &mut findings)?;
    features::check(&mut findings)?;
    files::check(&sources, &mut findings)?;
    packages::check(&sources, &mut findings);
    types::check(&sources, &mut findings);
    unit_tests::check(&sources, &mut findings);
    text::check(&sources, &mut findings);
    sleeps::check(&sources, &mut findings);
    markdown::check(&sources, &mut findings);
    links::check(&sources, &mut findings);
    summary::check(&sources, &mut findings);
    alerts::check(&sources, &mut findings);
    phrases::check(&sources, &mut findings);
    for Finding { place, what } in &findings {
        println!("{place}: {what}");
    }
    if !findings.is_empty() {
        bail!("tidy: {} findings in {} files read", findings.len(), sources.len());
    }
    println!("tidy: {} files, no findings", sources.len());
    Ok(())
}

/// Prints the number of production lines in each crate, to compare commits.
pub(crate) fn lines() -> Result<()> {
    let sources = tracked_files()?;
    let mut crates = BTreeMap::<&str, usize>::new();
    for (path, lines) in production::lines(&sources)? {
        let below = path.strip_prefix("crates/").and_then(|path| path.split_once("/src/"));
        if let Some((name, _)) = below {
            *crates.entry(name).or_default() += lines;
        }
    }
    for (name, lines) in &crates {
        println!("{lines:>7} {name}");
    }
    println!("{:>7} in all", crates.values().sum::<usize>());
    Ok(())
}

/// Reads every text file that git tracks or would track.
fn tracked_files() -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    for path in crate::files::tracked(".")? {
        if let Ok(text) = crate::files::read(&path) {
            sources.push(Source { path, text });
        }
    }
    Ok(sources)
}

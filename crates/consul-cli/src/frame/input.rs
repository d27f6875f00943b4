//! Reads the data that an argument stands for.

use std::io::Read as _;

use super::{Context as _, Failure};

/// Standard input for `-`, a file for `@PATH`, and otherwise the argument itself.
pub fn data(argument: &str) -> Result<Vec<u8>, Failure> {
    match argument.strip_prefix('@') {
        Some(path) => file(path),
        None if argument == "-" => file(argument),
        None => Ok(argument.into()),
    }
}

/// Standard input for `-`, and otherwise the file.
pub fn file(path: &str) -> Result<Vec<u8>, Failure> {
    if path != "-" {
        return std::fs::read(path).context(format_args!("cannot read {path}"));
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).context("cannot read standard input")?;
    Ok(bytes)
}

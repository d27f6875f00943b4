//! Reads the data that an argument stands for.

use std::borrow::Cow;
use std::io::Read as _;

use quorate_consul_catalog::formats::decode_text;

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

/// As [`data`], for text.
pub fn data_text(argument: &str) -> Result<String, Failure> {
    text(&data(argument)?, argument)
}

/// As [`file()`], for text.
pub fn file_text(path: &str) -> Result<String, Failure> {
    text(&file(path)?, path)
}

pub(super) fn text(bytes: &[u8], source: &str) -> Result<String, Failure> {
    let text = decode_text(bytes).map(Cow::into_owned);
    text.ok_or_else(|| Failure::new(format_args!("{source} is not text in UTF-8")))
}

//! The options of a command: pairs of `--name value`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};

/// The options that have not been read yet.
pub(crate) struct Arguments(BTreeMap<String, String>);

impl Arguments {
    /// Parses the options. Fails if one has no value or is repeated.
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = BTreeMap::new();
        while let Some(word) = words.next() {
            let name =
                word.strip_prefix("--").with_context(|| format!("`{word}` is not an option"))?;
            let value = words.next().with_context(|| format!("`{word}` needs a value"))?;
            ensure!(options.insert(name.to_owned(), value).is_none(), "`{word}` is given twice");
        }
        Ok(Self(options))
    }

    /// A number of at least 1.
    pub(crate) fn number(&mut self, name: &str, default: u64) -> Result<u64> {
        let Some(text) = self.0.remove(name) else { return Ok(default) };
        let number = text.parse().with_context(|| format!("--{name}: `{text}` is not a number"))?;
        ensure!(number > 0, "--{name}: at least 1");
        Ok(number)
    }

    /// A number that fits in memory.
    pub(crate) fn count(&mut self, name: &str, default: u64) -> Result<usize> {
        Ok(usize::try_from(self.number(name, default)?)?)
    }

    /// A text.
    pub(crate) fn text(&mut self, name: &str, default: &str) -> String {
        self.0.remove(name).unwrap_or_else(|| default.to_owned())
    }

    /// Words separated by white space.
    pub(crate) fn words(&mut self, name: &str, default: &str) -> Vec<String> {
        self.text(name, default).split_whitespace().map(str::to_owned).collect()
    }

    /// Fails if there are unknown options. Must be called after all others have been read.
    pub(crate) fn finish(&self) -> Result<()> {
        if let Some(name) = self.0.keys().next() {
            bail!("there is no option --{name}");
        }
        Ok(())
    }
}

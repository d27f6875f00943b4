//! Samples of all types that the database stores or sends. A test names some root types. This crate
//! builds a value with each variant that they can reach, and compares its bytes with `level-N.txt`.
//!
//! A line has the postcard bytes of one struct or variant. A name stands for the bytes of another
//! type, so a change shows in one line only:
//!
//! ```text
//! range_mvcc::Command Push 04 meta: range_mvcc::TransactionMeta after: 808080808020
//! ```
//!
//! serde-reflection does not fit: it tells types apart by their short names, and ours repeat.

mod renames;
mod sampler;
mod sources;

use std::collections::BTreeSet;
use std::path::Path;

use sampler::Sampler;
use serde::{Deserialize, Serialize};
pub use sources::types_without_samples;

/// One for each format level. Only the last one may change: the others are released.
const FILES: [&str; 4] = ["level-1.txt", "level-2.txt", "level-3.txt", "level-4.txt"];

/// The samples of this program's types.
#[derive(Default)]
pub struct Samples(Sampler);

impl Samples {
    /// Sets the content of a struct or variant that would refuse invented values.
    pub fn give(&mut self, label: &'static str, bytes: &'static [u8]) {
        self.0.gifts.insert(label, bytes);
    }

    /// Chooses the content of all strings, for a test that uses the values and not the lines.
    pub fn give_text(&mut self, text: &'static str) {
        self.0.text = Some(text);
    }

    /// Samples a type and all types in it. Returns values that together have each new variant.
    ///
    /// # Panics
    /// If the type refuses a sample, or writes other bytes than it has read.
    pub fn add<T: Serialize + Deserialize<'static>>(&mut self) -> Vec<T> {
        let mut values = Vec::new();
        self.0.explore(&mut |sampler| {
            let value = T::deserialize(sampler)?;
            let bytes = postcard::to_vec(&value).expect("postcard encodes our types");
            values.push(value);
            Ok(bytes)
        });
        values
    }

    /// Adds a line that describes another encoding. Its first word names the type.
    pub fn add_line(&mut self, line: &str) {
        self.0.lines.insert(Vec::from_iter(line.split_whitespace()).join(" "));
    }

    /// The lines that `recorded` lacks (`+`), and those that a sampled type has lost (`-`).
    pub fn differences(&self, recorded: &str) -> String {
        let found = BTreeSet::from_iter(self.0.lines.iter().map(String::as_str));
        let types = BTreeSet::from_iter(found.iter().copied().map(type_of));
        let recorded = recorded.lines().filter(|line| types.contains(type_of(line))).collect();
        let sign = |line| if found.contains(line) { '+' } else { '-' };
        found
            .symmetric_difference(&recorded)
            .map(|line| format!("{} {line}\n", sign(line)))
            .collect()
    }

    /// # Panics
    /// If the samples differ from the recorded ones.
    pub fn check(&self) {
        let differences = self.differences(&recorded());
        let released = read(&FILES[..FILES.len() - 1]);
        let mut lost = differences.lines().filter_map(|line| line.strip_prefix("- "));
        assert!(
            !lost.any(|lost| released.lines().any(|line| line == lost)),
            "a RELEASED format has changed; see docs/internals/formats.md\n{differences}"
        );
        assert!(
            differences.is_empty(),
            "a format differs from tests/format-samples; see docs/internals/formats.md\n{differences}"
        );
    }
}

fn type_of(line: &str) -> &str {
    line.split_once(' ').map_or(line, |(name, _)| name)
}

fn recorded() -> String {
    read(&FILES)
}

/// At run time, so that a new line needs no build.
fn read(files: &[&str]) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |name: &&str| std::fs::read_to_string(directory.join(name)).expect(name);
    let text = Vec::from_iter(files.iter().map(read)).join("\n");
    Vec::from_iter(text.lines().map(renames::apply)).join("\n")
}

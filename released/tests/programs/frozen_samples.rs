//! A test of a format passes again once its sample is renewed, although released data has become
//! unreadable. So `frozen-samples.txt` has a checksum of each released sample.

use std::fs;
use std::path::Path;

use flate2::Crc;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).expect(path)
}

/// Covers the paragraphs that contain `mark`, which are all if it is empty.
fn checksum(text: &str, mark: &str) -> String {
    let mut crc = Crc::new();
    for paragraph in text.split("\n\n").filter(|paragraph| paragraph.contains(mark)) {
        crc.update(paragraph.trim().as_bytes());
    }
    assert!(crc.amount() > 0, "no sample contains {mark:?}");
    format!("{:08x}", crc.sum())
}

#[test]
fn no_released_sample_was_renewed() {
    let list = read("released/frozen-samples.txt");
    let mut changed = Vec::new();
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (recorded, sample) = line.split_once(' ').expect("a checksum and a path");
        let (path, mark) = sample.split_once(' ').unwrap_or((sample, ""));
        let found = checksum(&read(path), mark);
        if found != recorded {
            changed.push(format!("{found} {sample}"));
        }
    }
    assert!(
        changed.is_empty(),
        "a RELEASED sample has changed; see docs/internals/formats.md\n{}",
        changed.join("\n")
    );
}

//! A test of a format passes again once its sample is renewed, although released data has become
//! unreadable. So `frozen-samples.txt` has a checksum of each released sample.

use std::fs;
use std::path::Path;

use flate2::Crc;

fn read(path: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).expect(path)
}

/// Of a text, it covers the paragraphs that contain `mark`, which are all if it is empty.
fn checksum(sample: &[u8], mark: &str) -> String {
    let mut crc = Crc::new();
    match str::from_utf8(sample) {
        Ok(text) => {
            let paragraphs = text.split("\n\n").filter(|paragraph| paragraph.contains(mark));
            paragraphs.for_each(|paragraph| crc.update(paragraph.trim().as_bytes()));
        }
        Err(_) => crc.update(sample),
    }
    assert!(crc.amount() > 0, "no sample contains {mark:?}");
    format!("{:08x}", crc.sum())
}

#[test]
fn no_released_sample_was_renewed() {
    let list = String::from_utf8(read("released/frozen-samples.txt")).unwrap();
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

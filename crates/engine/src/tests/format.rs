//! The bytes of format 1, and fuzzing of its parsers behind valid checksums.

use super::*;

const MANIFEST: &str = "engine/manifest";
const TABLE: &str = "engine/0000000001.table";

/// Its second table has a tombstone, a small value and a large one.
fn sample() -> MemoryDisk {
    let disk = MemoryDisk::new(1);
    let mut engine = create(&disk).unwrap();
    engine.writer.put("a".into(), "old".into());
    flush(&mut engine).unwrap();
    engine.writer.delete("a".into());
    engine.writer.put("b".into(), "small".into());
    engine.writer.put("c".into(), vec![b'L'; 129].into());
    flush(&mut engine).unwrap();
    disk
}

/// The parts of that table, without their checksums: large value, data, index, filter and root.
const TABLE_PARTS: [&[u8]; 5] = [
    &[b'L'; 129],
    b"\x01a\0\x01b\x01small\x01c\x02\0\x85\x01\x03\0\0\0\x0b\0\0\0\x11\0\0\0",
    b"\x01c\x85\x01\x21\x05\0\0\0",
    b"\0\xa0\xa5\x69\x2a\x25\x06\0\0\0",
    b"\x01c\xa6\x01\x0d\xb3\x01\x0e\x08\0\0\0",
];

const MANIFEST_CONTENT: &[u8] = b"QRTE\x01\0\0\0\x02\
    \x01\x01\xc1\x01\x10\x02\x01\x01a\x01c\
    \x01\x00\x25\x0e\x01\x00\x01a\x01a\
    \0\0\0\0\0\0\0";

fn manifest_file(content: &[u8]) -> Vec<u8> {
    [content, &crc32c::crc32c(content).to_le_bytes()].concat()
}

fn table_file(parts: &[&[u8]]) -> Vec<u8> {
    let mut file = Vec::new();
    for part in parts {
        let place = [1, file.len() as u64].map(u64::to_le_bytes);
        file.extend_from_slice(part);
        file.extend(crc32c::crc32c(&[place.as_flattened(), part].concat()).to_le_bytes());
    }
    file
}

#[test]
fn the_bytes_of_a_manifest_and_a_table() {
    let files = files(&sample());
    assert_eq!(files[Path::new(MANIFEST)], manifest_file(MANIFEST_CONTENT));
    assert_eq!(files[Path::new(TABLE)], table_file(&TABLE_PARTS));
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let disk = sample();
    replace_file(&disk, Path::new(MANIFEST), &manifest_file(b"QRTE\x02\0\0\0"));
    assert!(matches!(open(&disk), Err(EngineError::NewerFormat { found: 2, known: 1, .. })));
}

fn read_with(sample: &MemoryDisk, path: &str, bytes: &[u8]) -> Result<(), EngineError> {
    let disk = sample.fork();
    replace_file(&disk, Path::new(path), bytes);
    let view = open(&disk)?.reader.view();
    view.get(b"b")?;
    view.scan(b"", END).chain(view.scan_back(b"", END)).try_for_each(|row| row.map(drop))
}

#[test]
fn fuzz_engine_manifest() {
    let disk = sample();
    quorate_fuzz::fuzz(5, &[MANIFEST_CONTENT], |input| {
        read_with(&disk, MANIFEST, &manifest_file(input)).is_ok()
    });
}

#[test]
fn fuzz_engine_blocks() {
    let disk = sample();
    for (at, block) in TABLE_PARTS.into_iter().enumerate().skip(1) {
        quorate_fuzz::fuzz(20, &[block], |input| {
            // The extents of the other blocks must stay valid.
            let mut input = input.to_vec();
            input.resize(block.len(), 0);
            let mut parts = TABLE_PARTS;
            parts[at] = &input;
            read_with(&disk, TABLE, &table_file(&parts)).is_ok()
        });
    }
}

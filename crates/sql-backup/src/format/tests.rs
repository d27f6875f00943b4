use super::*;

/// The name and the bytes of a manifest, and of its data file.
const SAMPLE: &str = include_str!("format_1.txt");

fn name() -> Name {
    let [chain, at] = [1_798_858_800_000, 1_798_862_645_678].map(Timestamp::of_unix_ms);
    Name { series: Series { cluster: 0xab, number: 1 }, at, chain }
}

fn entries() -> [Entry; 2] {
    let key = Bytes::from_static(b"\x10\0\0\0\x07key");
    let put = Entry { key, at: Timestamp(300), value: Some("row".into()) };
    [put.clone(), Entry { at: Timestamp(301), value: None, ..put }]
}

fn manifest() -> Manifest {
    let file =
        DataFile { number: 1, bytes: 200, checksum: [9; 32], storages: CATALOG..=StorageId(7) };
    Manifest {
        name: name(),
        after: Some(name().chain),
        files: vec![file],
        timeline: Timeline::default(),
        indexes: Vec::new(),
        naming: Naming::Numbered,
    }
}

fn with_timeline() -> Manifest {
    let file = manifest().files.remove(0);
    let indexes = vec![IndexFile { attempt: 2, file, data_files: 3, data_bytes: 4 }];
    Manifest { indexes, timeline: Timeline::default().with_present(1000, 9000), ..manifest() }
}

/// The recorded manifest, with its checksum.
fn first_format() -> Vec<u8> {
    hex::decode(SAMPLE.lines().nth(1).unwrap()).unwrap()
}

fn unsealed(sealed: &[u8]) -> Vec<u8> {
    sealed.split_last_chunk::<32>().unwrap().0.into()
}

fn decode_sealed(content: &[u8]) -> Result<Manifest, Flaw> {
    Manifest::decode(name(), &[content, &checksum(content)].concat())
}

#[test]
fn format_1_stays_readable() {
    let [manifest_name, _, data_name, block] = Vec::from_iter(SAMPLE.lines())[..] else {
        panic!("the sample has four lines");
    };
    assert_eq!([manifest_name, data_name], [name().manifest(), name().data_file(1)]);
    assert_eq!(Manifest::decode(name(), &first_format()), Ok(manifest()));
    assert_eq!(decode_block(&mut hex::decode(block).unwrap().into()).unwrap(), entries());
}

#[test]
fn format_2_adds_the_timeline_and_indexes() {
    let mut bytes = unsealed(&first_format());
    bytes[MAGIC.len()] = 2;
    bytes.extend(b"\x00\x01\x00\xa9\x46\x00\x00");
    bytes.extend([&[1, 2, 1, 0xc8, 1][..], &[9; 32], &[0, 7, 3, 4]].concat());
    assert_eq!(unsealed(&with_timeline().encode()), bytes);
    assert_eq!(decode_sealed(&bytes), Ok(with_timeline()));
}

#[test]
fn format_3_differs_only_in_the_names_of_its_files() {
    let hashed = Manifest { naming: Naming::Hashed, ..with_timeline() };
    let mut bytes = unsealed(&with_timeline().encode());
    bytes[MAGIC.len()] = 3;
    assert_eq!(unsealed(&hashed.encode()), bytes);
    assert_eq!(decode_sealed(&bytes).as_ref(), Ok(&hashed));
    let index = &hashed.indexes[0];
    let listed = PartFile { part: 5, attempt: 6, file: index.file.clone() };
    for (naming, hash) in [(Naming::Numbered, ""), (Naming::Hashed, "090909090909090909090909-")] {
        let (folder, data) = (name().folder(), format!("{hash}000005-6-0001.data"));
        assert_eq!(name().part_file(naming, &listed), format!("{folder}{data}"));
        assert_eq!(name().index_file(naming, index), format!("{folder}{hash}000001-2.index"));
        assert_eq!(Name::claim_of(&data), Some(Claim { part: 5, attempt: 6 }));
        assert_eq!(Name::claim_of("123-000001-2.index"), None);
    }
}

#[test]
fn only_an_earlier_seal_of_the_same_data_can_be_the_clusters_own() {
    let (own, file) = (Seal::new(&[], 1, 7), "e3b0c44298fc1c149afbf4c8-1-7.seal");
    assert_eq!(name().seal(&own), name().folder() + file);
    assert!(!own.has_rival_in(&Seal::of_file(file).unwrap()));
    let is_rival = |indexes, attempt| own.has_rival_in(&Seal::new(indexes, attempt, 8));
    assert_eq!([0, 1, 2].map(|attempt| is_rival(&[], attempt)), [false, true, true]);
    let other_data = with_timeline().indexes;
    assert!(own.has_rival_in(&Seal::new(&other_data, 0, 8)));
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    assert_eq!(decode_sealed(b"QRTSQLBK\x04\0\0\0other"), Err(Flaw::Newer(4)));
}

#[test]
fn any_change_of_a_manifest_is_noticed() {
    let bytes = manifest().encode();
    for place in 0..bytes.len() {
        let mut flipped = bytes.to_vec();
        flipped[place] ^= 2;
        assert_eq!(Manifest::decode(name(), &flipped), Err(Flaw::Checksum));
        assert!(Manifest::decode(name(), &bytes[..place]).is_err());
    }
    for after in [None, Some(name().at), Some(Timestamp(1))] {
        let unchained = Manifest { after, ..manifest() }.encode();
        assert_eq!(Manifest::decode(name(), &unchained), Err(Flaw::Content));
    }
}

#[test]
fn the_largest_block_is_read_and_a_larger_one_is_not() {
    let entry = |key, value| Entry {
        key: vec![1; key].into(),
        at: Timestamp::MAX,
        value: Some(vec![0; value].into()),
    };
    let mut entries = vec![entry(0, BLOCK_BYTES / BLOCK_ENTRIES_MAX); BLOCK_ENTRIES_MAX - 1];
    entries.push(entry(quorate_range_txn::KEY_BYTES_MAX, quorate_range_txn::VALUE_BYTES_MAX));
    assert!(decode_block(&mut encode_block(&entries).into()) == Ok(entries));
    for larger in [vec![entry(1, BLOCK_BYTES_MAX)], vec![entry(1, 1); BLOCK_ENTRIES_MAX + 1]] {
        assert!(decode_block(&mut encode_block(&larger).into()) == Err(Flaw::Content));
    }
}

#[test]
fn fuzz_manifests() {
    let seeds = [unsealed(&first_format()), unsealed(&with_timeline().encode())];
    quorate_fuzz::fuzz(2, &seeds, |bytes| decode_sealed(bytes).is_ok());
}

#[test]
fn fuzz_indexes() {
    let files = [PartFile { part: 1, attempt: 2, file: manifest().files.remove(0) }];
    assert_eq!(decode_index(&encode_index(&files)).unwrap(), files);
    quorate_fuzz::fuzz(2, &[encode_index(&files).to_vec()], |bytes| decode_index(bytes).is_ok());
}

#[test]
fn fuzz_blocks() {
    quorate_fuzz::fuzz(10, &[encode_block(&entries())], |bytes| {
        decode_block(&mut Bytes::copy_from_slice(bytes)).is_ok()
    });
}

#[test]
fn fuzz_names() {
    let full = Name { chain: name().at, ..name() };
    assert_eq!(Name::of_file(&(full.manifest() + ".gpg")), None);
    quorate_fuzz::fuzz(
        2,
        &[full.manifest_of(2), full.folder(), name().data_file(7) + ".part"],
        |bytes| Name::of_file(&String::from_utf8_lossy(bytes)).is_some(),
    );
}

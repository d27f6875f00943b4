use std::fs;

use quorate_disk::{MemoryDisk, RealDisk};
use quorate_range_placement::{NodeRecord, NodeState, Process, Roster};

use super::*;
use crate::founding::tests::{address, cluster};
use crate::node_file::{Exclusion, HEALING_DAYS, Seat, Successor};

fn file(stage: Stage) -> NodeFile {
    NodeFile::new(1, address(1), stage)
}

fn seat() -> Seat {
    Seat::of(1, &cluster()).unwrap()
}

fn lock(disk: &MemoryDisk) -> Directory {
    Directory::lock(Arc::new(disk.clone()), Path::new("d")).unwrap()
}

fn setup(directory: &Directory, seat: &Seat) -> Setup {
    Setup {
        origin: quorate_range_host::Origin::default(),
        disk: Arc::clone(&directory.disk),
        directory: directory.path.join(RANGES),
        roster: Roster::clone(&seat.roster),
        process: Process { node: seat.number, boot: 1 },
        config: quorate_range_host::Config::tiny(),
    }
}

fn with_checksum(content: &[u8]) -> Result<NodeFile, DirectoryError> {
    let bytes = [content, &crc32c::crc32c(content).to_le_bytes()].concat();
    NodeFile::decode(&bytes, Path::new(NODE))
}

/// Node 2, with the incarnation 2, has replaced node 1.
fn after_replacement() -> Roster {
    let mut roster = Roster::clone(&cluster());
    roster.last_node = NodeNumber(2);
    roster.nodes.push(NodeRecord {
        number: NodeNumber(2),
        incarnation: 2,
        ..roster.nodes[0].clone()
    });
    roster.nodes[0].state = NodeState::Lost;
    roster.version.changes += 1;
    roster
}

fn healed() -> NodeFile {
    let mut file = file(Stage::Serving(seat()));
    file.successor = Some(Successor { incarnation: 2, recoveries: 0 });
    file.succeed(5);
    assert_eq!(file.incarnation, 1, "the cluster has not admitted the successor");
    file.learn(&after_replacement());
    assert_eq!(file.check(), Err(Exclusion::Removed(NodeNumber(1))));
    file.succeed(5);
    file
}

const SAMPLE: &[u8] = b"QSQLNODE\x01\x02\x01\x03n:1\x02\x02\x07\0\x01\0\
    \x02\x01\x01\x03n:1\x01z\x02\x02\x02\x03n:1\x01z\0\x02\
    \xe0\xa7\x12\x80\x80\x80\x04\xc0\xcf$\x88'\x80\xb8\x99)\x01\0\0\0\0\x01\x01\0\0\0\x01\x01\0\x05";

#[test]
fn the_file_keeps_its_bytes_and_reveals_damage() {
    let content = healed();
    assert_eq!(with_checksum(SAMPLE).ok(), Some(healed()), "{}", content.encode().escape_ascii());
    assert!(matches!(with_checksum(b"QSQLNODE\x05"), Err(DirectoryError::Newer { found: 5, .. })));
    for position in 0..content.encode().len() {
        let mut bytes = content.encode();
        bytes[position] ^= 3;
        let result = NodeFile::decode(&bytes, Path::new(NODE));
        assert!(matches!(result, Err(DirectoryError::Damaged(_))));
    }
}

#[test]
fn a_required_level_that_a_start_has_seen_survives_a_power_cut() {
    for seed in 0..80 {
        let disk = MemoryDisk::new(seed);
        let directory = lock(&disk);
        directory.write(&healed()).unwrap();
        disk.cut_power_after(seed / 4);
        let is_stored = directory.update(|file| file.required = FormatLevel::TWO).is_ok();
        drop(directory);
        disk.crash();
        let seen = lock(&disk).read().unwrap().unwrap();
        assert!(!is_stored || seen.encode().starts_with(b"QSQLNODE\x02"));
        disk.crash();
        for name in [NODE, NODE_COPY] {
            assert_eq!(lock(&disk).read_one(name).unwrap().as_ref(), Some(&seen));
        }
    }
}

#[test]
fn fuzz_node_files() {
    quorate_fuzz::fuzz(1, &[SAMPLE], |content| with_checksum(content).is_ok());
}

#[test]
fn a_founding_survives_a_power_cut_at_every_step() {
    let finish = |directory: &Directory| {
        if directory.read().ok()??.stage == Stage::Waiting {
            directory.write(&file(Stage::Entered(seat()))).ok()?;
        }
        directory.furnish(&directory.read().ok()??, &setup(directory, &seat())).ok()
    };
    let (mut completed, serving) = (0, Some(file(Stage::Serving(seat()))));
    // Each seed keeps other unsynced writes.
    for seed in 0.. {
        let disk = MemoryDisk::new(seed);
        let directory = lock(&disk);
        directory.write(&file(Stage::Waiting)).unwrap();
        disk.cut_power_after(seed / 4);
        let may_have_served = finish(&directory).is_some();
        drop(directory);
        disk.crash();
        let directory = lock(&disk);
        if may_have_served || directory.read_one(NODE).unwrap() == serving {
            assert_eq!(directory.read_one(NODE_COPY).unwrap(), serving);
            assert_eq!(directory.read().unwrap(), serving);
            completed += usize::from(may_have_served);
        }
        finish(&directory).expect("the next start completes it");
        quorate_range_host::start(&setup(&directory, &seat()), || 0).expect("the data opens");
        if completed == 8 {
            return assert!(seed > 80, "the power cuts had no effect");
        }
    }
}

#[test]
fn data_beside_an_outdated_file_is_refused() {
    let directory = lock(&MemoryDisk::new(0));
    directory.disk.create_directory(&directory.path.join(RANGES)).unwrap();
    directory.write(&file(Stage::Waiting)).unwrap();
    assert!(matches!(directory.read(), Err(DirectoryError::Lost(_))));
}

#[test]
fn each_copy_restores_the_other() {
    let directory = lock(&MemoryDisk::new(0));
    let damage = |name: &str| {
        let file = directory.disk.open(&directory.path.join(name), OpenOptions::ReadWrite);
        file.unwrap().write_at(12, b"damage").unwrap();
    };
    directory.write(&healed()).unwrap();
    for name in [NODE, NODE_COPY, NODE] {
        damage(name);
        assert_eq!(directory.read().unwrap(), Some(healed()));
    }
    damage(NODE_COPY);
    directory.disk.remove(&directory.path.join(NODE)).unwrap();
    assert!(matches!(directory.read(), Err(DirectoryError::Damaged(_))));
}

#[test]
fn a_repeated_first_start_keeps_the_damaged_data() {
    let path = tempfile::tempdir().unwrap();
    let directory = Directory::lock(Arc::new(RealDisk), path.path()).unwrap();
    fs::create_dir_all(path.path().join("ranges/data")).unwrap();
    fs::write(path.path().join("ranges/data/old"), "kept").unwrap();
    for _ in 0..2 {
        directory.write(&healed()).unwrap();
        directory.furnish(&healed(), &setup(&directory, healed().seat().unwrap())).unwrap();
        assert_eq!(fs::read(path.path().join("damaged-1/data/old")).unwrap(), b"kept");
    }
}

#[test]
fn damaged_data_stays_while_the_roster_names_it_and_after_a_recovery() {
    let (file, mut roster) = (healed(), after_replacement());
    assert!(!file.predecessors[0].is_obsolete(&roster));
    roster.nodes.remove(0);
    assert!(file.predecessors[0].is_obsolete(&roster));
    roster.version.recoveries += 1;
    assert!(!file.predecessors[0].is_obsolete(&roster));
    assert_eq!([4, 5].map(|ms| file.recent_healings(HEALING_DAYS * 86_400_000 + ms)), [1, 0]);
}

#[test]
fn only_a_copy_finds_an_unknown_address_in_the_roster() {
    let (mut moved, mut left) = (file(Stage::Serving(seat())), file(Stage::Serving(seat())));
    (2..40).for_each(|node| moved.claim(&address(node)));
    assert_eq!(moved.check(), Ok(()));
    let mut roster = Roster::clone(&cluster());
    (roster.nodes[0].address, roster.version.changes) = (address(38).to_string(), 1);
    moved.learn(&roster);
    left.learn(&roster);
    assert_eq!(moved.check(), Ok(()));
    assert!(matches!(left.check(), Err(Exclusion::Outdated { .. })));
}

use super::*;
use crate::encoding;

/// Hosts 1 to 4, and the group "g" on the first three.
fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    for host in 1..=4 {
        assert_eq!(catalog.apply(Change::Enrol { host, disk: 100 + host, leap: 0 }), Ok(0));
    }
    catalog.apply(Change::Create { name: "g".into(), hosts: vec![1, 2, 3], leap: 7 }).unwrap();
    catalog
}

fn move_to(catalog: &mut Catalog, hosts: &[u64]) -> Record {
    catalog.apply(Change::Move { name: "g".into(), hosts: hosts.to_vec(), leap: 0 }).unwrap();
    Record::clone(&catalog.groups["g"])
}

fn settle(catalog: &mut Catalog, Record { number, version, .. }: Record) -> Stage {
    catalog.apply(Change::Settle { name: "g".into(), number, version }).unwrap();
    catalog.groups["g"].stage
}

fn disks(replicas: &[u64]) -> Vec<u32> {
    replicas.iter().map(|&id| HostNumber::of(NodeId(id)).0).collect()
}

#[test]
fn a_replica_returns_only_while_it_has_its_log() {
    let mut catalog = catalog();
    let founders = catalog.groups["g"].founders.clone();
    let away = move_to(&mut catalog, &[1, 2, 4]);
    let back = move_to(&mut catalog, &[3, 2, 1]);
    assert_eq!((&back.wanted, disks(&back.leaving)), (&founders, vec![4]));
    assert_eq!(settle(&mut catalog, away), Stage::Moving, "that report is outdated");

    let away = move_to(&mut catalog, &[1, 2, 4]);
    assert_eq!(settle(&mut catalog, away), Stage::Settled);
    let back = move_to(&mut catalog, &[1, 2, 3]);
    assert_eq!(disks(&back.wanted), [1, 2, 3]);
    assert!(!back.wanted.contains(&founders[2]), "its host has deleted that replica");
}

#[test]
fn a_host_is_either_released_or_used() {
    let mut catalog = catalog();
    assert_eq!(catalog.apply(Change::Release { host: 3 }), Err(Refusal::HostInUse));
    assert_eq!(catalog.apply(Change::Release { host: 4 }), Ok(0));
    let onto = Change::Move { name: "g".into(), hosts: vec![4], leap: 0 };
    catalog.apply(Change::Enrol { host: 4, disk: 7, leap: 0 }).unwrap();
    assert_eq!(catalog.apply(onto.clone()), Err(Refusal::Released(4)));
    catalog.apply(Change::Retain { host: 4 }).unwrap();
    assert!(catalog.apply(onto).is_ok());
}

#[test]
fn a_new_disk_gets_new_replicas_and_the_old_one_may_return() {
    let mut catalog = catalog();
    let founders = catalog.groups["g"].founders.clone();
    catalog.apply(Change::Enrol { host: 2, disk: 999, leap: 0 }).unwrap();
    let record = &catalog.groups["g"];
    assert_eq!((disks(&record.wanted), disks(&record.leaving)), (vec![1, 3, 5], vec![2]));

    catalog.apply(Change::Enrol { host: 2, disk: 102, leap: 0 }).unwrap();
    let record = &catalog.groups["g"];
    assert_eq!((&record.wanted, disks(&record.leaving)), (&founders, vec![5]));
}

#[test]
fn a_name_stays_taken_while_its_removed_group_may_have_a_quorum() {
    for (is_moving, deletions) in [(false, 2), (true, 4)] {
        let mut catalog = catalog();
        if is_moving {
            move_to(&mut catalog, &[1, 2, 4]);
        }
        catalog.apply(Change::Remove { name: "g".into() }).unwrap();
        let create = Change::Create { name: "g".into(), hosts: vec![1], leap: 0 };
        for replica in catalog.groups["g"].leaving.clone().into_iter().take(deletions) {
            assert_eq!(catalog.apply(create.clone()), Err(Refusal::Removing));
            catalog.apply(Change::Deleted { name: "g".into(), replica }).unwrap();
        }
        assert!(catalog.apply(create).is_ok());
    }
}

#[test]
fn removed_hosts_free_the_name_of_a_removed_group() {
    let mut catalog = catalog();
    catalog.apply(Change::Remove { name: "g".into() }).unwrap();
    catalog.apply(Change::Retire { hosts: vec![1, 3] }).unwrap();
    assert!(catalog.groups.is_empty());
    let create = Change::Create { name: "g".into(), hosts: vec![1], leap: 0 };
    assert_eq!(catalog.apply(create), Err(Refusal::NotEnrolled(1)));
}

/// MessagePack as text.
fn shown(value: &(impl Serialize + serde::de::DeserializeOwned)) -> String {
    let bytes = encoding::encode(value).unwrap();
    let show = |&byte: &u8| {
        if byte.is_ascii_graphic() { char::from(byte).to_string() } else { format!("<{byte:x}>") }
    };
    bytes.iter().map(show).collect()
}

#[test]
fn version_1_has_these_bytes() {
    let mut catalog = catalog();
    move_to(&mut catalog, &[4]);
    catalog.apply(Change::Remove { name: "g".into() }).unwrap();
    let name = || Arc::from("g");
    let changes = [
        Change::Enrol { host: 1, disk: 2, leap: 3 },
        Change::Release { host: 1 },
        Change::Retain { host: 1 },
        Change::Retire { hosts: vec![1] },
        Change::Create { name: name(), hosts: vec![1], leap: 3 },
        Change::Move { name: name(), hosts: vec![1], leap: 3 },
        Change::Settle { name: name(), number: 1, version: 2 },
        Change::Remove { name: name() },
        Change::Deleted { name: name(), replica: 1 },
    ];
    let mut lines = Vec::from_iter(changes.iter().map(shown));
    lines.extend([shown(&[Stage::Settled, Stage::Moving]), shown(&Stored::Version1(catalog))]);
    assert_eq!(lines.join("\n"), include_str!("version-1.txt").trim_end());
}

//! The cluster's format level.

use quorate_range_placement::{FormatLevel, LevelTooLow, Release};

use super::*;

#[test]
fn a_release_keeps_its_text_and_a_bare_version_has_level_1() {
    let held = Release { version: "9.0".into(), known: FormatLevel::TWO, ..Release::default() };
    let old = Release { version: "0.1.0".into(), ..Release::default() };
    for (release, text) in
        [(held, "9.0 (knows format level 2, offers 1, requires 1)"), (old, "0.1.0")]
    {
        assert_eq!(Release::from(text.to_owned()), release);
        assert_eq!(String::from(release), text);
    }
}

#[test]
fn the_level_keeps_its_place_in_a_roster() {
    let risen = Roster { level: FormatLevel::TWO, recovered: 3, ..roster(&[""]) };
    let bytes = postcard::to_vec(&risen).unwrap();
    assert_eq!(bytes[..7], [1, 0, 0, 0x83, 0x80, 0x80, 0x08]);
    assert_eq!(postcard::from_bytes(&bytes), Ok(risen));
}

#[test]
fn a_later_roster_does_not_lower_the_level() {
    let mut later = roster(&[""]);
    let risen = Roster { level: FormatLevel::TWO, ..later.clone() };
    later.version.recoveries = 1;
    assert_eq!(risen.updated_by(&later).unwrap().level, FormatLevel::TWO);
}

#[test]
fn a_roster_that_came_without_its_level_gets_it_later() {
    let risen = Roster { level: FormatLevel::TWO, ..roster(&[""]) };
    assert_eq!(risen.updated_by(&roster(&[""])), None);
    assert_eq!(roster(&[""]).updated_by(&risen), Some(risen));
}

#[test]
fn the_level_stays_if_a_node_has_joined_since_the_check() {
    let raise =
        |seen: Roster| Command::RaiseLevel { level: FormatLevel::TWO, checked: seen.version };
    let recover = |seen: Roster| {
        let roster = Roster { level: FormatLevel::TWO, ..seen }.into();
        Command::BeginRecovery(Recovery {
            roster,
            lost: Vec::new(),
            limit: Timestamp(1),
            last_range: RangeId(9),
        })
    };
    for command in [raise, recover] {
        let engine =
            Engine::create(Arc::new(MemoryDisk::new(0)), Path::new("data"), Config::tiny());
        let mut writer = engine.unwrap().writer;
        system::found(&mut writer, &roster(&[""]));
        let mut apply = |command| {
            system::apply(&mut writer, &command).unwrap();
            system::roster(&writer).unwrap()
        };
        let applicant = Applicant { incarnation: 8, address: "n2:1".into(), zone: String::new() };
        apply(Command::Nodes(NodeChange::Admit { applicant, replaces: None }));
        let current = apply(command(roster(&[""])));
        assert_eq!(current.level, FormatLevel::ONE);
        assert_eq!(apply(command(current)).level, FormatLevel::TWO);
    }
}

#[test]
fn a_low_level_names_the_nodes_in_its_way() {
    let held = Release { offered: FormatLevel::ONE, ..Release::current() };
    let releases = [Release::current(), Release::default(), held];
    let error = LevelTooLow::new(&roster(&[""; 4]), FormatLevel::TWO, |node| {
        releases.get(node.0 as usize - 1)
    });
    assert_eq!(
        error.to_string(),
        "the cluster has format level 1, not 2: upgrade node 2 (n2:1) to 0.5.0; remove \
         --hold-format-level from node 3 (n3:1); start or decommission node 4 (n4:1)"
    );
    let (next, current) = (FormatLevel::numbered(FormatLevel::LATEST.number() + 1), &releases[0]);
    let error = LevelTooLow::new(&roster(&[""]), next, |_| Some(current));
    assert_eq!(error.remedy(), "upgrade node 1 (n1:1)");
}

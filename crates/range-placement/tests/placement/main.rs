//! The system range's state machine, by golden scripts, and the placement of the first ranges.

mod levels;
mod planner;
mod recovery;
mod timeline;

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use goldenscript::Argument;
use quorate_disk::MemoryDisk;
use quorate_range_engine::{Config, Engine, Read, Writer};
use quorate_range_placement::system::{self, Command, Hold, NodeChange, Outcome, Recovery};
use quorate_range_placement::{
    Applicant, Ban, Bans, Descriptor, NodeNumber, NodeRecord, NodeState, Policy, RangeId, Roster,
    Span, Timestamp, Unavailable, WantedNumbers, WriterNumber,
};

fn roster(zones: &[&str]) -> Roster {
    let record = |(zone, number): (&&str, u32)| NodeRecord {
        number: NodeNumber(number),
        incarnation: 7,
        address: format!("n{number}:1"),
        zone: (*zone).to_owned(),
        state: NodeState::Active,
    };
    Roster::of_founders(1, zones.iter().zip(1..).map(record).collect())
}

struct Script(Writer);

impl goldenscript::Runner for Script {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        line: &goldenscript::Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let text = |at: usize| match &line.args[at] {
            Argument::Positional(value) | Argument::KeyValue(_, value) => value.clone(),
            other => panic!("unexpected {other}"),
        };
        let number = |at| text(at).parse::<u64>().expect("a number");
        let time = |at| Timestamp(number(at));
        let node = |at| NodeNumber(number(at) as u32);
        let command = match line.name.as_str() {
            "reserve" => Command::Reserve(time(0)),
            "name_range" => Command::NameRange,
            "raise" => Command::RaiseHorizon { wanted: time(0), now: time(1) },
            "hold" => Command::Hold(Hold { id: number(0), at: time(1), expires: time(2) }),
            "publish" => Command::Publish(vec![Arc::new(Descriptor {
                id: RangeId(number(0)),
                span: Span::new(text(1), text(2)),
                generation: number(3),
                ..roster(&[""]).first_range()
            })]),
            "look_up" => {
                let found = system::look_up(&self.0, text(0).as_bytes(), 2)?;
                return Ok(found.iter().map(|it| format!("{} {:?}\n", it.id, it.span)).collect());
            }
            "admit" => Command::Nodes(NodeChange::Admit {
                applicant: Applicant {
                    incarnation: number(0),
                    address: text(1),
                    zone: String::new(),
                },
                replaces: (line.args.len() > 2).then(|| node(2)),
            }),
            "decommission" => Command::Nodes(NodeChange::Decommission(node(0))),
            "recommission" => Command::Nodes(NodeChange::Recommission(node(0))),
            "remove" => Command::Nodes(NodeChange::Remove(node(0))),
            "policy" => {
                Command::SetPolicy(Policy { version: number(0), ..Policy::default() }.into())
            }
            "begin_recovery" => Command::BeginRecovery(Recovery {
                roster: roster(&["east"]).into(),
                lost: vec![node(0)],
                limit: time(1),
                last_range: RangeId(number(2)),
            }),
            "ban" => Command::Ban(Bans::from_iter([Ban { node: node(0), epoch: number(1) }])),
            "reserve_numbers" => Command::ReserveNumbers(WantedNumbers {
                at_least: WriterNumber(number(0)),
                count: number(1) as u32,
            }),
            "bans" => {
                let bans = system::bans(&self.0)?;
                return Ok(format!("version {}: {bans:?}", bans.version()));
            }
            "end_recovery" => Command::EndRecovery,
            "bytes" => {
                let Span { start, end } = system::stored_span();
                let rows = self.0.scan(&start, &end).map(Result::unwrap);
                return Ok(rows.map(|(key, value)| format!("{key:x} {value:x}\n")).collect());
            }
            other => return Err(format!("unknown command {other}").into()),
        };
        Ok(describe(system::apply(&mut self.0, &command)?))
    }
}

fn describe(outcome: Outcome) -> String {
    match outcome {
        Outcome::Roster(roster) => {
            let nodes = roster
                .nodes
                .iter()
                .map(|it| format!("{} {} {:?}", it.number, it.address, it.state));
            let version = roster.version;
            format!(
                "{}.{}: {}",
                version.recoveries,
                version.changes,
                Vec::from_iter(nodes).join(", ")
            )
        }
        Outcome::Refused(refusal) => refusal.to_string(),
        other => format!("{other:?}"),
    }
}

#[test]
fn the_system_range_follows_its_script() {
    let mut engine =
        Engine::create(Arc::new(MemoryDisk::new(0)), Path::new("data"), Config::tiny()).unwrap();
    system::found(&mut engine.writer, &roster(&["east"]));
    goldenscript::run(&mut Script(engine.writer), "tests/placement/scripts/system").unwrap();
}

#[test]
fn the_first_ranges_spread_over_zones() {
    let nodes = |range: Descriptor| Vec::from_iter(range.nodes().map(|node| node.0));
    let six = roster(&["a", "a", "a", "b", "b", "c"]);
    assert_eq!(nodes(six.first_range()), [1, 4, 6]);
    assert_eq!(nodes((*six.system).clone()), [1, 2, 4, 5, 6]);
    assert_eq!(nodes((*roster(&[""; 4]).system).clone()), [1, 2, 3]);
    assert_eq!(nodes(roster(&[""]).first_range()), [1]);
}

#[test]
fn a_split_leaves_keys_on_both_sides() {
    let mut left = roster(&[""]).first_range();
    let right = left.split_off("m".into(), RangeId(3)).unwrap();
    assert_eq!(format!("{:?} {:?}", left.span, right.span), r"[, m) [m, \xff)");
    for key in ["", "m", "x"] {
        assert_eq!(left.split_off(key.into(), RangeId(4)), None);
    }
    assert_eq!((left.generation, right.generation), (1, 1));
}

#[test]
fn a_lost_quorum_names_the_range_and_its_missing_nodes() {
    let nodes = [1, 2, 3].map(NodeNumber);
    let lost = Unavailable {
        range: RangeId(7),
        nodes: nodes.into(),
        missing: nodes[1..].into(),
        own_sickness: None,
        is_withheld: false,
        is_damaged: false,
    };
    assert_eq!(lost.to_string(), "range 7 on nodes 1, 2, 3 has no quorum: cannot reach nodes 2, 3");
}

#[test]
fn a_recovery_outranks_all_that_the_abandoned_nodes_decide() {
    let (mut recovered, mut abandoned) = (roster(&[""; 3]), roster(&[""; 3]));
    recovered.version.recoveries = 1;
    abandoned.version.changes = 9;
    Arc::make_mut(&mut abandoned.system).configuration = 9;
    assert_eq!(recovered.updated_by(&abandoned), None);
    assert_eq!(abandoned.updated_by(&recovered), Some(recovered));
}

#[test]
fn a_span_leaves_others_exactly_their_remaining_keys() {
    let span = |start: u8, end: u8| Span::new(vec![start], vec![end]);
    let whole = vec![span(1, 3), span(3, 4), span(6, 9)];
    for cut in (0..11).flat_map(|start| (0..11).map(move |end| span(start, end))) {
        let mut rest = whole.clone();
        cut.remove_from(&mut rest);
        assert!(rest.is_sorted() && !rest.iter().any(Span::is_empty), "{cut:?}");
        for key in 0..11 {
            let count = |spans: &[Span]| spans.iter().filter(|it| it.contains(&[key])).count();
            assert_eq!(count(&rest), if cut.contains(&[key]) { 0 } else { count(&whole) });
        }
    }
}

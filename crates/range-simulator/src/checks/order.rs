//! Places every call in the order of timestamps, and checks that order against real time.
//!
//! A call must come after all calls that ended before it began. Commits and snapshots name their
//! places. A read without a timestamp takes the earliest place that explains its rows, which leaves
//! the most room for later calls. So the check needs no search.

use std::collections::BTreeMap;

use quorate_range_placement::Timestamp;

use super::model::Model;
use super::{Checked, Checker, History, Moment, Read, ensure};

enum Place<'a> {
    Named(Timestamp),
    Wanted(&'a Read),
}

/// The latest place among some calls, and the client that has it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Floor {
    at: Timestamp,
    client: u64,
}

pub(super) fn check(history: &History, model: &Model<'_>) -> Checked {
    let commits = history.commits.iter().filter_map(|it| Some((it.call, it.timestamp()?)));
    let (mut calls, mut owners) = (Vec::new(), BTreeMap::new());
    for (call, at) in commits.chain(history.timestamps.iter().copied()) {
        if let Some(other) = owners.insert(at, call.client) {
            let finding = format!("c{other} and c{} both got the timestamp {at}", call.client);
            return Err(Checker::RealTime.violation(finding));
        }
        calls.push((call, Place::Named(at)));
    }
    for read in &history.reads {
        match read.moment {
            Moment::Snapshot(at) => model.check_read(read, at, Checker::Reads)?,
            Moment::Current => calls.push((read.call, Place::Wanted(read))),
        }
    }
    calls.sort_by_key(|(call, _)| call.ended);

    // `floors[n]` covers the first n calls.
    let mut floors = vec![Floor::default()];
    for (done, (call, place)) in calls.iter().enumerate() {
        let floor = floors[calls.partition_point(|(other, _)| other.ended < call.began)];
        let at = match *place {
            Place::Named(at) => {
                ensure!(
                    at > floor.at,
                    RealTime,
                    "c{} got the timestamp {at} after c{} had seen {}",
                    call.client,
                    floor.client,
                    floor.at
                );
                at
            }
            Place::Wanted(read) => earliest_place(model, read, floor.at)?,
        };
        floors.push(floors[done].max(Floor { at, client: call.client }));
    }
    Ok(())
}

fn earliest_place(model: &Model<'_>, read: &Read, floor: Timestamp) -> Checked<Timestamp> {
    let begun = model.commits.range(floor..).take_while(|(_, it)| it.call.began < read.call.ended);
    let mut places = [floor].into_iter().chain(begun.map(|(&at, _)| at));
    match places.find(|&at| model.explains(read, at)) {
        Some(at) => Ok(at),
        None => model.check_read(read, floor, Checker::Reads).map(|()| floor),
    }
}

//! What the playground draws of a cluster. `crates/console/web/src/playground/scene.ts` has the same
//! types.
//!
//! The page draws each message for at least 0.45 s. It shows up to 24 entries of each log, and the
//! terms of the last minute. A trace of the simulator has no timers, and its cut links and partial
//! partitions appear only as text.

use std::collections::VecDeque;

use quorate_console::now_ms;
use serde::Serialize;

use super::model::{Flight, MemberModel, Model, Note, Period};
use super::protocol::ElectionTimer;

#[derive(Serialize)]
pub(super) struct Scene<'a> {
    now_ms: u64,
    members: Vec<Member<'a>>,
    flights: Vec<&'a Flight>,
    periods: &'a VecDeque<Period>,
    notes: &'a VecDeque<Note>,
    /// The index of the entry that a story follows.
    marked: Option<u64>,
}

#[derive(Serialize)]
struct Member<'a> {
    name: &'a str,
    client_url: &'a str,
    role: &'a str,
    seat: &'static str,
    side: usize,
    delay_ms: u64,
    term: u64,
    vote: Option<usize>,
    last: u64,
    commit: u64,
    terms: &'a [u64],
    timer: Option<ElectionTimer>,
    /// `None` until it has reported.
    details: Option<Details>,
}

/// What a click on a member shows. Members are given by their position.
#[derive(Serialize)]
struct Details {
    leader: Option<usize>,
    durable: u64,
    applied: u64,
    /// On a leader: the last entry that each member is known to have.
    matched: Vec<Option<u64>>,
}

impl<'a> Scene<'a> {
    /// Has the messages after the first `flights_seen`.
    pub(super) fn of(model: &'a Model, flights_seen: usize) -> Self {
        let seen = model.flights.len().saturating_sub(model.flight_count - flights_seen);
        Self {
            now_ms: now_ms(),
            members: model.members.iter().map(|member| Member::of(member, model)).collect(),
            flights: model.flights.iter().skip(seen).collect(),
            periods: &model.periods,
            notes: &model.notes,
            marked: model.staging.and_then(|staging| Some(staging.marked?.0)),
        }
    }

    /// A table for the command line.
    pub(super) fn table(&self) -> String {
        let mut text = String::from("MEMBER  ROLE           TERM  LAST      COMMIT    FAULTS\n");
        for Member { name, role, term, last, commit, side, delay_ms, .. } in &self.members {
            let apart = self.members.iter().filter(|other| other.side != *side);
            let faults = faults(apart.map(|other| other.name), *delay_ms);
            let row = format!("{name:<7} {role:<14} {term:<5} {last:<9} {commit:<9} {faults}");
            text.extend([row.trim_end(), "\n"]);
        }
        text
    }
}

/// The faults of the network, in words. `apart` are the names on the other side of a partition.
pub(super) fn faults<'a>(apart: impl Iterator<Item = &'a str>, delay_ms: u64) -> String {
    let apart = Vec::from_iter(apart).join(" ");
    let faults = [
        (!apart.is_empty()).then(|| format!("cut off from {apart}")),
        (delay_ms > 0).then(|| format!("slowed by {delay_ms} ms")),
    ];
    Vec::from_iter(faults.into_iter().flatten()).join(", ")
}

impl<'a> Member<'a> {
    fn of(member: &'a MemberModel, model: &Model) -> Self {
        let report = member.report.as_ref();
        // A member that joins or leaves learns its own seat late.
        let known = model.leader().and_then(|leader| model.members[leader].live()).or(report);
        let seat = match report.zip(known) {
            Some((own, known)) if known.learners.contains(&own.id) => "learner",
            Some((own, known)) if !known.voters.is_empty() && !known.voters.contains(&own.id) => {
                "none"
            }
            None if !member.has_process && model.staging.is_some() => "none",
            _ => "voter",
        };
        Self {
            name: &member.name,
            client_url: &member.client_url,
            role: member.role(),
            seat,
            side: member.side,
            delay_ms: member.delay_ms,
            term: report.map_or(0, |it| it.term),
            vote: report.and_then(|it| model.position_of(it.vote?)),
            last: report.map_or(0, |it| it.last),
            commit: report.map_or(0, |it| it.commit),
            terms: report.map_or(&[], |it| &it.terms),
            timer: member.live().and_then(|it| it.timer),
            details: report.map(|report| {
                let matched =
                    |of: &MemberModel| report.matched.get(&of.report.as_ref()?.id).copied();
                Details {
                    leader: report.leader.and_then(|id| model.position_of(id)),
                    durable: report.durable,
                    applied: report.applied,
                    matched: model.members.iter().map(matched).collect(),
                }
            }),
        }
    }
}

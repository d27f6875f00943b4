//! Describes steps for reports.

use std::fmt::Write as _;

use quorate_raft::{LogIndex, Persist};

use super::disk::Write;
use super::graph::{Action, Graph, World};
use super::member::{Member, What};
use crate::trace::{Run, Shown};

/// Describes a step and the new state of its member.
pub(crate) fn described(
    graph: &Graph,
    before: &World,
    action: Action,
    after: Option<&World>,
) -> String {
    let member = graph.member(before.situation.members[action.place]);
    let name = member.node.id();
    let mut line = match action.what {
        What::Deliver(number) => {
            let envelope = &graph.network.wire(number).envelope;
            format!("{name} <- {} {}", envelope.from, Shown(envelope))
        }
        What::WriteDone => match member.writes.front() {
            Some(Write::Persist { persist, .. }) => {
                format!("{name} has written {}", written(persist))
            }
            Some(Write::Compact(snapshot)) => {
                format!("{name} has cut its log on disk up to {}", snapshot.last)
            }
            None => format!("{name} has nothing to write"),
        },
        What::Crash => format!("{name} crashes and starts again"),
        What::TimeOut if member.node.leader() == Some(name) => {
            format!("{name} has not heard a majority for long")
        }
        What::TimeOut => format!("{name} stands for election"),
        What::Doubt => format!("{name} has not heard of its leader for long"),
        What::Copy => format!("the disk of {name} is copied"),
        What::Restore => format!("{name} starts from its copy"),
        What::Hear(number) => {
            let answer = graph.network.answers.get(number);
            format!("{name} asks {}, and hears T{} log ..{}", answer.from, answer.term, answer.last)
        }
        What::Skip => format!("{name} skips unstarted learners"),
        What::Beat => format!("{name} sends heartbeats"),
        What::Propose(number) => format!("{name} is asked for command {number}"),
        What::Change(number) => {
            format!("{name} is asked for {}", graph.bounds.changes[usize::from(number)])
        }
        What::Transfer(to) => format!("{name} is asked to hand over to n{}", to + 1),
        What::Read(number) => format!("{name} is asked for read {number}"),
        What::Compact(index) => format!("{name} compacts its log up to {index}"),
        What::SnapshotSent(to) => format!("{name} hears that its snapshot has reached n{}", to + 1),
        What::SnapshotFailed(to) => format!("{name} gives up its snapshot for n{}", to + 1),
        What::Install => format!("{name} installs a snapshot"),
    };
    if let Some(after) = after {
        let now = graph.member(after.situation.members[action.place]);
        if before.situation.members[action.place] != after.situation.members[action.place] {
            line.push_str(&summary(now));
        }
    }
    line
}

fn written(persist: &Persist) -> String {
    let vote = persist.hard_state.map(|hard_state| match hard_state.vote {
        Some(vote) => format!("T{} vote {vote} ", hard_state.term),
        None => format!("T{} ", hard_state.term),
    });
    let snapshot = persist.snapshot.as_ref().map(|snapshot| format!("snapshot {} ", snapshot.last));
    let entries = Run::new(persist.entries.first(), persist.entries.last());
    format!("{}{}{entries}", vote.unwrap_or_default(), snapshot.unwrap_or_default())
}

fn summary(member: &Member) -> String {
    let status = member.node.status();
    let (role, last, commit) = (status.role, status.last, status.commit);
    let mut text = format!(" => {:?} T{} log ..{last} commit {commit}", role.role, role.term);
    if status.compacted.index > LogIndex(0) {
        let _ = write!(text, " snapshot {} applied {}", status.compacted, status.applied);
    }
    if !member.writes.is_empty() {
        let durable = member.disk.entries.last().map_or_else(Default::default, |entry| entry.id);
        let _ = write!(text, " (disk T{} ..{durable})", member.disk.hard_state.term);
    }
    text
}

//! Collects the checksums that all members had at one position of the log, and finds the members
//! that differ.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::Revision;
use quorate_node::transport::{ChecksumQuestion, ChecksumRequest, Checksums};
use quorate_raft::{Configuration, NodeId};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::etcd::error::ApiError;
use crate::etcd::gate::Gate;
use crate::etcd::hash::hash;
use crate::machine::{Alarm, AlarmKind, Alarms, KvMachine};

/// Questions of peers that a member works on at a time, and questions that wait. Further ones get
/// no answer.
const QUESTIONS_MAX: usize = 8;
/// A peer may take this many times as long as this member, in addition to the request timeout.
const SLOWER_MAX: u32 = 4;

/// The answers of the members to one question.
#[derive(Debug)]
pub(super) struct Survey {
    /// The revision and checksum of each member that answered.
    answers: BTreeMap<NodeId, (Revision, u64)>,
    configuration: Configuration,
    alarms: Arc<Alarms>,
    /// The last compaction before the question.
    pub(super) compact_revision: Revision,
}

impl Survey {
    /// Asks for the running checksums of all changes.
    pub(super) async fn of_digests(gate: &Gate) -> Result<Self, ApiError> {
        Self::take(gate, false).await
    }

    /// Asks for the checksums of all keys and values.
    pub(super) async fn of_contents(gate: &Gate) -> Result<Self, ApiError> {
        Self::take(gate, true).await
    }

    async fn take(gate: &Gate, with_contents: bool) -> Result<Self, ApiError> {
        let begin = |machine: &KvMachine| {
            let survey = Self {
                answers: BTreeMap::new(),
                configuration: machine.configuration().clone(),
                alarms: Arc::clone(machine.alarms()),
                compact_revision: machine.kv().compact_revision(),
            };
            (survey, machine.fingerprints().last_index())
        };
        let (mut survey, changed) = gate.read(false, begin).await?;
        // A restarted peer knows nothing from before its start, so the latest index is best.
        let question = ChecksumQuestion { index: changed.max(gate.status().commit), with_contents };
        let own = gate.info().member_id;
        let peers = survey.configuration.members.keys().filter(|&&member| member != own);
        let asked: Vec<_> =
            peers.map(|&peer| (peer, gate.handle().ask_checksums(peer, question))).collect();
        let began = Instant::now();
        survey.add(own, question, checksums(gate, question).await);
        let patience = Duration::from_millis(gate.info().limits.request_timeout_ms);
        let deadline = began + began.elapsed() * SLOWER_MAX + patience;
        for (peer, answer) in asked {
            survey.add(
                peer,
                question,
                timeout_at(deadline, answer).await.ok().and_then(Result::ok),
            );
        }
        Ok(survey)
    }

    fn add(&mut self, member: NodeId, question: ChecksumQuestion, answer: Option<Checksums>) {
        let Some(Checksums { fingerprint, contents }) = answer else { return };
        let checksum =
            if question.with_contents { contents.map(u64::from) } else { Some(fingerprint.digest) };
        self.answers.extend(checksum.map(|checksum| (member, (fingerprint.revision, checksum))));
    }

    /// Whether all members answered.
    pub(super) fn is_complete(&self) -> bool {
        self.answers.len() == self.configuration.members.len()
    }

    /// Whether all members answered that answered in `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        other.answers.keys().all(|member| self.answers.contains_key(member))
    }

    /// Whether the member had the alarm CORRUPT before the question.
    pub(super) fn has_alarm(&self, NodeId(member): NodeId) -> bool {
        self.alarms.iter().any(|alarm| alarm == Alarm { kind: AlarmKind::Corrupt, member })
    }

    /// Whether the member has the answer of most voters. `None` without either answer.
    pub(super) fn agrees_with_majority(&self, member: NodeId) -> Option<bool> {
        let common = self.answers.values().find(|answer| self.has_majority(answer))?;
        Some(self.answers.get(&member)? == common)
    }

    fn has_majority(&self, answer: &(Revision, u64)) -> bool {
        let voters = &self.configuration.voters;
        let votes = voters.iter().filter(|&voter| self.answers.get(voter) == Some(answer));
        votes.count() > voters.len() / 2
    }

    /// If any answers differ, the members whose answer is not that of a majority of the voters.
    pub(super) fn suspects(&self) -> Vec<NodeId> {
        let is_trusted = |answer| {
            self.has_majority(answer) || self.answers.values().all(|other| other == answer)
        };
        let suspects = self.answers.iter().filter(|&(_, answer)| !is_trusted(answer));
        suspects.map(|(&member, _)| member).collect()
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (member, (revision, checksum))) in self.answers.iter().enumerate() {
            let separator = if place == 0 { "" } else { ", " };
            write!(formatter, "{separator}{:x}: {checksum} at revision {}", member.0, revision.0)?;
        }
        Ok(())
    }
}

/// Answers the questions of peers.
pub(super) async fn answer_peers(gate: Arc<Gate>) {
    let Some(mut requests) = gate.handle().checksum_requests(QUESTIONS_MAX) else { return };
    let mut answering = JoinSet::new();
    while let Some(ChecksumRequest { question, mut respond }) = requests.recv().await {
        if answering.len() == QUESTIONS_MAX {
            answering.join_next().await;
        }
        let gate = Arc::clone(&gate);
        answering.spawn(async move {
            let answer = tokio::select! {
                answer = checksums(&gate, question) => answer,
                () = respond.closed() => None,
            };
            if let Some(answer) = answer {
                let _ = respond.send(answer);
            }
        });
    }
}

/// This member's answer. `None` if it is cut off, far behind or far ahead, or if a compaction
/// overtakes the read.
async fn checksums(gate: &Gate, question: ChecksumQuestion) -> Option<Checksums> {
    // The entry was committed before this read began, so the read waits until it is applied.
    let look_up = move |machine: &KvMachine| machine.fingerprints().at(question.index);
    let fingerprint = gate.read(false, look_up).await.ok()??;
    let contents = match question.with_contents {
        true => Some(hash(gate, fingerprint.revision).await.ok()?.value),
        false => None,
    };
    Some(Checksums { fingerprint, contents })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members 1 to 3 vote, later ones are learners. A checksum of 0 stands for no answer.
    fn suspects(checksums: &[u64]) -> Vec<u64> {
        let answers = (1..).zip(checksums).filter(|&(_, &checksum)| checksum != 0);
        let survey = Survey {
            answers: answers.map(|(id, &checksum)| (NodeId(id), (Revision(1), checksum))).collect(),
            configuration: Configuration::of_voters((1..=3).map(NodeId)),
            alarms: Arc::default(),
            compact_revision: Revision(0),
        };
        survey.suspects().into_iter().map(|member| member.0).collect()
    }

    #[test]
    fn a_majority_of_the_voters_decides_which_members_differ() {
        assert!(suspects(&[7, 7, 7]).is_empty());
        assert!(suspects(&[7, 0, 0]).is_empty(), "silence is no difference");
        assert_eq!(suspects(&[8, 7, 7]), [1]);
        assert_eq!(suspects(&[8, 7, 7, 8, 8]), [1, 4, 5], "learners copy from any member");
        assert_eq!(suspects(&[8, 7, 0]), [1, 2], "either could be wrong");
        assert_eq!(suspects(&[7, 8, 9]), [1, 2, 3]);
    }
}

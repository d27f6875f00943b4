//! Collects the checksums that all members had at one position of the log, and finds the members
//! that differ.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::Revision;
use quorate_raft::{Configuration, LogIndex, NodeId};
use quorate_store_group::transport::{
    ChecksumQuestion, ChecksumRequest, Checksums, Questions as _, StateDigestRequest,
};
use quorate_store_service::{Consistency, Gate, ServiceError};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::etcd::hash::hash;
use crate::machine::{Alarm, AlarmKind, Alarms, KvMachine};

/// Questions of peers that a member works on at a time, and questions that wait. Further ones get
/// no answer.
const QUESTIONS_MAX: usize = 8;
/// A peer may take this many times as long as this member, in addition to the request timeout.
const SLOWER_MAX: u32 = 4;

/// The answer of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Answer {
    /// The revision of the keys, if the checksum is about them.
    revision: Option<Revision>,
    checksum: u64,
}

/// The answers of the members to one question.
#[derive(Debug)]
pub(super) struct Survey {
    answers: BTreeMap<NodeId, Answer>,
    configuration: Configuration,
    alarms: Arc<Alarms>,
    /// The last compaction before the question.
    pub(super) compact_revision: Revision,
}

/// What the checksum of the keys covers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Checked {
    Changes,
    Contents,
}

impl Survey {
    /// Asks for the running checksums of all changes.
    pub(super) async fn of_digests(gate: &Gate) -> Result<Self, ServiceError> {
        Self::of_keys(gate, Checked::Changes).await
    }

    /// Asks for the checksums of all keys and values.
    pub(super) async fn of_contents(gate: &Gate) -> Result<Self, ServiceError> {
        Self::of_keys(gate, Checked::Contents).await
    }

    /// Asks for the checksums of the registry, users, roles and leases, which cost no read.
    pub(super) async fn of_state(gate: &Gate) -> Result<Self, ServiceError> {
        let ask = |peer, index| gate.handle().ask_state_digest(peer, index);
        let answer = |checksum| Some(Answer { revision: None, checksum });
        Self::take(gate, ask, |index| state_digest(gate, index), answer).await
    }

    async fn of_keys(gate: &Gate, checked: Checked) -> Result<Self, ServiceError> {
        let with_contents = checked == Checked::Contents;
        let question = |index| ChecksumQuestion { index, with_contents };
        let ask = |peer, index| gate.handle().ask_checksums(peer, question(index));
        let answer = |Checksums { fingerprint, contents }| {
            let checksum = if with_contents { contents?.into() } else { fingerprint.digest };
            Some(Answer { revision: Some(fingerprint.revision), checksum })
        };
        Self::take(gate, ask, |index| checksums(gate, question(index)), answer).await
    }

    /// Collects the replies of the peers and of this member for one index.
    async fn take<Reply, Own: Future<Output = Option<Reply>>>(
        gate: &Gate,
        ask_peer: impl Fn(NodeId, LogIndex) -> oneshot::Receiver<Reply>,
        ask_self: impl FnOnce(LogIndex) -> Own,
        answer: impl Fn(Reply) -> Option<Answer>,
    ) -> Result<Self, ServiceError> {
        let begin = |machine: &KvMachine| {
            let survey = Self {
                answers: BTreeMap::new(),
                configuration: machine.configuration().clone(),
                alarms: Arc::clone(machine.alarms()),
                compact_revision: machine.kv().compact_revision(),
            };
            (survey, machine.fingerprints().last_index())
        };
        let (mut survey, changed) = gate.read(Consistency::Linearizable, begin).await?;
        // A restarted peer knows nothing from before its start, so the latest index is best.
        let index = changed.max(gate.status().commit);
        let own = gate.info().member_id;
        let peers = survey.configuration.members.keys().filter(|&&member| member != own);
        let asked: Vec<_> = peers.map(|&peer| (peer, ask_peer(peer, index))).collect();
        let began = Instant::now();
        survey.answers.extend(ask_self(index).await.and_then(&answer).map(|answer| (own, answer)));
        let patience = Duration::from_millis(gate.info().limits.request_timeout_ms);
        let deadline = began + began.elapsed() * SLOWER_MAX + patience;
        for (peer, reply) in asked {
            let reply = timeout_at(deadline, reply).await.ok().and_then(Result::ok);
            survey.answers.extend(reply.and_then(&answer).map(|answer| (peer, answer)));
        }
        Ok(survey)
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

    fn has_majority(&self, answer: &Answer) -> bool {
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
        for (place, (member, Answer { revision, checksum })) in self.answers.iter().enumerate() {
            let separator = if place == 0 { "" } else { ", " };
            write!(formatter, "{separator}{:x}: {checksum}", member.0)?;
            if let Some(Revision(revision)) = revision {
                write!(formatter, " at revision {revision}")?;
            }
        }
        Ok(())
    }
}

/// Answers the questions of peers.
pub(super) async fn answer_peers(gate: Arc<Gate>) {
    let Some(requests) = gate.handle().checksum_requests(QUESTIONS_MAX) else { return };
    tokio::join!(
        answer_about_state(&gate, requests.of_state),
        answer_about_keys(&gate, requests.of_keys)
    );
}

async fn answer_about_state(gate: &Gate, mut requests: mpsc::Receiver<StateDigestRequest>) {
    while let Some(request) = requests.recv().await {
        if !request.respond.is_closed()
            && let Some(digest) = state_digest(gate, request.index).await
        {
            let _ = request.respond.send(digest);
        }
    }
}

/// As [`checksums`].
async fn state_digest(gate: &Gate, index: LogIndex) -> Option<u64> {
    let look_up = move |machine: &KvMachine| machine.fingerprints().state_digest_at(index);
    gate.read(Consistency::Linearizable, look_up).await.ok()?
}

async fn answer_about_keys(gate: &Arc<Gate>, mut requests: mpsc::Receiver<ChecksumRequest>) {
    let mut answering = JoinSet::new();
    while let Some(ChecksumRequest { question, mut respond }) = requests.recv().await {
        if answering.len() == QUESTIONS_MAX {
            answering.join_next().await;
        }
        let gate = Arc::clone(gate);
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
    let fingerprint = gate.read(Consistency::Linearizable, look_up).await.ok()??;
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
            answers: answers
                .map(|(id, &checksum)| (NodeId(id), Answer { revision: None, checksum }))
                .collect(),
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

//! Decides which process may speak for a member, when copies of its directory exist.
//!
//! Raft is safe only if each member is one process that forgets nothing. A copy of a directory gives a
//! member a second process, which lacks the votes that the original has cast since. Each handshake
//! therefore carries a [`Claim`], and the receiver runs one [`Admission`] for it. The machine does no IO:
//! its host carries out each [`Effect`], and reports the result as the next [`Event`]. Both transports and
//! both simulators are such hosts.
//!
//! # Example
//!
//! Member B runs with epoch 0. An operator starts a copy of its directory on another machine. The copy
//! takes epoch 1, and calls member A to ask what B may have promised.
//!
//! 1. A knows epoch 0 of B, so the caller may have a rival. A probes B's recorded address.
//! 2. If the original answers there, A refuses the copy, which [stops](Own::heed).
//! 3. Say that the probe times out, because the original is paused. A notes epoch 1, ends the original's
//!    connections, and stores its mark.
//! 4. A admits the copy, and answers its question.
//! 5. The original wakes up, and calls A with epoch 0. A refuses it as outdated, also after a crash. The
//!    original stops, and starts again as a doubtful member.
//!
//! ```text
//!   Claim --may have a rival--> Probe --Answer, Timeout--> Store --Stored--> Admit
//!     '-------------------------otherwise--------------------^
//!   Each event can also lead to Refuse.
//! ```
//!
//! # Why it is safe
//!
//! 1. **The receiver's disk has the caller's epoch before the caller gets an answer.** A copy votes only
//!    after all members have answered it. So by then, no member can hear the original any more.
//! 2. **Each step judges by the mark of that moment.** Handshakes run side by side, and another one can
//!    admit a later copy while this one waits for a probe or for the disk.
//! 3. **A process takes no message that is meant for another copy of its directory.** It would count that
//!    copy's votes and acknowledgements as its own.
//! 4. **Only the answer to its own call stops a process.** Any clone can call.
//!
//! No rule rests on the probe: it only keeps a running original in its place. A host may drop an
//! admission at any step, as a crash does, if it gives the caller no answer.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::NodeId;

use crate::elections::Position;
use crate::mark::{Claim, Epoch, Mark, Objection, Verdict};

/// The judgement of one claim in a handshake.
#[derive(Clone, Debug)]
pub struct Admission {
    /// The incarnation of the caller's directory.
    peer: u64,
    caller: Caller,
    claim: Claim,
    /// The effect whose result is the next event.
    awaited: Option<Effect>,
}

/// The process that judges, at the moment of one step.
#[derive(Debug)]
pub struct Own<'a> {
    /// The mark in its memory. The host locks it for the whole step.
    pub mark: &'a mut Mark,
    /// The epoch with which it has started.
    pub epoch: Epoch,
    pub position: Position,
}

/// What the caller is to the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    Member,
    /// The receiver has not checked that it is a member. It is judged, but changes no mark.
    Guest,
}

/// Whether another process of the caller's member has a connection to the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherProcess {
    Absent,
    /// Its connection is open, which a connection also stays after a power failure.
    Connected,
    /// Its connection has just carried a heartbeat, so the process runs.
    Heard,
}

/// What has happened in a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The claim has arrived. This is the first event.
    Claim,
    /// A process with the caller's cluster and incarnation has answered the probe with this claim.
    Answer(Claim),
    /// No such process has answered the probe in time.
    Timeout,
    /// The disk has the epoch that the mark in memory has for the caller.
    Stored,
}

/// What the host must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Ask the recorded address of the caller's member for its claim.
    Probe,
    /// Make the caller's epoch durable, unless it is already. Before the caller learns anything from
    /// the log, also end the connections of its member's other processes.
    Store,
    /// Accept the caller. This ends the admission.
    Admit,
    /// Send the caller this reason. This ends the admission.
    Refuse(Objection),
}

/// How a caller knows the address that has refused it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// From its member list or its settings.
    Recorded,
    /// Only from a peer's report.
    Reported,
}

/// The outcome of a member's own call to a peer.
#[derive(Clone, Copy, Debug)]
pub struct Outcome<'a> {
    pub peer: NodeId,
    /// `None` unless the peer has refused, and the caller [believes](Source::is_believed_by) it.
    pub objection: Option<Objection>,
    /// The voters in the caller's latest member list.
    pub voters: &'a BTreeSet<NodeId>,
    /// For a new epoch.
    pub random: u64,
}

/// The voters whose latest answer was [`Objection::Fork`], each with the epoch that it knows of the caller.
#[derive(Clone, Debug, Default)]
pub struct Forks(BTreeMap<NodeId, Epoch>);

impl Admission {
    /// For the caller whose directory has the incarnation `peer`.
    pub fn new(peer: u64, caller: Caller, claim: Claim) -> Self {
        Self { peer, caller, claim, awaited: None }
    }

    pub fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Takes one step.
    ///
    /// # Panics
    /// The event is not the result of the last effect.
    pub fn step(&mut self, mut own: Own<'_>, other: OtherProcess, event: &Event) -> Effect {
        let cause = match event {
            Event::Claim => None,
            Event::Answer(_) | Event::Timeout => Some(Effect::Probe),
            Event::Stored => Some(Effect::Store),
        };
        assert_eq!(self.awaited, cause, "an admission gets {event:?} out of turn");
        let effect = self.decide(&mut own, other, event).unwrap_or_else(Effect::Refuse);
        self.awaited = Some(effect);
        effect
    }

    fn decide(
        &self,
        own: &mut Own<'_>,
        other: OtherProcess,
        event: &Event,
    ) -> Result<Effect, Objection> {
        let Self { peer, claim, .. } = self;
        own.check_running()?;
        match event {
            Event::Claim => {
                // A fork goes first. Its side must raise the alarm, and not exit as a mere duplicate.
                let ours = own.mark.claim(0, own.position, *peer);
                if ours.is_fork_of(claim) {
                    return Err(Objection::Fork(ours.peer_epoch));
                }
                // A copy by blocks can have its original's epoch. Then only the connection shows it.
                if claim.epoch != ours.peer_epoch || other != OtherProcess::Absent {
                    return Ok(Effect::Probe);
                }
            }
            Event::Answer(resident) if own.mark.is_rival(*peer, claim, resident) => {
                return Err(Objection::Duplicate);
            }
            Event::Answer(_) | Event::Timeout => {}
            Event::Stored => {
                // Another handshake may have admitted a later copy during the write.
                return own.mark.admit(own.position, *peer, claim).map(|()| Effect::Admit);
            }
        }
        // No rival is at the recorded address, but one runs elsewhere. It may also be the caller's
        // predecessor, which has just crashed. So the caller waits, and does not exit.
        if other == OtherProcess::Heard {
            return Err(Objection::Later);
        }
        if self.caller == Caller::Guest {
            return own.mark.clone().admit(own.position, *peer, claim).map(|()| Effect::Admit);
        }
        own.mark.admit(own.position, *peer, claim)?;
        assert_eq!(own.mark.epoch_of(*peer), claim.epoch, "the mark has learned the epoch");
        // Even a known epoch may not be durable yet, because another handshake has just brought it.
        Ok(Effect::Store)
    }
}

impl Own<'_> {
    /// Judges a claim between the messages of an admitted peer, and learns from it.
    ///
    /// # Errors
    /// The host must end the connection before its next message.
    pub fn renew(self, peer: u64, claim: &Claim) -> Result<(), Objection> {
        self.check_running()?;
        // Only a handshake may bring a later epoch, because it probes and stores.
        if claim.epoch > self.mark.epoch_of(peer) {
            return Err(Objection::Later);
        }
        self.mark.admit(self.position, peer, claim)
    }

    /// Handles a [believed](Source::is_believed_by) refusal of this process's own call. With a verdict,
    /// the host must stop the process, and store the mark for the next start.
    pub fn heed(self, objection: Objection, random: u64) -> Option<Verdict> {
        let verdict = match objection {
            Objection::Duplicate => {
                self.mark.note_duplicate(random);
                Verdict::Duplicate
            }
            Objection::Outdated(known) => {
                self.mark.overtake(known, random);
                Verdict::Outdated
            }
            Objection::Fork(_) | Objection::ReceiverReplaced | Objection::Later => return None,
        };
        assert!(self.mark.is_doubtful, "the next start must ask what the other copy has done");
        Some(verdict)
    }

    /// Stopping takes time, in which the mark already has the epoch of the next start. By that epoch,
    /// the process would pass for the latest copy, and take the messages for its rival.
    fn check_running(&self) -> Result<(), Objection> {
        if self.mark.epoch == self.epoch { Ok(()) } else { Err(Objection::Later) }
    }
}

impl Source {
    /// Whether a refusal from there may stop the caller. A member of a clone can report its address
    /// too, and must not stop a member that serves. A doubtful member does not serve, and may know no
    /// other address.
    pub fn is_believed_by(self, caller: &Mark) -> bool {
        self == Self::Recorded || caller.is_doubtful
    }
}

impl Forks {
    /// As [`Own::heed`], and also stops a member that most voters refuse because of a fork.
    pub fn heed(&mut self, own: Own<'_>, outcome: Outcome<'_>) -> Option<Verdict> {
        let Outcome { peer, objection, voters, random } = outcome;
        let Some(Objection::Fork(known)) = objection else {
            self.0.remove(&peer);
            return own.heed(objection?, random);
        };
        self.0.insert(peer, known);
        self.0.retain(|id, _| voters.contains(id));
        own.mark.judge_fork(own.position, &self.0, voters.len())
    }
}

//! Admits one process for each member, and keeps forks apart. `quorate_raft_founding::admission`
//! decides, and has an example. This module does the IO between its steps: it probes addresses, ends
//! connections, and waits for the disk.
//!
//! Only the receiver of a connection judges. Answers that travel the other way count only while their
//! sender is also admitted as a caller. A connection may be idle, as between two followers.
//! So an open connection never proves that its process still runs.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_raft::NodeId;
use quorate_raft_founding::admission::{
    Admission, Caller, Effect, Event, Forks, OtherProcess, Outcome,
};
use quorate_raft_founding::mark::{Claim, Objection, Verdict};

use super::handshake::{Hello, Purpose, Refusal};
use super::inbound::{Inbound, InboundError};
use super::probe;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::mark::OwnMark;
use crate::random_u64;

pub(super) struct Claims {
    mark: Arc<OwnMark>,
    forks: Mutex<Forks>,
}

impl Claims {
    pub(super) fn new(mark: Arc<OwnMark>) -> Self {
        Self { mark, forks: Mutex::default() }
    }

    /// Judges a caller that has passed all other checks.
    pub(super) async fn admit(
        &self,
        inbound: &Inbound,
        hello: &Hello,
        claim: &Claim,
    ) -> Result<Result<(), Refusal>, InboundError> {
        // The sender of a member list need not be a member.
        let caller = if hello.purpose == Purpose::Tell { Caller::Guest } else { Caller::Member };
        let mut admission = Admission::new(hello.incarnation.0, caller, claim.clone());
        let mut event = Event::Claim;
        loop {
            let other = match inbound.lock().connected_process(hello.sender) {
                Some(process) if process != claim.process => OtherProcess::Connected,
                _ => OtherProcess::Absent,
            };
            event = match self.mark.judge(|own| admission.step(own, other, &event)) {
                Effect::Probe => probe_member(inbound, hello).await,
                Effect::Store => {
                    inbound.lock().admit_process(hello.sender, Some(claim.process));
                    self.mark.store_epoch_of(hello.incarnation.0).await?;
                    Event::Stored
                }
                Effect::Admit => return Ok(Ok(())),
                Effect::Refuse(objection) => return Ok(Err(objection.into())),
            };
        }
    }

    /// Handles a claim between the messages of an admitted peer.
    pub(super) fn renew(&self, peer: Incarnation, claim: &Claim) -> Result<(), Refusal> {
        Ok(self.mark.judge(|own| own.renew(peer.0, claim))?)
    }

    /// Handles the outcome of a call to a peer. Returns why this member must stop, if it must.
    pub(super) fn called(
        &self,
        inbound: &Inbound,
        peer: NodeId,
        refusal: Option<Refusal>,
    ) -> Option<Verdict> {
        let voters = inbound.lock().latest.voters.clone();
        let objection = refusal.and_then(Refusal::objection);
        let outcome = Outcome { peer, objection, voters: &voters, random: random_u64() };
        let mut forks = self.forks.lock().unwrap_or_else(PoisonError::into_inner);
        self.mark.judge(|own| forks.heed(own, outcome))
    }
}

/// Asks all recorded addresses of the caller's member. The first answer of that member counts.
async fn probe_member(inbound: &Inbound, hello: &Hello) -> Event {
    let member = inbound.lock().admitted.members.get(&hello.sender).map(Description::of);
    let mut probes = probe::all(inbound, member.unwrap_or_default().peer_urls);
    while let Some(probed) = probes.join_next().await {
        let Ok(Some(probe::Resident { greeting, .. })) = probed else { continue };
        let resident = &greeting.introduction;
        if resident.cluster == hello.cluster && resident.disk == hello.incarnation.disk() {
            // A resident without a claim is refused as a peer, but it still runs as this member.
            return Event::Answer(greeting.claim.unwrap_or_default());
        }
    }
    Event::Timeout
}

impl Refusal {
    /// The objection, if it is one that can stop the caller.
    pub(super) fn objection(self) -> Option<Objection> {
        match self {
            Self::Fork { known } => Some(Objection::Fork(known)),
            Self::Duplicate => Some(Objection::Duplicate),
            Self::Outdated { known } => Some(Objection::Outdated(known)),
            _ => None,
        }
    }
}

impl From<Objection> for Refusal {
    fn from(objection: Objection) -> Self {
        match objection {
            Objection::Fork(known) => Self::Fork { known },
            Objection::Duplicate => Self::Duplicate,
            Objection::Outdated(known) => Self::Outdated { known },
            // After either, the caller tries its other addresses, and later this one again.
            Objection::ReceiverReplaced | Objection::Later => Self::OtherCopy,
        }
    }
}

//! Admits one process for each member, and keeps forks apart. `quorate_raft_founding::mark` decides.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_raft::NodeId;
use quorate_raft_founding::mark::{Claim, Epoch, Objection, Verdict};

use super::handshake::{Hello, Purpose, Refusal};
use super::inbound::{Inbound, InboundError};
use super::probe;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::mark::OwnMark;
use crate::random_u64;

pub(super) struct Claims {
    mark: Arc<OwnMark>,
    /// The peers whose latest answer was [`Objection::Fork`].
    forks: Mutex<BTreeMap<NodeId, Epoch>>,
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
        let (peer, connected) =
            (hello.incarnation.0, inbound.lock().connected_process(hello.sender));
        let own = self.mark.claim(peer);
        let verdict = if own.is_fork_of(claim) {
            Err(Objection::Fork(own.peer_epoch))
        } else if self.mark.read(|mark| mark.may_have_rival(peer, claim, connected))
            && self.finds_rival(inbound, hello, claim).await
        {
            Err(Objection::Duplicate)
        } else if hello.purpose == Purpose::Tell {
            // The sender of a list need not be a member, so it must not change the mark.
            self.mark.read(|mark| mark.clone().admit(own.position, peer, claim))
        } else {
            let verdict = self.mark.admit(peer, claim);
            if verdict.is_ok() {
                inbound.lock().admit_process(hello.sender, Some(claim.process));
                self.mark.store_epoch_of(peer).await?;
            }
            verdict
        };
        Ok(verdict.map_err(Refusal::from))
    }

    async fn finds_rival(&self, inbound: &Inbound, hello: &Hello, caller: &Claim) -> bool {
        let member = inbound.lock().admitted.members.get(&hello.sender).map(Description::of);
        let mut probes = probe::all(inbound, member.unwrap_or_default().peer_urls);
        while let Some(probed) = probes.join_next().await {
            let Ok(Some(probe::Resident { greeting, .. })) = probed else { continue };
            if greeting.introduction.disk == hello.incarnation.disk() {
                // A resident without a claim is refused as a peer, but it still runs as this member.
                let (peer, resident) = (hello.incarnation.0, greeting.claim.unwrap_or_default());
                return self.mark.read(|mark| mark.is_rival(peer, caller, &resident));
            }
        }
        false
    }

    /// Handles a claim between the messages of an admitted peer.
    pub(super) fn renew(&self, peer: Incarnation, claim: &Claim) -> Result<(), Refusal> {
        Ok(self.mark.admit(peer.0, claim)?)
    }

    /// Handles the outcome of a call to a peer. Returns why this member must stop, if it must.
    pub(super) fn called(
        &self,
        inbound: &Inbound,
        peer: NodeId,
        refusal: Option<Refusal>,
    ) -> Option<Verdict> {
        let mut forks = self.lock_forks();
        forks.remove(&peer);
        match refusal? {
            Refusal::Duplicate => {
                self.mark.note_duplicate();
                Some(Verdict::Duplicate)
            }
            Refusal::Outdated { known } => {
                self.mark.edit(|mark| mark.overtake(known, random_u64()));
                Some(Verdict::Outdated)
            }
            Refusal::Fork { known } => {
                let (voters, position) =
                    (inbound.lock().latest.voters.clone(), self.mark.position());
                forks.insert(peer, known);
                forks.retain(|id, _| voters.contains(id));
                self.mark.read(|mark| mark.judge_fork(position, &forks, voters.len()))
            }
            _ => None,
        }
    }

    fn lock_forks(&self) -> MutexGuard<'_, BTreeMap<NodeId, Epoch>> {
        self.forks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl From<Objection> for Refusal {
    fn from(objection: Objection) -> Self {
        match objection {
            Objection::Fork(known) => Self::Fork { known },
            Objection::Duplicate => Self::Duplicate,
            Objection::Outdated(known) => Self::Outdated { known },
            Objection::ReceiverReplaced => Self::OtherCopy,
        }
    }
}

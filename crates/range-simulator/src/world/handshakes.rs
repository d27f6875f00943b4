//! Carries out the effects of the shipped admission, as a node's driver does.
//!
//! A node runs on one machine at a time here, so a directory's epoch also names its process. Each frame
//! has a claim. A frame from another directory than the admitted one is lost, and begins a handshake.
//! Its steps take time, and a crash of the receiver ends it.

use std::collections::BTreeMap;

use quorate_raft_founding::admission::{Admission, Caller, Effect, Event, OtherProcess, Own};
use quorate_raft_founding::elections::Position;
use quorate_raft_founding::mark::{Claim, Epoch, Mark, Objection};
use quorate_range_cluster::LinkEvent;
use quorate_range_placement::NodeNumber;

use super::executor::NEVER;
use super::{Crash, MS, Micros, Pace, World, position};
use crate::checks::{Checked, ensure};

/// The time of a probe, a write of the mark, or an answer.
const STEP: Pace = Pace { least: MS, usual: 4 * MS, late_permille: 50 };
/// Up to this silence, a link proves that its process still runs.
const LIVE_MAX: Micros = 500 * MS;

/// The two directories that a frame's connection joins, as its sender knows them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Epochs {
    sender: Epoch,
    receiver: Epoch,
}

/// What a process has in its memory about its peers' directories.
#[derive(Default)]
pub(super) struct Handshakes {
    mark: Mark,
    links: BTreeMap<NodeNumber, Link>,
    /// At most one for each peer.
    pending: BTreeMap<NodeNumber, Handshake>,
}

#[derive(Clone, Copy, Default)]
struct Link {
    epoch: Epoch,
    live_until: Micros,
}

struct Handshake {
    admission: Admission,
    /// The effect that completes when it is due. `None` while the claim travels.
    effect: Option<Effect>,
    due: Micros,
}

impl Handshakes {
    /// For a process that starts with this mark.
    pub(super) fn new(mark: &Mark) -> Self {
        let link = |&(peer, epoch)| (NodeNumber(peer as u32), Link { epoch, live_until: 0 });
        let links = mark.peers.iter().map(link).collect();
        Self { mark: mark.clone(), links, pending: BTreeMap::new() }
    }

    pub(super) fn due(&self) -> Micros {
        // Every step of the world asks, and few steps have a handshake.
        if self.pending.is_empty() {
            return NEVER;
        }
        self.pending.values().map(|handshake| handshake.due).min().unwrap_or(NEVER)
    }

    fn link(&self, peer: NodeNumber) -> Link {
        self.links.get(&peer).copied().unwrap_or_default()
    }
}

impl Epochs {
    /// `World::check_for_fork` compares the elections of all nodes, so a claim needs none.
    fn claim(self) -> Claim {
        let Self { sender: epoch, receiver: peer_epoch } = self;
        Claim { process: epoch.0, epoch, peer_epoch, ..Claim::default() }
    }
}

impl World {
    pub(super) fn epochs(&self, from: NodeNumber, to: NodeNumber) -> Epochs {
        let machine = &self.machines[position(from)];
        Epochs { sender: machine.mark.epoch, receiver: machine.handshakes.link(to).epoch }
    }

    /// Whether the receiver's process has a connection on which this frame can arrive.
    pub(super) fn admits(&mut self, from: NodeNumber, to: NodeNumber, sent: Epochs) -> bool {
        if self.process(to).is_none() {
            return false;
        }
        let (known, now) = (self.epochs(to, from), self.now());
        if sent.sender != known.receiver {
            let admission = Admission::new(from.0.into(), Caller::Member, sent.claim());
            let handshake = Handshake { admission, effect: None, due: now };
            self.handshakes(to).pending.entry(from).or_insert(handshake);
            return false;
        }
        let is_open = sent.receiver == known.sender
            && self.own(to).renew(from.0.into(), &sent.claim()).is_ok();
        if is_open {
            let link = Link { epoch: sent.sender, live_until: now + LIVE_MAX };
            self.handshakes(to).links.insert(from, link);
        }
        is_open
    }

    /// Completes the effect that is due, and begins the next.
    pub(super) fn advance_handshake(&mut self, node: NodeNumber) -> Checked {
        let now = self.now();
        let (peer, Handshake { mut admission, effect, .. }) = (self.handshakes(node).pending)
            .extract_if(.., |_, handshake| handshake.due <= now)
            .next()
            .expect("a handshake is due");
        let epoch = admission.claim().epoch;
        let event = match effect {
            None => Event::Claim,
            Some(Effect::Probe) => self.probe(node, peer),
            Some(Effect::Store) => {
                let machine = &mut self.machines[position(node)];
                machine.mark.peers.clone_from(&machine.handshakes.mark.peers);
                Event::Stored
            }
            Some(Effect::Refuse(objection)) => {
                self.heed(peer, epoch, objection);
                return Ok(());
            }
            Some(Effect::Admit) => unreachable!("an admitted peer has no handshake"),
        };
        let is_live = now < self.handshakes(node).link(peer).live_until;
        let other = if is_live { OtherProcess::Heard } else { OtherProcess::Absent };
        match admission.step(self.own(node), other, &event) {
            Effect::Admit => return self.link(node, peer, epoch),
            effect => {
                let due = now + STEP.draw(&mut self.rng);
                let handshake = Handshake { admission, effect: Some(effect), due };
                self.handshakes(node).pending.insert(peer, handshake);
            }
        }
        Ok(())
    }

    /// The peer's present machine has its address. The caller may be the suspended one.
    fn probe(&mut self, node: NodeNumber, peer: NodeNumber) -> Event {
        let now = self.now();
        let runs = self.process(peer).is_some_and(|process| process.paused_until <= now);
        match runs && self.network.link(node, peer).cut_until <= now {
            true => Event::Answer(self.epochs(peer, node).claim()),
            false => Event::Timeout,
        }
    }

    fn link(&mut self, node: NodeNumber, peer: NodeNumber, epoch: Epoch) -> Checked {
        let stored = self.machines[position(node)].mark.epoch_of(peer.0.into());
        ensure!(
            stored == epoch,
            Leaders,
            "n{node} would admit two copies of n{peer} after a crash"
        );
        self.journal.count("copies: admitted", 1);
        self.handshakes(node).links.insert(peer, Link { epoch, live_until: 0 });
        self.with_process(node, |process, now| {
            process.link_event(LinkEvent::Admitted(peer, epoch), now);
            process.link_event(LinkEvent::Disconnected(peer), now);
        });
        Ok(())
    }

    /// A refusal reaches the caller, if that still runs. An operator vouches for a duplicate at once.
    fn heed(&mut self, node: NodeNumber, shown: Epoch, objection: Objection) {
        if self.process(node).is_none() || self.machines[position(node)].mark.epoch != shown {
            return;
        }
        let random = self.rng.number();
        if self.own(node).heed(objection, random).is_some() {
            self.journal.count("copies: found outdated", 1);
            self.crash(node, Crash::Kill, MS);
            let machine = &mut self.machines[position(node)];
            machine.mark = Mark { is_duplicate: false, ..machine.handshakes.mark.clone() };
        }
    }

    fn handshakes(&mut self, node: NodeNumber) -> &mut Handshakes {
        &mut self.machines[position(node)].handshakes
    }

    fn own(&mut self, node: NodeNumber) -> Own<'_> {
        let machine = &mut self.machines[position(node)];
        let (mark, epoch) = (&mut machine.handshakes.mark, machine.mark.epoch);
        Own { mark, epoch, position: Position::default() }
    }
}

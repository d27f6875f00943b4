//! Fetches the whole state of a peer for a repair, in a few steps. The connection may break at each.

use quorate_raft::{LogIndex, NodeId, SnapshotMeta};
use quorate_replica::StateMachine;
use quorate_replica::repair::RepairEvent;

use super::state::{Arriving, Fetching};
use super::task::RepairTask;
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::Input;
use crate::places::place_of;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::store::stopped;
use crate::transfer::State;
use crate::violation::Violation;
use crate::workload::Workload;

/// The steps in which the chunks arrive.
const STEPS: usize = 3;

impl<W: Workload> Simulation<W> {
    pub(super) fn begin_fetch(&mut self, place: Place, peer: NodeId, at_least: LogIndex) {
        self.note(format_args!("{} asks {peer} for a state of {at_least}", self.id_of(place)));
        let Some(life) = &self.members[place].life else { return };
        assert!(life.repair.fetching.is_none(), "one state is fetched at a time");
        self.schedule_fetch(place, Fetching { peer, at_least, arriving: None });
    }

    fn schedule_fetch(&mut self, place: Place, fetching: Fetching<W>) {
        let Some(delay_ms) = self.network.stream(place_of(fetching.peer), place) else {
            return self.tell_repair(place, RepairEvent::FetchFailed);
        };
        let write_ms_max = if self.healed { 1 } else { self.options.host.store_ms_max };
        let write_ms = self.damage_rng.between(0, write_ms_max) * u64::from(fetching.is_writing());
        let Some(life) = &mut self.members[place].life else { return };
        life.repair.fetching = Some(fetching);
        self.schedule_repair(place, delay_ms + write_ms, RepairTask::Fetch);
    }

    pub(super) fn continue_fetch(&mut self, place: Place) -> Verdict {
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        let Fetching { peer, at_least, arriving } =
            life.repair.fetching.take().expect("it was scheduled");
        let arriving = match arriving {
            _ if !self.can_serve(place, peer) => None,
            None => self.open_fetch(place, place_of(peer), at_least)?,
            Some(mut arriving) => match arriving.write() {
                Ok(()) => Some(arriving),
                Err(_) if self.members[place].disk_full => None,
                Err(error) => return Err(stopped(place, "write a fetched state", &error)),
            },
        };
        match arriving {
            None => self.tell_repair(place, RepairEvent::FetchFailed),
            Some(Arriving { term, meta, staged: Some(state), .. }) => {
                self.end_fetch(place, peer, Input::Adopt { term, meta, state });
            }
            arriving => self.schedule_fetch(place, Fetching { peer, at_least, arriving }),
        }
        Ok(())
    }

    /// Fixes the peer's state. `None` if it has none that helps, or the member cannot receive it now.
    fn open_fetch(
        &mut self,
        place: Place,
        from: Place,
        at_least: LogIndex,
    ) -> Result<Option<Arriving<W>>, Violation> {
        self.forget_abandoned_transfer(place);
        let (member, peer) = (&self.members[place], &self.members[from]);
        let (Some(life), Some(peers_life)) = (&member.life, &peer.life) else { return Ok(None) };
        if peer.paused || !self.network.passes(place, from) || life.receiving.is_some() {
            return Ok(None);
        }
        let helps =
            |meta: &SnapshotMeta| meta.last.index >= at_least && !life.has_received(meta.last);
        let State { meta, chunks } = match State::of(peers_life.machine.machine(), helps) {
            Ok(Some(state)) => state,
            // A repair may ask any member, also one that has no durable state yet.
            Err(_)
                if !peer.wounds.had_any
                    && self.checkers.store_position.durable(from) == LogIndex(0) =>
            {
                return Ok(None);
            }
            Err(error) if !self.is_covered(from, &error) => {
                return Err(stopped(from, "read its state", &error));
            }
            Err(_) => {
                if !peers_life.repair.lacks_state() {
                    self.counters.count(Counter::SnapshotsFailed);
                }
                return Ok(None);
            }
            Ok(None) => return Ok(None),
        };
        self.checkers.snapshot_named(from, &meta)?;
        let source = life.machine.machine().snapshot_source().expect("its peer has snapshots");
        let sink = match source.receive(&meta) {
            Ok(sink) => Some(sink),
            Err(_) if member.disk_full => return Ok(None),
            Err(error) => return Err(stopped(place, "receive a fetched state", &error)),
        };
        let (term, step_chunks) =
            (peers_life.replica().node().term(), chunks.len().div_ceil(STEPS));
        let chunks = (0..).zip(chunks).collect();
        Ok(Some(Arriving { term, meta, chunks, step_chunks, sink, staged: None }))
    }

    fn end_fetch(&mut self, place: Place, peer: NodeId, adoption: Input<W>) {
        let Some(life) = &self.members[place].life else { return };
        let Input::Adopt { meta, state, .. } = &adoption else { return };
        if life.repair.mender.as_ref().is_some_and(|mender| !mender.accepts(peer, state)) {
            return self.tell_repair(place, RepairEvent::FetchFailed);
        }
        let status = life.host.repair_status();
        self.counters.count(Counter::DisksRepaired);
        self.counters.count(match status.owed {
            Some(_) => Counter::StatesFetchedForDebts,
            None if !status.damaged_entries.is_empty() => Counter::StatesFetchedForHoles,
            None => Counter::StatesFetchedForStores,
        });
        self.note(format_args!("{} has fetched {} from {peer}", self.id_of(place), meta.last));
        self.push_input(place, adoption);
    }
}

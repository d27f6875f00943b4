//! Knows which member still has an intact copy of what, and allows only damage that leaves one.
//!
//! It reads copies of the damaged disks, so damage counts whether or not a member has found it. The
//! copies must also outlast what members do next:
//!
//! - A member that uses a broken state may flush entries to it, and compact its log. So its entries
//!   do not count, and every quorum needs another member.
//! - Entries that are on a quorum's disks may be committed, even if no member knows yet. Only an operator
//!   could give them up.

use std::collections::BTreeSet;

use quorate_disk::MemoryDisk;
use quorate_raft::{Entry, EntryId, EntryIds, LogIndex};
use quorate_wal::WalError;

use super::blows::Blow;
use super::wounds::{Holes, Wounds};
use crate::member::Member;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::start::Found;
use crate::violation::{Checker, Violation};
use crate::workload::Workload;

/// What each member holds.
pub(super) struct Atlas(Vec<Holding>);

#[derive(Clone, Debug, Default)]
struct Holding {
    /// The intact entries of its log and its remains.
    entries: BTreeSet<EntryId>,
    /// The entries that its log has lost after writing them completely, even without an acknowledgement.
    damaged: BTreeSet<EntryId>,
    state: StateCopy,
    /// Whether it applies entries to its state, or will after a start.
    uses_state: bool,
    /// Whether it has lost its votes, or will with its next start.
    has_no_vote: bool,
    /// Whether a start finds less than it has promised, and does not notice.
    has_forgotten: bool,
}

#[derive(Clone, Debug, Default)]
enum StateCopy {
    Intact(LogIndex),
    Holed(Holes),
    #[default]
    Broken,
}

impl Atlas {
    /// Whether other members can read every record that this state cannot.
    fn can_fill(&self, holes: &Holes) -> bool {
        let has_copy = |number: usize| {
            self.0.iter().any(|holding| match &holding.state {
                StateCopy::Intact(position) => *position >= holes.position,
                StateCopy::Holed(other) => other.readable.get(number) == Some(&true),
                StateCopy::Broken => false,
            })
        };
        holes.readable.iter().enumerate().all(|(number, is_own)| *is_own || has_copy(number))
    }

    /// The last entry of each member's state, if that is intact or can be mended.
    fn positions(&self) -> Vec<Option<LogIndex>> {
        let are_mendable = self.0.iter().all(|holding| match &holding.state {
            StateCopy::Holed(holes) => self.can_fill(holes),
            StateCopy::Intact(_) | StateCopy::Broken => true,
        });
        let position = |holding: &Holding| match &holding.state {
            StateCopy::Intact(position) => Some(*position),
            StateCopy::Holed(holes) => are_mendable.then_some(holes.position),
            StateCopy::Broken => None,
        };
        self.0.iter().map(position).collect()
    }
}

impl Holding {
    /// Of a member that loses its disk, or stays away.
    fn nothing() -> Self {
        Self { has_no_vote: true, ..Self::default() }
    }
}

impl<W: Workload> Simulation<W> {
    /// Reads what the members hold now, and forgets the wounds of stores that are intact again.
    pub(super) fn atlas(&mut self) -> Result<Atlas, Violation> {
        let mut holdings = Vec::new();
        for place in 0..self.members.len() {
            let member = &self.members[place];
            let owes = member.life.as_ref().is_some_and(|it| it.replica().node().owed().is_some());
            let holding = match member.wounds.is_any() || owes {
                _ if member.absent => Holding::nothing(),
                true => self.survey(place, &member.disk.fork(), &member.wounds)?,
                false => self.acknowledged_by(place),
            };
            let stored = self.checkers.store_position.durable(place);
            if matches!(holding.state, StateCopy::Intact(position) if position >= stored)
                && member.life.as_ref().is_some_and(|life| life.is_repaired())
            {
                let wounds = &mut self.members[place].wounds;
                (wounds.in_store, wounds.holes) = (false, None);
            }
            holdings.push(holding);
        }
        Ok(Atlas(holdings))
    }

    /// What an intact disk holds.
    fn acknowledged_by(&self, place: Place) -> Holding {
        let image = &self.checkers.recovery.images[place];
        Holding {
            entries: image.ids_after(image.base.last.index).collect(),
            damaged: BTreeSet::new(),
            state: StateCopy::Intact(self.checkers.store_position.durable(place)),
            uses_state: true,
            has_no_vote: self.members[place].may_be_quarantined(),
            has_forgotten: false,
        }
    }

    /// What a start would find on this copy of a member's disk.
    fn survey(
        &self,
        place: Place,
        disk: &MemoryDisk,
        wounds: &Wounds,
    ) -> Result<Holding, Violation> {
        disk.set_quota(None);
        let member = &self.members[place];
        let Some(found) = self.open_disk(place, disk)? else {
            return Ok(Holding { uses_state: member.life.is_some(), ..Holding::nothing() });
        };
        let Found { wal, recovered, remains, opened, .. } = &found;
        let entries = Self::read_log(place, wal, recovered)?;
        // A copy is of use only if the entry before it is known. A lost batch may hide that.
        let is_placed = |Entry { id, .. }: &&Entry| {
            let previous = id.index.previous();
            let is_listed = |ids: &EntryIds| ids.contains(*id) && ids.at(previous).is_some();
            remains.as_ref().is_some_and(|remains| is_listed(&remains.ids))
                || self.checkers.recovery.holds(place, previous.0, id.term)
        };
        let remaining = remains.iter().flat_map(|remains| &remains.entries).filter(is_placed);
        let entries = entries.iter().chain(remaining);
        // A running member continues with the state that a start would drop.
        let is_dropped = found.replays()
            || (wounds.in_store && found.position() < self.checkers.store_position.durable(place));
        let is_lost = found.lacks_state() || (is_dropped && member.life.is_some());
        let is_intact =
            !is_lost && (!wounds.in_store || self.workload.scrub(&opened.machine).is_ok());
        let lacks_state = member.life.as_ref().map(|life| life.repair.lacks_state());
        let (recovery, hard_state) = (&self.checkers.recovery, recovered.hard_state);
        let applied = self.checkers.state_machine_safety.entries();
        let damaged = remains.iter().flat_map(|remains| {
            let indexes = recovered.last.next().0..=remains.written.0;
            indexes.filter_map(|index| remains.ids.at(LogIndex(index)))
        });
        Ok(Holding {
            entries: entries.map(|entry| entry.id).collect(),
            damaged: damaged.collect(),
            state: match &wounds.holes {
                _ if is_intact => StateCopy::Intact(found.position()),
                Some(holes) => StateCopy::Holed(holes.clone()),
                None => StateCopy::Broken,
            },
            uses_state: !lacks_state.unwrap_or_else(|| found.lacks_state()),
            has_no_vote: member.may_be_quarantined(),
            has_forgotten: !recovery.is_kept(
                place,
                hard_state,
                found.end(),
                &member.interrupted,
                applied,
            ),
        })
    }

    /// The records that an intact store can read after a blow to one of its pages. `None` unless the
    /// page holds some of them.
    pub(super) fn holes_after(
        &self,
        place: Place,
        blow: &Blow,
    ) -> Result<Option<Holes>, Violation> {
        let disk = self.members[place].disk.fork();
        disk.set_quota(None);
        let mut storage = self.options.storage.clone();
        storage.page_cache_bytes = 0;
        let Some(found) = self.open_disk_with(place, &disk, &storage)? else { return Ok(None) };
        // The start removes files that are not in use.
        if !blow.has_file_on(&disk) {
            return Ok(None);
        }
        blow.strike(&disk);
        let readable = self.workload.readable_records(&found.opened.machine);
        let is_partial = readable.contains(&true) && readable.contains(&false);
        Ok(is_partial.then(|| Holes { position: found.position(), readable }))
    }

    /// Whether a copy of everything remains after this blow. If so, the blow is recorded.
    pub(super) fn allow(
        &mut self,
        atlas: &mut Atlas,
        place: Place,
        blow: &Blow,
    ) -> Result<bool, Violation> {
        let member = &self.members[place];
        let mut wounds = Wounds { had_any: true, ..member.wounds.clone() };
        let disk = member.disk.fork();
        blow.strike(&disk);
        wounds.in_log += u32::from(!blow.is_in_store());
        if blow.is_in_store() {
            (wounds.in_store, wounds.holes) = (true, None);
        }
        // Several faults together can erase all traces of a batch. One must not.
        let is_single = wounds.in_log <= 1 && !has_torn_log(member);
        let mut holding = match self.survey(place, &disk, &wounds) {
            Err(_) if !is_single && self.is_disguised(place, &disk) => return Ok(false),
            holding => holding?,
        };
        let is_first = blow.is_in_page() && !member.wounds.in_store;
        if is_first && !matches!(holding.state, StateCopy::Intact(LogIndex(1..))) {
            wounds.holes = self.holes_after(place, blow)?;
            if let (Some(holes), StateCopy::Broken) = (&wounds.holes, &holding.state) {
                holding.state = StateCopy::Holed(holes.clone());
            }
        }
        if holding.has_forgotten {
            Checker::Recovery.require(!is_single, || {
                format!("after {blow}, {} does not know what it has promised", member.id)
            })?;
            return Ok(false);
        }
        let before = std::mem::replace(&mut atlas.0[place], holding);
        let is_allowed = self.is_complete(atlas);
        if is_allowed {
            self.members[place].wounds = wounds;
        } else {
            atlas.0[place] = before;
        }
        Ok(is_allowed)
    }

    /// Whether the damaged log on this disk looks like a shorter one, or like one of a later version.
    /// Either stops a start.
    fn is_disguised(&self, place: Place, disk: &MemoryDisk) -> bool {
        let acknowledged = LogIndex(self.checkers.recovery.images[place].last());
        match self.read_log_start(place, disk) {
            Ok(start) => start.recovered().last.max(start.lost_through().index) < acknowledged,
            Err(error) => matches!(error, WalError::NewerFormat { .. }),
        }
    }

    /// Whether the other members have a copy of everything, and a majority of the votes.
    pub(crate) fn can_spare(&mut self, place: Place) -> Result<bool, Violation> {
        let mut atlas = self.atlas()?;
        atlas.0[place] = Holding::nothing();
        Ok(self.is_complete(&atlas))
    }

    fn is_complete(&self, atlas: &Atlas) -> bool {
        let (positions, majority) = (atlas.positions(), self.members.len() / 2 + 1);
        let Some(position) = positions.iter().copied().max().flatten() else { return false };
        let (mut copies, mut endangered) = (BTreeSet::<&EntryId>::new(), 0);
        for (holding, position) in atlas.0.iter().zip(&positions) {
            match holding.uses_state && position.is_none() {
                true => endangered += 1,
                false => copies.extend(&holding.entries),
            }
        }
        let voters = atlas.0.iter().filter(|holding| !holding.has_no_vote).count();
        let (recovery, committed) = (&self.checkers.recovery, self.checkers.committed() as u64);
        let may_be_committed = |id: &EntryId| {
            let holds = |&place: &Place| recovery.holds(place, id.index.0, id.term);
            endangered > 0 || (0..self.members.len()).filter(holds).count() >= majority
        };
        let open = recovery.images.iter().flat_map(|image| image.ids_after(LogIndex(committed)));
        let was_on_quorum =
            |id: &&EntryId| atlas.0.iter().filter(|it| it.damaged.contains(id)).count() >= majority;
        let damaged = atlas.0.iter().flat_map(|holding| &holding.damaged).filter(was_on_quorum);
        let mut needed = (self.checkers.committed_after(position))
            .chain(open.filter(may_be_committed))
            .chain(damaged.copied().filter(|id| id.index > position));
        voters >= majority && endangered < majority && needed.all(|id| copies.contains(&id))
    }
}

/// Whether a crash may have left a part of a batch at the end of the log.
fn has_torn_log<W: Workload>(member: &Member<W>) -> bool {
    !member.interrupted.is_empty() || member.wounds.cut_start
}

//! Checks that a log has everything after a crash that its disk acknowledged, to the byte, and
//! nothing else except writes that the crash interrupted. Other checkers use the record of
//! acknowledged data, which keeps the entries before a truncated log's first one.
//!
//! A log that a start has salvaged may lack entries. But it has its term and vote, and votes by its
//! old end. Without damage it lacks only entries that an interrupted write was replacing.

use quorate_raft::{Entry, EntryId, HardState, LogIndex, Persist, Recovered, SnapshotMeta, Term};

use super::state_machine_safety::AppliedEntry;
use super::{fingerprint, position};
use crate::member::LogWork;
use crate::violation::{Checker, Violation};

/// What a disk holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskImage {
    pub(crate) hard_state: HardState,
    /// Where the log begins.
    pub(crate) base: SnapshotMeta,
    /// Term and content of each entry from index 1, including those before the base.
    pub(crate) log: Vec<(Term, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    pub(crate) images: Vec<DiskImage>,
    /// By member: the contents of its lost disks.
    lost: Vec<Vec<DiskImage>>,
}

/// A log that a start may have shortened.
pub(crate) struct Salvaged<'a> {
    pub(crate) recovered: &'a Recovered,
    pub(crate) entries: &'a [Entry],
    /// The last entry by which the member votes.
    pub(crate) end: EntryId,
    /// Whether the disk has damaged the log.
    pub(crate) is_damaged: bool,
}

impl DiskImage {
    fn new(base: SnapshotMeta) -> Self {
        Self { base, ..Self::default() }
    }

    /// The log that a start has found. The entries before its base are taken from `applied`.
    pub(crate) fn of(found: &Recovered, entries: &[Entry], applied: &[AppliedEntry]) -> Self {
        let mut image = Self { hard_state: found.hard_state, ..Self::default() };
        image.begin_anew(&found.snapshot, applied);
        image.log.extend(entries.iter().map(identity));
        image
    }

    /// Applies completed work. The entries that a snapshot replaces are taken from `applied`.
    pub(crate) fn take_in(&mut self, work: &LogWork, applied: &[AppliedEntry]) {
        match work {
            LogWork::Write(write, _) => {
                if let Some(snapshot) = &write.snapshot {
                    self.begin_anew(snapshot, applied);
                }
                self.write(write);
            }
            LogWork::Compact(snapshot) if snapshot.last.index > self.base.last.index => {
                self.base = snapshot.clone();
            }
            LogWork::Compact(_) | LogWork::Commit(_) => {}
        }
    }

    fn begin_anew(&mut self, snapshot: &SnapshotMeta, applied: &[AppliedEntry]) {
        let last = snapshot.last;
        self.base = snapshot.clone();
        if self.term(last.index.0) != Some(last.term) {
            let covered = position(last.index.next()).expect("a log fits in memory");
            let covered = applied.iter().take(covered);
            self.log = covered.map(|entry| (entry.term, entry.fingerprint)).collect();
        }
    }

    fn write(&mut self, write: &Persist) {
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        if let Some(first) = write.entries.first() {
            self.log.truncate(position(first.id.index).expect("entries begin at index 1"));
            self.log.extend(write.entries.iter().map(identity));
        }
    }

    /// The index of the last entry.
    pub(crate) fn last(&self) -> u64 {
        self.log.len() as u64
    }

    pub(crate) fn term(&self, index: u64) -> Option<Term> {
        self.log.get(position(LogIndex(index))?).map(|&(term, _)| term)
    }

    pub(crate) fn last_id(&self) -> EntryId {
        EntryId { term: self.term(self.last()).unwrap_or_default(), index: LogIndex(self.last()) }
    }

    /// The entries after this one.
    pub(crate) fn ids_after(&self, index: LogIndex) -> impl Iterator<Item = EntryId> {
        let entries = (1..).zip(&self.log).skip(index.0 as usize);
        entries.map(|(index, (term, _))| EntryId::new(term.0, index))
    }

    fn has(&self, entry: &Entry) -> bool {
        position(entry.id.index).and_then(|at| self.log.get(at)) == Some(&identity(entry))
    }

    /// Whether a restarted member found exactly this.
    fn is(&self, found: &Recovered, entries: &[Entry]) -> bool {
        let first = position(self.base.last.index.next()).expect("a log fits in memory");
        let entries = entries.iter().map(identity);
        self.hard_state == found.hard_state
            && self.base == found.snapshot
            && self.log.get(first..).is_some_and(|log| log.iter().copied().eq(entries))
    }
}

fn identity(entry: &Entry) -> (Term, u64) {
    (entry.id.term, fingerprint(&entry.payload))
}

fn summary(hard_state: HardState, base: &SnapshotMeta, last: u64) -> String {
    let HardState { term, vote } = hard_state;
    let vote = vote.map_or(0, |vote| vote.0);
    format!("term {term}, vote {vote}, entries after {} up to {last}", base.last)
}

impl Recovery {
    /// Starts with an empty log for each member, which begins after this snapshot.
    pub(crate) fn new(bases: &[SnapshotMeta]) -> Self {
        let images = bases.iter().cloned().map(DiskImage::new).collect();
        Self { images, lost: vec![Vec::new(); bases.len()] }
    }

    /// A member lost its disk. The new one has an empty log that begins after `base`.
    pub(crate) fn disk_lost(&mut self, place: usize, base: &SnapshotMeta) {
        let lost = std::mem::replace(&mut self.images[place], DiskImage::new(base.clone()));
        self.lost[place].push(lost);
    }

    /// Ignores lost disks from now on, because no remaining member depends on them.
    pub(crate) fn forget_lost_disks(&mut self) {
        self.lost.iter_mut().for_each(Vec::clear);
    }

    /// Whether a disk of the member holds the entry, or held it until the disk was lost.
    pub(crate) fn holds(&self, place: usize, index: u64, term: Term) -> bool {
        let holds = |image: &DiskImage| image.term(index) == Some(term);
        holds(&self.images[place]) || self.lost[place].iter().any(holds)
    }

    pub(crate) fn acknowledged(
        &mut self,
        place: usize,
        done: &[LogWork],
        applied: &[AppliedEntry],
    ) {
        done.iter().for_each(|work| self.images[place].take_in(work, applied));
    }

    /// The acknowledged log, and what it would be after each interrupted write.
    fn versions(
        &self,
        place: usize,
        interrupted: &[LogWork],
        applied: &[AppliedEntry],
    ) -> Vec<DiskImage> {
        let mut versions = vec![self.images[place].clone()];
        for work in interrupted {
            let mut next = versions[versions.len() - 1].clone();
            next.take_in(work, applied);
            versions.push(next);
        }
        versions
    }

    /// Whether a member with this term and vote, which votes by `end`, keeps its promises.
    pub(crate) fn is_kept(
        &self,
        place: usize,
        hard_state: HardState,
        end: EntryId,
        interrupted: &[LogWork],
        applied: &[AppliedEntry],
    ) -> bool {
        self.versions(place, interrupted, applied).iter().any(|version| {
            // A state of a later term raises the term.
            let is_later = hard_state.term > version.hard_state.term && hard_state.vote.is_none();
            (hard_state == version.hard_state || is_later) && end >= version.last_id()
        })
    }

    /// Checks a log that a start may have shortened. Returns the acknowledged entries that it lacks.
    pub(crate) fn salvaged(
        &mut self,
        place: usize,
        found: &Salvaged<'_>,
        interrupted: &[LogWork],
        applied: &[AppliedEntry],
        was_written: impl Fn(&Entry) -> bool,
    ) -> Result<Vec<EntryId>, Violation> {
        let &Salvaged { recovered, entries, end, is_damaged } = found;
        let image = DiskImage::of(recovered, entries, applied);
        let (before, versions) = (&self.images[place], self.versions(place, interrupted, applied));
        let lacks = |image: &DiskImage, id: &EntryId| image.term(id.index.0) != Some(id.term);
        let ids = before.ids_after(recovered.snapshot.last.index);
        let lost: Vec<EntryId> = ids.filter(|id| lacks(&image, id)).collect();
        let is_replaced =
            |id| recovered.snapshot != before.base || versions.iter().any(|it| lacks(it, id));
        let is_known = |entry| versions.iter().any(|it| it.has(entry)) || was_written(entry);
        let is_right = self.is_kept(place, recovered.hard_state, end, interrupted, applied)
            && entries.iter().all(is_known)
            && (is_damaged || lost.iter().all(is_replaced));
        Checker::Recovery.require(is_right, || {
            format!(
                "the disk of n{} had acknowledged {}; after the restart it has {}, and votes by {end}",
                place + 1,
                summary(before.hard_state, &before.base, before.last()),
                summary(image.hard_state, &image.base, image.last()),
            )
        })?;
        let before = std::mem::replace(&mut self.images[place], image);
        // A leader may still count them.
        self.lost[place].extend((!lost.is_empty()).then_some(before));
        Ok(lost)
    }

    /// Checks the log of a restarted member. Returns how many interrupted writes are in it.
    pub(crate) fn recovered(
        &mut self,
        place: usize,
        found: &Recovered,
        entries: &[Entry],
        interrupted: &[LogWork],
        applied: &[AppliedEntry],
    ) -> Result<usize, Violation> {
        let mut expected = self.images[place].clone();
        for survivors in 0..=interrupted.len() {
            if expected.is(found, entries) {
                self.images[place] = expected;
                return Ok(survivors);
            }
            if let Some(work) = interrupted.get(survivors) {
                expected.take_in(work, applied);
            }
        }
        let image = &self.images[place];
        let evidence = format!(
            "the disk of n{} had acknowledged {}; {} writes were under way; after the restart it \
             has {}",
            place + 1,
            summary(image.hard_state, &image.base, image.last()),
            interrupted.len(),
            summary(found.hard_state, &found.snapshot, found.last.0)
        );
        Err(Violation::new(Checker::Recovery, evidence))
    }
}

#[cfg(test)]
mod tests {
    use super::super::StateMachineSafety;
    use super::super::samples::{entry, snapshot, write};
    use super::*;

    fn works(writes: &[Persist]) -> Vec<LogWork> {
        writes.iter().cloned().map(|write| LogWork::Write(write, LogIndex(0))).collect()
    }

    fn found(vote: Option<u64>, snapshot: SnapshotMeta) -> Recovered {
        let vote = vote.map(quorate_raft::NodeId);
        let hard_state = HardState { term: Term(1), vote };
        Recovered { hard_state, snapshot, ..Recovered::default() }
    }

    fn checker_of(writes: &[Persist]) -> Recovery {
        let mut checker = Recovery::new(&[SnapshotMeta::default()]);
        checker.acknowledged(0, &works(writes), &[]);
        checker
    }

    #[test]
    fn lost_and_invented_entries_are_found() {
        let (a, b) = (entry(1, 1, "a"), entry(1, 2, "b"));
        let first = [write(Some((1, 1)), &[a.clone(), b.clone()])];
        let second = works(&[write(None, &[entry(2, 2, "c"), entry(2, 3, "d")])]);
        let after = |entries: &[Entry], interrupted: &[LogWork]| {
            let found = found(Some(1), SnapshotMeta::default());
            checker_of(&first).recovered(0, &found, entries, interrupted, &[])
        };
        assert!(after(std::slice::from_ref(&a), &[]).is_err(), "lost");
        assert!(after(&[a.clone(), entry(1, 2, "x")], &[]).is_err(), "changed");
        let both = [a.clone(), entry(2, 2, "c"), entry(2, 3, "d")];
        assert!(after(&both, &[]).is_err(), "invented");
        assert_eq!(after(&both, &second), Ok(1));
        assert_eq!(after(&[a, b], &second), Ok(0));
    }

    #[test]
    fn a_lost_vote_is_found() {
        let mut checker = checker_of(&[write(Some((1, 2)), &[])]);
        let mut after =
            |vote| checker.recovered(0, &found(vote, SnapshotMeta::default()), &[], &[], &[]);
        assert!(after(None).is_err());
        assert!(after(Some(2)).is_ok());
    }

    #[test]
    fn a_log_truncated_too_far_is_found() {
        let (a, b) = (entry(1, 1, "a"), entry(1, 2, "b"));
        let mut checker = checker_of(&[write(Some((1, 1)), &[a, b.clone()])]);
        checker.acknowledged(0, &[LogWork::Compact(snapshot(1, 1))], &[]);
        let mut after = |base, entries: &[Entry]| {
            checker.recovered(0, &found(Some(1), base), entries, &[], &[])
        };
        assert!(after(snapshot(1, 2), &[]).is_err());
        assert!(after(snapshot(1, 1), &[b]).is_ok());
        assert_eq!(checker.images[0].last(), 2);
        assert_eq!(checker.images[0].term(1), Some(Term(1)), "known after the truncation");
    }

    #[test]
    fn entries_of_a_lost_disk_still_count() {
        let mut checker = checker_of(&[write(Some((1, 1)), &[entry(1, 1, "a")])]);
        checker.disk_lost(0, &SnapshotMeta::default());
        assert!(checker.holds(0, 1, Term(1)));
        assert!(!checker.holds(0, 1, Term(2)));
        assert!(checker.recovered(0, &Recovered::default(), &[], &[], &[]).is_ok());
        checker.acknowledged(0, &works(&[write(None, &[entry(1, 1, "a")])]), &[]);
        assert!(checker.holds(0, 1, Term(1)));
    }

    #[test]
    fn entries_of_an_abandoned_disk_do_not_count() {
        let mut checker = checker_of(&[write(Some((1, 1)), &[entry(1, 1, "a")])]);
        checker.disk_lost(0, &SnapshotMeta::default());
        checker.forget_lost_disks();
        assert!(!checker.holds(0, 1, Term(1)));
    }

    #[test]
    fn a_snapshot_replaces_the_applied_entries() {
        let mut applied = StateMachineSafety::new(1, &SnapshotMeta::default());
        for index in 1..=3 {
            applied.applied(0, &entry(2, index, "x")).unwrap();
        }
        let mut image = DiskImage::default();
        image.take_in(&LogWork::Write(write(None, &[entry(1, 1, "old")]), LogIndex(0)), &[]);
        let install = Persist { snapshot: Some(snapshot(2, 2)), ..write(None, &[]) };
        image.take_in(&LogWork::Write(install, LogIndex(0)), applied.entries());
        assert_eq!((image.last(), image.term(1)), (2, Some(Term(2))));
    }
}

//! A batch that is being filled. It checks each write against the writes before it, and changes the
//! groups in memory only once it is durable.

use std::collections::BTreeMap;

use quorate_raft::{Configuration, EntryId, GroupId, Persist, SnapshotMeta};

use super::GroupWrite;
use super::directory::{Directory, Listed, Statement};
use super::group::Group;
use super::outline::Outline;
use crate::error::WalError;
use crate::format::{BATCH_BYTES_MAX, as_u32};
use crate::pending::{check_record, configuration_in};
use crate::reader::Wanted;
use crate::record::{Base, RecordKind, encode_configuration, encode_entry, record_checksum};

/// Enough for a few small entries.
const USUAL_BODY_BYTES: usize = 1024;

pub(super) struct Pending {
    pub(super) directory: Directory,
    pub(super) body: Vec<u8>,
    changes: Vec<(GroupId, Change)>,
    /// The segment that is being written.
    segment: u32,
    record_bytes_max: usize,
    /// Whether a group may need fewer segments afterwards.
    pub(super) discards: bool,
}

/// A change to the locations of a group. `Append` and `Move` each take the next copy in the body.
enum Change {
    Create(Box<SnapshotMeta>),
    Rebase(Box<Base>),
    Append(EntryId, Option<Box<Configuration>>),
    Move(EntryId),
}

impl Pending {
    pub(super) fn new(first_segment: u32, segment: u32, record_bytes_max: usize) -> Self {
        let directory = Directory { first_segment, ..Directory::default() };
        Self {
            directory,
            body: Vec::with_capacity(USUAL_BODY_BYTES),
            changes: Vec::new(),
            segment,
            record_bytes_max,
            discards: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.directory.groups.is_empty()
    }

    /// Adds a write. `durable` is its group before this batch. An error spoils the batch.
    pub(super) fn push(
        &mut self,
        write: &GroupWrite,
        durable: Option<&Group>,
    ) -> Result<(), WalError> {
        let group = write.group();
        let staged = self.directory.groups.remove(&group);
        let (was_staged, changes) = (staged.is_some(), self.changes.len());
        let before = staged.unwrap_or_else(|| durable.map(|it| it.statement(self.segment)));
        let after = self.change(write, before)?;
        // A write without an effect must not cost a sync.
        let is_same = || after.as_ref().map(|it| &it.outline) == durable.map(Group::outline);
        if was_staged || self.changes.len() > changes || !is_same() {
            self.directory.groups.insert(group, after);
        }
        Ok(())
    }

    /// Repeats the outline of a group, so that it needs no segment before `segment`.
    pub(super) fn restate(&mut self, id: GroupId, group: &Group, segment: u32) {
        self.directory.groups.entry(id).or_insert_with(|| Some(group.statement(segment)));
    }

    /// Adds another copy of an entry. It keeps its checksum, so a damaged entry stays damaged.
    pub(super) fn push_moved(&mut self, id: GroupId, group: &Group, copy: Wanted, bytes: &[u8]) {
        // A start reads backwards, and must know the outline when it meets the copy.
        self.restate(id, group, self.segment);
        self.body.extend_from_slice(bytes);
        let (bytes, checksum) = (copy.location.bytes, copy.location.checksum);
        self.directory.copies.push(Listed { group: id, id: copy.id, bytes, checksum });
        self.changes.push((id, Change::Move(copy.id)));
    }

    /// Updates the groups, now that the body is durable at this offset of this segment.
    pub(super) fn apply(self, groups: &mut BTreeMap<GroupId, Group>, segment: u32, offset: u32) {
        let mut locations = self.directory.locations(segment, offset).into_iter();
        let mut next = || locations.next().expect("each entry has a copy");
        for (id, change) in self.changes {
            match (change, groups.get_mut(&id)) {
                (Change::Create(base), _) => _ = groups.insert(id, Group::new(*base, segment)),
                (Change::Rebase(base), Some(group)) => group.rebase(&base),
                (Change::Append(entry, configuration), Some(group)) => {
                    group.append(entry, next(), configuration.map(|it| *it));
                }
                (Change::Move(entry), Some(group)) => group.locate(entry, next()),
                (_, None) => unreachable!("a batch changes only groups that exist"),
            }
        }
        for (id, statement) in self.directory.groups {
            let Some(Statement { outline, configuration }) = statement else {
                groups.remove(&id);
                continue;
            };
            let group = groups.get_mut(&id).expect("a batch states only groups that exist");
            group.adopt(outline);
            if configuration.is_some() {
                group.stated_in = segment;
            }
        }
    }

    /// Returns the group after the write; `None` if it does not exist.
    fn change(
        &mut self,
        write: &GroupWrite,
        before: Option<Statement>,
    ) -> Result<Option<Statement>, WalError> {
        let group = write.group();
        let Some(mut statement) = before else {
            return match write {
                GroupWrite::Create { hard_state, base, .. } => {
                    self.changes.push((group, Change::Create(Box::new(base.clone()))));
                    let outline = Outline::new(*hard_state, base.last);
                    Ok(Some(Statement {
                        outline,
                        configuration: Some(self.configuration_of(base)?),
                    }))
                }
                GroupWrite::Persist { .. } => Err(WalError::UnknownGroup { group }),
                _ => Ok(None),
            };
        };
        let Outline { ids, commit, debt, .. } = &mut statement.outline;
        match write {
            GroupWrite::Create { .. } => {}
            GroupWrite::Persist { persist, .. } => self.persist(group, &mut statement, persist)?,
            GroupWrite::Commit { index, .. } => *commit = (*index).clamp(*commit, ids.last().index),
            GroupWrite::Compact { base, .. } if base.last.index <= ids.first().index => {}
            GroupWrite::Compact { base, .. } if !ids.contains(base.last) => {
                return Err(WalError::NotInLog { requested: base.last });
            }
            GroupWrite::Compact { base, .. } => self.rebase(group, &mut statement, base)?,
            GroupWrite::Settle { .. } => self.discards |= debt.take().is_some(),
            GroupWrite::Drop { .. } => {
                self.discards = true;
                return Ok(None);
            }
        }
        Ok(Some(statement))
    }

    fn persist(
        &mut self,
        group: GroupId,
        statement: &mut Statement,
        persist: &Persist,
    ) -> Result<(), WalError> {
        if let Some(snapshot) = &persist.snapshot {
            self.rebase(group, statement, snapshot)?;
        }
        let outline = &mut statement.outline;
        outline.hard_state = persist.hard_state.unwrap_or(outline.hard_state);
        outline.extent().with(&persist.entries)?;
        for entry in &persist.entries {
            let (id, start) = (entry.id, self.body.len());
            self.discards |= id.index <= outline.ids.last().index || outline.debt.is_some();
            outline.append(id)?;
            encode_entry(entry, &mut self.body);
            let bytes = &self.body[start..];
            check_record(bytes.len(), self.record_bytes_max)?;
            check_record(self.body.len(), BATCH_BYTES_MAX)?;
            let checksum = record_checksum(RecordKind::Entry, group, id, bytes);
            self.directory.copies.push(Listed { group, id, bytes: as_u32(bytes.len()), checksum });
            self.changes.push((group, Change::Append(id, configuration_in(entry).map(Box::new))));
        }
        outline.restore_invariants();
        Ok(())
    }

    fn rebase(
        &mut self,
        group: GroupId,
        statement: &mut Statement,
        snapshot: &SnapshotMeta,
    ) -> Result<(), WalError> {
        if snapshot.last.index < statement.outline.ids.first().index {
            return Err(WalError::NotInLog { requested: snapshot.last });
        }
        statement.outline.rebase(snapshot.last);
        statement.configuration = Some(self.configuration_of(snapshot)?);
        let base = Base { snapshot: snapshot.clone(), last: statement.outline.ids.last() };
        self.changes.push((group, Change::Rebase(Box::new(base))));
        self.discards = true;
        Ok(())
    }

    /// Fails if the configuration is longer than a record may be.
    fn configuration_of(&self, base: &SnapshotMeta) -> Result<Configuration, WalError> {
        let mut bytes = Vec::new();
        encode_configuration(&base.configuration, &mut bytes);
        check_record(bytes.len(), self.record_bytes_max)?;
        Ok(base.configuration.clone())
    }
}

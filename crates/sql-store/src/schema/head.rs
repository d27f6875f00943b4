//! The row that orders all changes of the catalog and of its members.

use std::collections::VecDeque;

use quorate_range_placement::{FormatLevel, Process};
use quorate_range_txn::{Epoch, LockMode, Pass, Purpose, Row, Transaction};
use quorate_sql_schema::ObjectId;
use quorate_sql_types::Result;
use serde::{Deserialize, Serialize};

use super::{Changes, Delta};
use crate::errors::{Attempt, Fault};
use crate::format::{descriptor, keys, record};

/// The changed objects that the head lists. A node that is further behind loads the whole catalog.
pub(crate) const RECENT_OBJECTS_MAX: usize = 128;

/// The default stands for a cluster without a catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) version: u64,
    /// The objects that each of the last versions has changed, newest first.
    pub(crate) recent: VecDeque<Vec<ObjectId>>,
    /// Ascending by node, and at most one for each.
    pub(crate) members: Vec<Member>,
    /// Former members that some range may still admit. At most one for each node.
    pub(crate) departed: Vec<Pass>,
    pub(crate) last_epoch: Epoch,
    /// The last forced recovery after which the catalog was repaired.
    pub(crate) recovered: u32,
    /// The highest number in the ID of a restored row.
    pub(crate) restored_row_number: u64,
}

/// A node that may run statements on its cached catalog, because DDL asks it first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) process: Process,
    /// Unique in the cluster.
    pub(crate) epoch: Epoch,
}

impl Head {
    pub(crate) fn of(row: Option<Row>) -> Result<Self> {
        row.map_or(Ok(Self::default()), |row| record::decode(&row.value))
    }

    pub(crate) async fn lock(transaction: &mut Transaction, mode: LockMode) -> Attempt<Self> {
        let mut granted = transaction.lock_all(&[keys::head()], mode, Purpose::Newest).await?;
        Ok(Self::of(granted.pop().and_then(|granted| granted.row))?)
    }

    pub(crate) async fn write(&self, transaction: &mut Transaction) -> Attempt {
        Ok(transaction.write_covered(keys::head(), Some(record::encode(self))).await?)
    }

    /// Ends a transaction of the store's own.
    pub(crate) async fn commit(&self, mut transaction: Transaction) -> Attempt {
        self.write(&mut transaction).await?;
        transaction.commit().await.map(drop).map_err(Fault::of_side_commit)
    }

    /// Writes objects as the next version. The caller must then write the head.
    pub(crate) async fn add_version(
        &mut self,
        transaction: &mut Transaction,
        changes: &Changes,
        level: FormatLevel,
    ) -> Attempt<Delta> {
        // The head's lock already covers these keys. Their own locks exempt them from the
        // comparison with a snapshot.
        let mut changed = Vec::from_iter(changes.keys().copied().map(keys::object));
        changed.retain(|key| !transaction.holds(key, LockMode::Update));
        changed.sort();
        transaction.lock_all(&changed, LockMode::Update, Purpose::Newest).await?;
        let mut objects = Vec::new();
        for (id, object) in changes {
            let descriptor = object.as_ref().map(|object| descriptor::encode(object, level));
            transaction.write_covered(keys::object(*id), descriptor.clone()).await?;
            objects.push((*id, descriptor));
        }
        self.version += 1;
        self.recent.push_front(changes.keys().copied().collect());
        while self.recent.iter().map(Vec::len).sum::<usize>() > RECENT_OBJECTS_MAX {
            self.recent.pop_back();
        }
        let Self { version, restored_row_number, .. } = *self;
        Ok(Delta { version, committed_at: None, restored_row_number, objects })
    }

    /// `None` if the head no longer lists all of them.
    pub(crate) fn changed_since(&self, version: u64) -> Option<Vec<ObjectId>> {
        let behind = usize::try_from(self.version.checked_sub(version)?).ok()?;
        (behind <= self.recent.len())
            .then(|| self.recent.range(..behind).flatten().copied().collect())
    }

    pub(crate) fn has_member(&self, epoch: Epoch) -> bool {
        self.members.iter().any(|member| member.epoch == epoch)
    }

    /// Adds a member, in place of an earlier one on its node.
    pub(crate) fn admit(&mut self, process: Process) -> Member {
        if let Some(earlier) =
            self.members.iter().find(|member| member.process.node == process.node)
        {
            self.expel(*earlier);
        }
        self.last_epoch.0 += 1;
        let member = Member { process, epoch: self.last_epoch };
        self.members.push(member);
        self.members.sort();
        member
    }

    pub(crate) fn expel(&mut self, member: Member) {
        self.members.retain(|other| *other != member);
        self.departed.retain(|pass| pass.node != member.process.node);
        self.departed.push(Pass { node: member.process.node, epoch: member.epoch });
    }
}

//! The row of a slot, and its hold.

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_range_cluster::{AdminError, Node};
use quorate_range_placement::Timestamp;
use quorate_range_placement::system::Hold;
use quorate_range_txn::{LockMode, Purpose, ScanOptions, Transaction};
use quorate_sql_types::{Result, SqlError, SqlState};

use super::{Owner, Slot, SlotLoss, lag_max_s};
use crate::errors::Attempt;
use crate::format::{keys, record};
use crate::message::{Answer, Question};
use crate::store::Shared;
use crate::{Store, message};

/// The first byte of the IDs of slots' holds.
const HOLD_KIND: u8 = 2;

/// Locked until it is written or dropped.
pub(super) struct SlotRow<'a> {
    shared: &'a Shared,
    transaction: Transaction,
    key: Bytes,
    pub(super) slot: Option<Slot>,
}

impl<'a> SlotRow<'a> {
    pub(super) async fn lock(shared: &'a Shared, name: &str) -> Attempt<Self> {
        let mut transaction = shared.side_transaction();
        let keys = [keys::slot(name)];
        let granted = transaction.lock_all(&keys, LockMode::Update, Purpose::Newest).await?.pop();
        let slot = granted
            .and_then(|granted| granted.row)
            .map(|row| record::decode(&row.value))
            .transpose()?;
        let [key] = keys;
        Ok(Self { shared, transaction, key, slot })
    }

    /// `None` removes the slot.
    pub(super) async fn write(mut self, new: Option<&Slot>) -> Attempt {
        if new == self.slot.as_ref() {
            return Ok(());
        }
        // The hold ends first. If the commit then fails, the next renewal restores it.
        if let Some(old) = &self.slot
            && !new.is_some_and(|new| new.snapshot == old.snapshot && new.loss.is_none())
        {
            let ended = Hold { id: hold_id(old), at: Timestamp::MAX, expires: Timestamp::ZERO };
            self.shared.node.hold(ended).await.map_err(|error| hold_failed(&error))?;
        }
        self.transaction.write_covered(self.key, new.map(record::encode)).await?;
        Ok(self.transaction.commit().await.map(drop)?)
    }

    /// Moves the hold to the stored position, or invalidates the slot.
    pub(super) async fn renew(self) -> Attempt {
        let Some(slot) = self.slot.clone().filter(|slot| slot.loss.is_none()) else {
            return Ok(());
        };
        let shared = self.shared;
        let at = slot.progress.needed.timestamp();
        let now_ms = timestamp(&shared.node).await?.unix_ms();
        let lag_max_ms = 1000 * lag_max_s(&shared.catalog());
        // The expiry only ends a hold that a lost lock has left behind.
        let expires = Timestamp::of_unix_ms(now_ms + 2 * lag_max_ms);
        let loss = if slot.precedes_loss(shared) {
            SlotLoss::Recovery
        } else if at.unix_ms() + lag_max_ms < now_ms
            && shared.node.clock_agreement().permits_deletion()
        {
            SlotLoss::Lag
        } else {
            match shared.node.hold(Hold { id: hold_id(&slot), at, expires }).await {
                Err(AdminError::TooOld(_)) => SlotLoss::Lag,
                result => return Ok(result.map_err(|error| hold_failed(&error))?),
            }
        };
        self.write(Some(&Slot { loss: Some(loss), ..slot })).await
    }
}

/// No two slots have the same snapshot.
fn hold_id(slot: &Slot) -> u64 {
    let mut id = slot.snapshot.0.to_be_bytes();
    id[0] = HOLD_KIND;
    u64::from_be_bytes(id)
}

fn hold_failed(error: &AdminError) -> SqlError {
    SqlError::new(SqlState::SYSTEM_ERROR, error.to_string())
}

impl Slot {
    /// Whether the cluster may have lost commits since its creation.
    pub(super) fn precedes_loss(&self, shared: &Shared) -> bool {
        self.recovered < shared.recovered || self.snapshot < shared.rollbacks.doubtful_before()
    }

    /// The process ID of the session that uses it, in the result of [`Store::slots`].
    pub fn user(&self) -> Option<i32> {
        self.owner.map(|owner| owner.process_id)
    }
}

impl Store {
    /// The slots of all databases, ascending by name.
    ///
    /// # Errors
    /// 58000 if their range does not answer.
    pub async fn slots(&self) -> Result<Vec<Slot>> {
        let shared = &self.shared;
        let stored =
            stored_slots(&shared.node).await.map_err(|fault| fault.explain(&self.catalog()))?;
        let present =
            join_all(stored.into_iter().map(|slot| as_it_stands(&shared.node, slot))).await;
        Ok(present.into_iter().flatten().collect())
    }
}

async fn still_counts(node: &Node, owner: Owner) -> bool {
    match message::ask(node, owner.process.node, &Question::SlotOwner(owner)).await {
        Some(Answer::SlotOwner { counts }) => counts,
        _ => node.peer(owner.process.node) == Some(owner.process),
    }
}

pub(super) async fn timestamp(node: &Node) -> Attempt<Timestamp> {
    Ok(node.timestamp().await.map_err(quorate_range_txn::Error::from)?)
}

pub(super) async fn stored_slots(node: &Node) -> Attempt<Vec<Slot>> {
    let rows = node.transactions().scan(keys::all_slots(), ScanOptions::default()).await?;
    rows.iter().map(|row| Ok(record::decode(&row.value)?)).collect()
}

/// Removes an owner that no longer counts. A temporary slot has then ended.
pub(super) async fn as_it_stands(node: &Node, slot: Slot) -> Option<Slot> {
    match slot.owner {
        Some(owner) if still_counts(node, owner).await => Some(slot),
        _ if slot.options.is_temporary => None,
        _ => Some(Slot { owner: None, ..slot }),
    }
}

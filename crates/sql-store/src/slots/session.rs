//! What a session does with slots. None of it is a part of the session's transaction.

use std::sync::Arc;

use quorate_range_txn::Error;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::row::{SlotRow, as_it_stands, stored_slots, timestamp};
use super::{Lsn, Owner, SLOTS_MAX, Slot, SlotLoss, SlotOptions, SlotProgress};
use crate::errors::{Attempt, Fault};
use crate::store::Shared;
use crate::{Connection, Store};

/// A consumer that reconnects can arrive before its old session has ended. So a session looks at a
/// busy slot this often, with this many milliseconds in between.
const LOOKS_MAX: usize = 10;
const LOOK_MS: u64 = 100;
/// Attempts to store a position, while the leaders of the range change.
const SAVE_ATTEMPTS: usize = 5;
const NAME_BYTES_MAX: usize = 63;

/// One session's access to slots. Its temporary slots end with it. The caller checks the rights.
///
/// Each call can fail with 40001, 40003 or 58000.
pub struct Slots {
    shared: Arc<Shared>,
    database: Oid,
    process_id: i32,
    /// Owns all temporary slots.
    lasting: Option<Arc<Ticket>>,
}

/// The right to move a slot. Dropping it stores the last position, and then frees the slot.
pub struct SlotUse {
    ticket: Arc<Ticket>,
    /// As it was last read or written.
    stored: Slot,
    progress: SlotProgress,
}

/// Makes an owner count.
struct Ticket {
    shared: Arc<Shared>,
    owner: Owner,
}

impl Slots {
    /// Sends no message.
    pub fn new(store: &Store, connection: &Connection) -> Self {
        let database = connection.database();
        let process_id = connection.process_id();
        Self { shared: store.shared.clone(), database, process_id, lasting: None }
    }

    /// The position after all commits so far.
    pub async fn current_position(&self) -> Result<Lsn> {
        explained(&self.shared, timestamp(&self.shared.node).await).map(Lsn::after)
    }

    /// Creates a slot at the current position. It waits for no open transaction.
    ///
    /// # Errors
    /// 42602 for a bad name, 42710 for a taken one, and 53400 beyond [`SLOTS_MAX`].
    pub async fn create(&mut self, name: &str, options: SlotOptions) -> Result<Slot> {
        check_name(name)?;
        if options.is_temporary && self.lasting.is_none() {
            self.lasting = Some(self.new_ticket());
        }
        explained(&self.shared, self.insert(name, options).await)
    }

    async fn insert(&self, name: &str, options: SlotOptions) -> Attempt<Slot> {
        // The lock on the empty name orders all creators, for the count.
        let shared = &*self.shared;
        let _turn = SlotRow::lock(shared, "").await?;
        let row = SlotRow::lock(shared, name).await?;
        match row.slot.clone() {
            Some(old) if as_it_stands(&shared.node, old.clone()).await.is_some() => {
                return Err(refusal(SqlState::DUPLICATE_OBJECT, name, "already exists").into());
            }
            None if stored_slots(&shared.node).await?.len() >= SLOTS_MAX => {
                let message = format!("all {SLOTS_MAX} replication slots are in use");
                return Err(SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message).into());
            }
            _ => {}
        }
        let snapshot = timestamp(&shared.node).await?;
        let slot = Slot {
            name: name.into(),
            database: self.database,
            snapshot,
            options,
            progress: SlotProgress::at(Lsn::after(snapshot)),
            used_ms: snapshot.unix_ms(),
            loss: None,
            owner: self
                .lasting
                .as_ref()
                .filter(|_| options.is_temporary)
                .map(|ticket| ticket.owner),
            recovered: shared.recovered,
        };
        // The hold comes last, so that an interruption leaves none without its slot.
        row.write(Some(&slot)).await?;
        SlotRow::lock(shared, name).await?.renew().await?;
        Ok(slot)
    }

    /// Takes a slot of the session's database.
    ///
    /// # Errors
    /// 42704 if it is missing, 55006 if it is busy, and 55000 if it is invalid or in another database.
    pub async fn acquire(&self, name: &str) -> Result<SlotUse> {
        let (row, mut slot) = self.lock_free(name).await?;
        if slot.database != self.database {
            let problem = "was not created in this database";
            return Err(refusal(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, name, problem));
        }
        check_valid(&slot, &self.shared)?;
        let lasting = self.lasting.clone().filter(|_| slot.options.is_temporary);
        let ticket = lasting.unwrap_or_else(|| self.new_ticket());
        (slot.owner, slot.used_ms) = (Some(ticket.owner), self.shared.node.unix_ms());
        explained(&self.shared, row.write(Some(&slot)).await)?;
        Ok(SlotUse { ticket, progress: slot.progress, stored: slot })
    }

    /// Changes the options that are only reported. Fails like [`remove`](Self::remove).
    pub async fn alter(
        &self,
        name: &str,
        two_phase: Option<bool>,
        failover: Option<bool>,
    ) -> Result<()> {
        let (row, mut slot) = self.lock_free(name).await?;
        slot.options.two_phase = two_phase.unwrap_or(slot.options.two_phase);
        slot.options.failover = failover.unwrap_or(slot.options.failover);
        explained(&self.shared, row.write(Some(&slot)).await)
    }

    /// Drops a slot of any database.
    ///
    /// # Errors
    /// 42704 if it is missing, and 55006 if it stays busy for a second.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let (row, _) = self.lock_free(name).await?;
        explained(&self.shared, row.write(None).await)
    }

    /// Locks the row of a slot that no other session uses.
    async fn lock_free(&self, name: &str) -> Result<(SlotRow<'_>, Slot)> {
        let missing = || refusal(SqlState::UNDEFINED_OBJECT, name, "does not exist");
        let own = self.lasting.as_ref().map(|ticket| ticket.owner);
        let mut looks = 1..LOOKS_MAX;
        loop {
            let row = explained(&self.shared, SlotRow::lock(&self.shared, name).await)?;
            let stored = row.slot.clone().ok_or_else(missing)?;
            let slot = as_it_stands(&self.shared.node, stored).await.ok_or_else(missing)?;
            let Some(rival) = slot.owner.filter(|owner| Some(*owner) != own) else {
                return Ok((row, slot));
            };
            if looks.next().is_none() {
                let problem = format!("is active for PID {}", rival.process_id);
                return Err(refusal(SqlState::OBJECT_IN_USE, name, &problem));
            }
            drop(row);
            self.shared.sleep(LOOK_MS).await;
        }
    }

    fn new_ticket(&self) -> Arc<Ticket> {
        let shared = self.shared.clone();
        let process_id = self.process_id;
        let owner =
            Owner { process: shared.node.process(), number: shared.new_number(), process_id };
        shared.state().slots.owners.insert(owner);
        Arc::new(Ticket { shared, owner })
    }
}

impl SlotUse {
    /// The slot's positions, stored or not.
    pub fn progress(&self) -> SlotProgress {
        self.progress
    }

    /// Takes the position that the consumer has named, or zero.
    ///
    /// # Errors
    /// 72000 if the consumer may have commits that a [rollback](crate::rollbacks) has lost, and 55000 if
    /// only its position could tell.
    pub async fn check_start(&self, requested: Lsn) -> Result<()> {
        let (shared, confirmed) = (&self.ticket.shared, self.progress.confirmed);
        if requested > confirmed {
            return shared.check_position(requested.timestamp(), &requested.to_string()).await;
        }
        if requested != Lsn::default() || confirmed.timestamp() >= shared.rollbacks.last_start() {
            return Ok(());
        }
        let problem = "needs its consumer's position, because the cluster has started from copies";
        Err(refusal(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, &self.stored.name, problem)
            .with_detail("The consumer may have received commits that the copies lack.")
            .with_hint(format!(
                "If the cluster has only moved, start the stream at {confirmed}. Otherwise drop the \
                 slot, and start its consumer again with a new copy of the tables."
            )))
    }

    /// Raises them in memory.
    pub fn advance(&mut self, progress: SlotProgress) {
        self.progress.raise(progress);
    }

    /// Stores them.
    ///
    /// # Errors
    /// 55006 if another session has taken or dropped the slot, and 55000 if it has become invalid.
    pub async fn save(&mut self) -> Result<()> {
        let mut attempts = 1..SAVE_ATTEMPTS;
        loop {
            match self.ticket.save(&self.stored, self.progress).await {
                Err(Fault::Range(Error::Serialization(_))) if attempts.next().is_some() => {}
                saved => {
                    return explained(&self.ticket.shared, saved).map(|slot| self.stored = slot);
                }
            }
        }
    }
}

impl Drop for SlotUse {
    /// Consumers confirm their last position, and close the connection at once.
    fn drop(&mut self) {
        let ticket = self.ticket.clone();
        let slot = self.stored.clone();
        let progress = self.progress;
        if progress != slot.progress {
            let save = async move { drop(ticket.save(&slot, progress).await) };
            self.ticket.shared.node.runtime().spawn(Box::pin(save));
        }
    }
}

impl Ticket {
    async fn save(&self, known: &Slot, progress: SlotProgress) -> Attempt<Slot> {
        let row = SlotRow::lock(&self.shared, &known.name).await?;
        let is_own =
            |slot: &Slot| slot.owner == Some(self.owner) && slot.snapshot == known.snapshot;
        let Some(mut slot) = row.slot.clone().filter(is_own) else {
            let problem = "was taken over or dropped while this node did not answer";
            return Err(refusal(SqlState::OBJECT_IN_USE, &known.name, problem).into());
        };
        check_valid(&slot, &self.shared)?;
        if slot.progress != progress {
            slot.progress.raise(progress);
            slot.used_ms = self.shared.node.unix_ms();
        }
        row.write(Some(&slot)).await?;
        Ok(slot)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.shared.state().slots.owners.remove(&self.owner);
    }
}

fn explained<T>(shared: &Shared, attempt: Attempt<T>) -> Result<T> {
    attempt.map_err(|fault| fault.explain(&shared.catalog()))
}

fn refusal(code: SqlState, name: &str, problem: &str) -> SqlError {
    SqlError::new(code, format!("replication slot \"{name}\" {problem}"))
}

fn check_name(name: &str) -> Result<()> {
    let is_permitted = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_permitted) {
        return Ok(());
    }
    Err(refusal(SqlState::INVALID_NAME, name, "has an invalid name")
        .with_hint("Use 1 to 63 lower case letters, digits and underscores."))
}

fn check_valid(slot: &Slot, shared: &Shared) -> Result<()> {
    let cause = match slot.loss {
        None if !slot.precedes_loss(shared) => return Ok(()),
        None | Some(SlotLoss::Recovery) => {
            "a forced recovery or a rollback, which may have lost commits"
        }
        Some(SlotLoss::Lag) => "a lag above quorate.slot_max_lag",
    };
    let message = format!("can no longer access replication slot \"{}\"", slot.name);
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!("This replication slot has been invalidated due to {cause}."))
        .with_hint("Drop the slot, and start its consumer again with a new copy of the tables."))
}

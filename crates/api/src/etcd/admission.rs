//! Checks commands against the state before they are proposed. Every member must apply a committed
//! entry, so whatever would cost too much has to be refused here.

use std::sync::Arc;

use quorate_kv::{KvError, LongRequest, TxnRequest};
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore};
use tokio::time::timeout;

use super::error::ApiError;
use super::gate::Gate;
use super::store_request::StoreRequest;
use crate::machine::{Author, Command, KvMachine};
use crate::proposal::EncodedCommand;

/// Bytes of keys and values that a transaction which writes may read, unless requests are so large
/// that this would be fewer than two values.
const READ_BYTES_MAX: usize = 32 << 20;
/// Transactions that are weighed at once. Further ones wait, so that thousands of clients that take
/// a lock do not use up the member's limit of long reads.
const WEIGHINGS_MAX: usize = 32;

/// The turns of transactions on the scale.
pub(super) struct Weighings(Semaphore);

impl Default for Weighings {
    fn default() -> Self {
        Self(Semaphore::new(WEIGHINGS_MAX))
    }
}

/// Lets a member check and propose one change at a time, so that each check sees the changes before.
#[derive(Default)]
pub(super) struct Turns(Arc<Mutex<()>>);

impl Turns {
    /// # Errors
    /// The turn did not come within the request timeout.
    pub(super) async fn take(&self, gate: &Gate) -> Result<OwnedMutexGuard<()>, ApiError> {
        let turn = timeout(gate.request_timeout(), Arc::clone(&self.0).lock_owned()).await;
        turn.map_err(|_| ApiError::TooManyRequests)
    }
}

/// Refuses a command that this member would deny, with the error that applying it would give, and
/// without an entry in the log. The read is linearizable, because this member may lag.
pub(super) async fn check_author(
    gate: &Gate,
    author: &Author,
    command: &EncodedCommand,
) -> Result<(), ApiError> {
    if *author == Author::Member {
        return Ok(());
    }
    let Ok(Command::KvAs { author, command }) = Command::decode(&command.0) else {
        unreachable!("the command was just encoded with its author")
    };
    let check = move |machine: &KvMachine| machine.check_command(&author, &command);
    Ok(gate.read(false, check).await??)
}

/// Returns a transaction that writes, if it would not read too much.
pub(super) async fn weigh(
    gate: &Gate,
    author: &Author,
    txn: TxnRequest,
) -> Result<TxnRequest, ApiError> {
    let _turn = gate.weighings.0.acquire().await.expect("nothing closes the semaphore");
    let bytes_max = READ_BYTES_MAX.max(gate.info().limits.request_bytes_max.saturating_mul(2));
    let txn = Arc::new(txn);
    let weigh = || {
        let request = LongRequest::Weigh(Arc::clone(&txn), bytes_max);
        gate.read_long(author, true, request, || "weighing a txn".to_owned())
    };
    match weigh().await {
        Err(ApiError::Kv(KvError::Auth(_))) => {
            check_author(gate, author, &TxnRequest::clone(&txn).encode(Some(author))).await?;
            // This member was lagging, and has the permission now.
            weigh().await?
        }
        weighed => weighed?,
    };
    Ok(Arc::unwrap_or_clone(txn))
}

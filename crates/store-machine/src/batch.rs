//! Lets the small writes of one round share an entry.
//!
//! Each entry costs every member a record in its log, and some work in Raft and on the network. A batch
//! changes no outcome: its writes keep their order, and each gets its own checks and revision. Only puts and
//! transactions take part. A deletion of a range can take long, and a lease is known by the index of its grant.
//!
//! ```text
//!   11 | length u16 | command | length u16 | command | ...
//! ```

use std::iter;
use std::sync::Arc;

use quorate_kv::{Command as StoreCommand, KvError};
use quorate_raft::{EntryId, NodeId};

use super::author::Author;
use super::command::{Command, KIND_BATCH, KIND_KV, KIND_KV_AS};
use super::database::{Applied, Database};
use super::error::{CommandError, MachineError};
use super::hooks::Hooks;

/// The size of an entry with several writes. Each member must accept commands of this size.
pub const BYTES_MAX: usize = 64 << 10;
/// A larger write gains little, and its copy costs more.
const WRITE_BYTES_MAX: usize = 4 << 10;
const LENGTH_BYTES: usize = size_of::<u16>();

/// The bytes that this encoded command takes in a batch; `None` if it needs its own entry.
pub fn room_for(command: &[u8]) -> Option<usize> {
    // One more byte, so that any writes within the limit leave room for the kind.
    (command.len() <= WRITE_BYTES_MAX && is_write(command))
        .then_some(1 + LENGTH_BYTES + command.len())
}

fn is_write(command: &[u8]) -> bool {
    match command.split_first() {
        Some((&KIND_KV, change)) => StoreCommand::is_put_or_txn(change),
        Some((&KIND_KV_AS, rest)) => {
            Author::decode(rest).is_ok_and(|(_, change)| StoreCommand::is_put_or_txn(change))
        }
        _ => false,
    }
}

/// Encodes a [`Command::Batch`] from encoded writes, for each of which there is [room](room_for).
pub fn join(writes: &[Arc<[u8]>]) -> Vec<u8> {
    let bytes: usize = writes.iter().map(|write| LENGTH_BYTES + write.len()).sum();
    let mut batch = Vec::with_capacity(1 + bytes);
    batch.push(KIND_BATCH);
    for write in writes {
        batch.extend(u16::try_from(write.len()).expect("a write is small").to_le_bytes());
        batch.extend_from_slice(write);
    }
    batch
}

/// The number of commands in this entry.
pub fn count(entry: &[u8]) -> usize {
    match entry.split_first() {
        Some((&KIND_BATCH, writes)) => split(writes).count(),
        _ => 1,
    }
}

/// An error is the last item.
fn split(mut rest: &[u8]) -> impl Iterator<Item = Result<&[u8], CommandError>> {
    iter::from_fn(move || {
        let bytes = Some(std::mem::take(&mut rest)).filter(|bytes| !bytes.is_empty())?;
        let parts = bytes
            .split_first_chunk()
            .and_then(|(length, tail)| tail.split_at_checked(u16::from_le_bytes(*length).into()));
        let Some((write, tail)) = parts else { return Some(Err(CommandError::Malformed)) };
        rest = tail;
        Some(Ok(write))
    })
}

pub(super) fn decode(writes: &[u8]) -> Result<Vec<Command>, CommandError> {
    let mut commands = Vec::with_capacity(split(writes).count());
    for write in split(writes) {
        // The kind comes first, so that nested batches cannot exhaust the stack.
        let write @ [KIND_KV | KIND_KV_AS, ..] = write? else {
            return Err(CommandError::Malformed);
        };
        let command = Command::decode(write)?;
        let (Command::Kv(change) | Command::KvAs { command: change, .. }) = &command else {
            unreachable!("it has one of their kinds");
        };
        if !matches!(change, StoreCommand::Put(_) | StoreCommand::Txn(_)) {
            return Err(CommandError::Malformed);
        }
        commands.push(command);
    }
    Ok(commands)
}

impl<H: Hooks> Database<H> {
    /// Responses can be large, so only the member that answers them keeps all at once.
    pub(super) fn apply_batch(
        &mut self,
        entry: EntryId,
        proposer: NodeId,
        writes: Vec<Command>,
    ) -> Result<Result<Applied, KvError>, MachineError> {
        let is_answered = self.hooks().answers_batches_of(proposer);
        let mut results = is_answered.then(|| Vec::with_capacity(writes.len()));
        for write in writes {
            let result = match write {
                Command::Kv(command) => self.apply_kv(entry, &Author::Anonymous, command)?,
                Command::KvAs { author, command } => self.apply_kv(entry, &author, command)?,
                _ => unreachable!("a batch is decoded only if it holds writes"),
            };
            if let Some(results) = &mut results {
                results.push(result);
            }
        }
        Ok(Ok(results.map_or(Applied::Done, Applied::Batch)))
    }
}

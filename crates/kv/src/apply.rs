//! Applies commands. Nothing else changes the state. All changes of a command get the store's next
//! revision ([`Writer`]).

use std::sync::Arc;

use crate::error::ReadError;
use crate::history::HistoryError;
use crate::kv::Kv;
use crate::request::{Command, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use crate::response::{
    Applied, DeleteRangeResponse, KeyValue, KvEvent, PutResponse, RangeResponse, Response,
};
use crate::revision::{LeaseId, RecordId, Revision};

/// The result of a command that was not refused.
pub(crate) type Done = (Response, Vec<KvEvent>);

impl Kv {
    /// Applies a command that is not from a log, as [`apply_in`](Self::apply_in) with term and
    /// index 0.
    ///
    /// # Errors
    /// As there.
    pub fn apply(&mut self, command: &Command) -> Result<Applied, HistoryError> {
        self.apply_in(0, 0, command)
    }

    /// Applies the command of the log entry with this term and index. It need not have been
    /// validated: everything that `validate` refuses is refused here too, except for too many
    /// operations. That limit may differ between members.
    ///
    /// Each call also runs a slice of compaction and of the sweep of cached values, if they are
    /// due.
    ///
    /// # Errors
    /// A record could not be read. The member must stop: the command may be half done, so all later
    /// commands return the same error.
    pub fn apply_in(
        &mut self,
        term: u64,
        index: u64,
        command: &Command,
    ) -> Result<Applied, HistoryError> {
        self.apply_taking(term, index, &mut command.clone())
    }

    /// As [`apply_in`](Self::apply_in), but moves the values of puts out of the command instead of
    /// copying them.
    ///
    /// # Errors
    /// As there.
    pub fn apply_taking(
        &mut self,
        term: u64,
        index: u64,
        command: &mut Command,
    ) -> Result<Applied, HistoryError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let applied = self.apply_and_tidy(term, index, command);
        self.failed = applied.as_ref().err().copied();
        applied
    }

    fn apply_and_tidy(
        &mut self,
        term: u64,
        index: u64,
        command: &mut Command,
    ) -> Result<Applied, HistoryError> {
        let done = match command {
            Command::Put(request) => self.apply_put(request),
            Command::DeleteRange(request) => self.apply_delete_range(request),
            Command::Txn(request) => self.apply_transaction(request),
            Command::Compact(request) => self.apply_compaction(request.revision),
            Command::LeaseGrant(request) => self.apply_lease_grant(index, request),
            Command::LeaseRevoke(lease) => self.apply_lease_revoke(*lease),
            Command::LeaseExpire(request) => self.apply_lease_expire(term, request),
        };
        let (result, events) = match done {
            Ok((response, events)) => (Ok(response), events),
            Err(ReadError::Refused(error)) => (Err(error), Vec::new()),
            Err(ReadError::History(error)) => return Err(error),
        };
        self.tidy_after(events.len());
        Ok(Applied { result, events })
    }

    /// Does the share of compaction and eviction that this many changes have earned.
    pub(crate) fn tidy_after(&mut self, changes: usize) {
        self.compact_in_passing(changes);
        self.sweep_after(changes);
        self.ring.shrink(self.config.ring_bytes_max);
    }

    fn apply_put(&mut self, request: &mut PutRequest) -> Result<Done, ReadError> {
        request.validate()?;
        self.plan_put(request)?;
        let mut writer = Writer::new(self);
        let response = writer.put(request)?;
        Ok((Response::Put(response), writer.commit()))
    }

    fn apply_delete_range(&mut self, request: &DeleteRangeRequest) -> Result<Done, ReadError> {
        request.validate()?;
        let mut writer = Writer::new(self);
        let response = writer.delete_range(request)?;
        Ok((Response::DeleteRange(response), writer.commit()))
    }

    fn apply_transaction(&mut self, request: &mut TxnRequest) -> Result<Done, ReadError> {
        request.validate_structure()?;
        let path = self.plan_transaction(request)?;
        let mut writer = Writer::new(self);
        let response = writer.transaction(request, &path)?;
        Ok((Response::Txn(response), writer.commit()))
    }
}

/// Makes the changes of one command, all at the next revision. The store must not be read by others
/// before [`commit`](Self::commit).
pub(crate) struct Writer<'a> {
    kv: &'a mut Kv,
    changes: Vec<KvEvent>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(kv: &'a mut Kv) -> Self {
        Writer { kv, changes: Vec::new() }
    }

    /// The revision that the command sees: the next one, as soon as the command has changed
    /// something.
    pub(crate) fn now(&self) -> Revision {
        if self.changes.is_empty() { self.kv.revision } else { self.kv.revision.next() }
    }

    /// Reads keys, including the changes of this command.
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResponse, HistoryError> {
        match self.kv.range_at(self.now(), request) {
            Ok(response) => Ok(response),
            Err(ReadError::History(error)) => Err(error),
            Err(ReadError::Refused(_)) => panic!("the plan has checked the range's revision"),
        }
    }

    /// Puts a key. The plan has checked that this is possible.
    pub(crate) fn put(&mut self, request: &mut PutRequest) -> Result<PutResponse, HistoryError> {
        let id = self.next_id();
        let reads = request.previous || request.ignore_value;
        let previous = if reads { self.kv.latest_record(&request.key)? } else { None };
        let kept = previous.as_ref().filter(|_| request.ignore_value);
        let value =
            kept.map_or_else(|| std::mem::take(&mut request.value), |kept| kept.value.clone());
        let mut lease_before = LeaseId(0);
        let record = self.kv.index.add(id, &request.key, usize::MAX, |live| {
            lease_before = live.map_or(LeaseId(0), |live| live.lease);
            Some(Arc::new(KeyValue {
                key: request.key.clone(),
                create_revision: live.map_or(id.main, |live| live.create_revision),
                mod_revision: id.main,
                version: live.map_or(0, |live| live.version) + 1,
                value,
                lease: if request.ignore_lease { lease_before } else { request.lease },
            }))
        });
        let record = record.expect("a put has a value");
        self.kv.leases.move_key(&request.key, lease_before, record.lease);
        self.record(id, KvEvent::Put(record));
        let previous = previous.filter(|_| request.previous);
        Ok(PutResponse { revision: id.main, previous: previous.as_deref().cloned() })
    }

    /// Deletes keys, including new ones of this command.
    pub(crate) fn delete_range(
        &mut self,
        request: &DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, HistoryError> {
        let previous = if request.previous {
            let range = request.range.clone();
            self.range(&RangeRequest { range, ..RangeRequest::default() })?.kvs
        } else {
            Vec::new()
        };
        let found = self.kv.index.range(&request.range, None);
        let live = found.filter(|(_, history)| history.is_live());
        let keys: Vec<Arc<[u8]>> = live.map(|(key, _)| Arc::from(key)).collect();
        let deleted = i64::try_from(keys.len()).expect("keys in memory are fewer than 2^63");
        keys.into_iter().for_each(|key| self.delete(key));
        Ok(DeleteRangeResponse { revision: self.now(), deleted, previous })
    }

    /// Deletes an existing key.
    pub(crate) fn delete(&mut self, key: Arc<[u8]>) {
        let id = self.next_id();
        let mut lease = LeaseId(0);
        self.kv.index.add(id, &key, 0, |live| {
            lease = live.expect("only existing keys are deleted").lease;
            None
        });
        self.kv.leases.move_key(&key, lease, LeaseId(0));
        self.record(id, KvEvent::Delete { key, mod_revision: id.main });
    }

    /// Raises the store's revision if there were changes, and returns them.
    pub(crate) fn commit(self) -> Vec<KvEvent> {
        self.kv.revision = self.now();
        self.changes
    }

    fn next_id(&self) -> RecordId {
        let sub =
            u32::try_from(self.changes.len()).expect("a command makes fewer than 2^32 changes");
        RecordId { main: self.kv.revision.next(), sub }
    }

    fn record(&mut self, id: RecordId, event: KvEvent) {
        self.kv.digest.record(&event);
        self.kv.ring.push(id, event.clone());
        self.changes.push(event);
    }
}

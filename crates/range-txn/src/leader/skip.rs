//! Takes the locks that are free, for SKIP LOCKED and NOWAIT.
//!
//! The workers of a job queue all want the same first rows. If each asked for one row after the other,
//! it would need a request for every row that another worker holds. So after a conflict, the reply
//! lists the busy keys of the table, and the worker passes them without further requests.
//!
//! A slow worker could still trail the others, because each row that it picks is taken before its
//! request arrives. After two misses, SKIP LOCKED therefore sends a *quota*, and the leader itself
//! chooses the first keys that are free and unchanged.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_mvcc::{LockMode, TransactionId};
use quorate_range_placement::Span;

use super::{Leader, Ticket};
use crate::message::{Failure, LockAllRequest, Quota, Reply, Want};

impl Leader<'_> {
    /// Grants the wanted keys that need no wait. After a conflict, it also lists the busy keys in
    /// `around`.
    pub(super) async fn lock_free(
        &self,
        request: &LockAllRequest,
        around: &Span,
        quota: Option<Quota>,
    ) -> Result<Reply, Failure> {
        let is_taken = |want: &&Want| !self.held(&Span::of_key(&want.key), want.ticket).is_empty();
        let mut busy = Vec::new();
        if let Some(want) = request.wants.iter().find(is_taken)
            && let Some(around) = around.intersection(&self.leadership.descriptor.span)
        {
            busy = self.busy_keys(&around, want.ticket).await?;
        }
        self.grant_free(request, busy, quota).await
    }

    /// Lists the keys in `around` that others hold for a change, and then grants the free wanted keys.
    /// So of two such requests, usually only the later one sees the other's locks.
    pub(super) async fn lock_beside(
        &self,
        request: &LockAllRequest,
        around: &Span,
    ) -> Result<Reply, Failure> {
        let mut busy = Vec::new();
        if let Some(want) = request.wants.first()
            && let Some(around) = around.intersection(&self.leadership.descriptor.span)
        {
            let reader = Ticket { mode: LockMode::Share, ..want.ticket };
            busy.extend(self.held(&around, reader).into_keys());
        }
        self.grant_free(request, busy, None).await
    }

    /// `busy` has the keys that are known to be held, ascending.
    async fn grant_free(
        &self,
        request: &LockAllRequest,
        mut busy: Vec<Bytes>,
        quota: Option<Quota>,
    ) -> Result<Reply, Failure> {
        let mut wants = request.wants.clone();
        wants.retain(|want| busy.binary_search(&want.key).is_err());
        if let Some(quota) = quota {
            wants = self.first_unchanged(wants, quota, &mut busy)?;
        }
        // The other keys may have intents, or a new holder.
        let mut acquired = 0;
        while let Err(failure) = self.acquire(&wants[acquired..]).await.map(drop) {
            let Failure::Queued(key) = failure else { return Err(failure) };
            acquired = wants.partition_point(|want| want.key < key);
            busy.push(wants.remove(acquired).key);
        }
        busy.sort();
        match self.lock_all(&wants, &request.terms).await {
            Err(Failure::Queued(_)) => Err(Failure::Retry),
            grants => Ok(Reply::Grants { grants: grants?, busy }),
        }
    }

    /// The first wanted keys that have not changed since the quota's snapshot. Adds the changed keys
    /// before them to `busy`.
    fn first_unchanged(
        &self,
        wants: Vec<Want>,
        quota: Quota,
        busy: &mut Vec<Bytes>,
    ) -> Result<Vec<Want>, Failure> {
        let view = self.view()?;
        let mut store = view.store();
        let mut chosen = Vec::new();
        for want in wants {
            let mut state = self.stored(store.key_state(&want.key))?;
            for id in Vec::from_iter(state.intents.iter().map(|intent| intent.owner.id)) {
                if let Some(decision) = self.node.tables().decision(id) {
                    state.assume(id, decision);
                }
            }
            if state.changed(want.ticket.mode) > quota.snapshot {
                busy.push(want.key);
            } else {
                chosen.push(want);
            }
            if chosen.len() >= quota.keys {
                break;
            }
        }
        Ok(chosen)
    }

    /// Asks each holder once, since the message that frees its locks may still be on its way.
    async fn busy_keys(&self, span: &Span, ticket: Ticket) -> Result<Vec<Bytes>, Failure> {
        let holders = BTreeSet::from_iter(self.held(span, ticket).into_values());
        let jobs = holders.into_iter().map(|id| async move {
            let undone = self.examine_holder(id).await?;
            // If an intent remains of such a ticket, the next request for its key finds that.
            if !undone.intervals().is_empty() {
                self.node.tables().locks.undo(id, &undone);
            }
            Ok(())
        });
        self.node.in_parallel(Vec::from_iter(jobs)).await?;
        Ok(self.held(span, ticket).into_keys().collect())
    }

    /// The first keys that block the ticket, with their holders.
    fn held(&self, span: &Span, ticket: Ticket) -> BTreeMap<Bytes, TransactionId> {
        let config = &self.node.config;
        let tables = self.node.tables();
        let mut bytes = 0;
        let locks =
            tables.locks.holders(span, ticket).take(config.page_keys_max).take_while(|(key, _)| {
                bytes += key.len();
                bytes <= config.page_bytes_max
            });
        locks.filter_map(|(key, holder)| Some((key.clone(), holder?))).collect()
    }
}

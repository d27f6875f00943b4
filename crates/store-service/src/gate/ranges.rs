//! Reads keys. A single key comes from memory if possible; longer reads run in slices between
//! commands.

use std::sync::Arc;
use std::time::Instant;

use quorate_kv::{
    KvError, LongRequest, RangeRequest, RangeResponse, ResponseOp, TxnRequest, TxnResponse,
};
use quorate_raft_runtime::ReadError;
use quorate_replica::SharedQuery;
use quorate_store_machine::{LongQuery, Round};

use super::{Consistency, Gate};
use crate::error::ServiceError;
use crate::machine::{Author, KvMachine, RangeQuery};
use crate::slow::{self, Timed};

/// Bytes after which a piece of a range ends.
const PIECE_BYTES: usize = 4 << 20;

impl Gate {
    /// As [`Gate::read`], for a read that may take long: it runs in slices between commands. It is
    /// reported under the name that `describe` returns if it was slow.
    async fn query<Q: SharedQuery<KvMachine>>(
        &self,
        consistency: Consistency,
        query: Q,
        describe: impl Fn() -> String,
    ) -> Result<Q::Answer, ServiceError> {
        let (asked, query) = (Instant::now(), Timed::new(query));
        let read = async {
            self.confirm(consistency).await?;
            self.handle.query_shared(query).await
        };
        let answer = read.await;
        self.report_read(consistency, asked, answer, describe)
    }

    /// As `query`, for a read that takes turns with those of other clients at the disk.
    pub(crate) async fn read_long(
        &self,
        author: &Author,
        consistency: Consistency,
        request: LongRequest,
        describe: impl Fn() -> String,
    ) -> Result<TxnResponse, ServiceError> {
        let (asked, keys_max) = (Instant::now(), self.info.limits.range_slice_keys);
        let query = Timed::new(LongQuery::new(request, author.requester().cloned(), keys_max));
        let rounds = async {
            self.confirm(consistency).await?;
            let (mut round, began) = self.handle.query_shared(query).await?;
            loop {
                round = match round {
                    Round::Last(answer) => return Ok((answer, began)),
                    Round::Again(query) => self.handle.query_shared(*query).await?,
                };
            }
        };
        let answer = rounds.await;
        Ok(self.report_read(consistency, asked, answer, describe)??)
    }

    /// Reports the stages of a read that has just ended. Its answer says when reading began.
    fn report_read<T>(
        &self,
        consistency: Consistency,
        asked: Instant,
        answer: Result<(T, Instant), ReadError>,
        describe: impl Fn() -> String,
    ) -> Result<T, ServiceError> {
        let first = match consistency {
            Consistency::Stale => "waiting for earlier commands",
            Consistency::Linearizable => "confirming the leader",
        };
        let ended = Instant::now();
        let observers = self.observers();
        match answer {
            Ok((answer, began)) => {
                let stages = [(first, began), (slow::READING, ended)];
                slow::report(observers, describe, asked, &stages, None);
                Ok(answer)
            }
            Err(error) => {
                slow::report(observers, describe, asked, &[(first, ended)], Some(&error));
                Err(error.into())
            }
        }
    }

    /// Reads a range of keys, if the author may do that.
    pub async fn range(
        &self,
        author: &Author,
        consistency: Consistency,
        request: RangeRequest,
    ) -> Result<RangeResponse, ServiceError> {
        if !request.range.range_end.is_empty() {
            return Box::pin(self.list(author, consistency, Arc::new(request))).await;
        }
        let asked = Instant::now();
        let read = async {
            self.confirm(consistency).await?;
            let began = Instant::now();
            match self.recent_keys().await?.get(author.requester(), &request).transpose() {
                Some(found) => Ok((found, began)),
                None => Box::pin(self.key_from_store(author, request.clone())).await,
            }
        };
        let answer = read.await;
        Ok(self.report_read(consistency, asked, answer, || describe(&request))??)
    }

    async fn list(
        &self,
        author: &Author,
        consistency: Consistency,
        request: Arc<RangeRequest>,
    ) -> Result<RangeResponse, ServiceError> {
        let count = self.page_counts.take(&request);
        let mut page = if request.examines_values() {
            let kind =
                if count.is_some() { LongRequest::UncountedRange } else { LongRequest::Range };
            self.range_in_rounds(author, consistency, &request, kind).await?
        } else {
            let query = if count.is_some() { RangeQuery::uncounted } else { RangeQuery::new };
            self.query_range(author, consistency, Arc::clone(&request), query).await?
        };
        page.count = count.unwrap_or(page.count);
        self.page_counts.note(&request, &page);
        Ok(page)
    }

    async fn range_in_rounds(
        &self,
        author: &Author,
        consistency: Consistency,
        request: &Arc<RangeRequest>,
        kind: fn(Arc<RangeRequest>) -> LongRequest,
    ) -> Result<RangeResponse, ServiceError> {
        let long = kind(Arc::clone(request));
        let mut answer = self.read_long(author, consistency, long, || describe(request)).await?;
        let Some(ResponseOp::Range(range)) = answer.responses.pop() else {
            unreachable!("the answer to a range has that range")
        };
        Ok(range)
    }

    /// Reads one key of this member's state, on this thread if possible. Also returns when reading
    /// began.
    async fn key_from_store(
        &self,
        author: &Author,
        request: RangeRequest,
    ) -> Result<(Result<RangeResponse, KvError>, Instant), ReadError> {
        let request = Arc::new(request);
        let (requester, wanted) = (author.requester().cloned(), Arc::clone(&request));
        let from_memory = move |machine: &KvMachine| {
            let began = Instant::now();
            Some((machine.range_from_memory(requester.as_ref(), &wanted).transpose()?, began))
        };
        if let Some(found) = self.handle.read_shared(from_memory).await? {
            return Ok(found);
        }
        let query = RangeQuery::new(request, self.info.limits.range_slice_keys);
        self.handle.query_shared(Timed::new(query.requested_by(author.requester().cloned()))).await
    }

    /// As [`Gate::range`], for a piece of a range in key order: it may end before its limit if the
    /// values are large, and does not count the keys beyond.
    pub async fn range_uncounted(
        &self,
        author: &Author,
        consistency: Consistency,
        request: RangeRequest,
    ) -> Result<RangeResponse, ServiceError> {
        let request = Arc::new(request);
        if request.examines_values() {
            let kind = LongRequest::UncountedRange;
            return self.range_in_rounds(author, consistency, &request, kind).await;
        }
        let piece =
            |request, keys| RangeQuery::uncounted(request, keys).with_bytes_max(PIECE_BYTES);
        self.query_range(author, consistency, request, piece).await
    }

    /// As [`Gate::range_uncounted`], from this member's state and regardless of users and alarms.
    /// The keys must not reach a client.
    pub async fn range_unguarded(
        &self,
        request: RangeRequest,
    ) -> Result<RangeResponse, ServiceError> {
        // The console also shows the reads of gates that serve no client.
        let _ = self.published().await;
        let piece =
            |request, keys| RangeQuery::unguarded(request, keys).with_bytes_max(PIECE_BYTES);
        self.query_range(&Author::Member, Consistency::Stale, Arc::new(request), piece).await
    }

    /// Runs a read-only transaction, if the author may do that.
    pub async fn read_transaction(
        &self,
        author: &Author,
        consistency: Consistency,
        request: TxnRequest,
    ) -> Result<TxnResponse, ServiceError> {
        let request = LongRequest::Transaction(Arc::new(request));
        let response =
            self.read_long(author, consistency, request, || "read-only txn".to_owned()).await?;
        self.known_activity().inspect(|activity| activity.transacted(&response));
        Ok(response)
    }

    /// Counts a client's range, which may take several reads.
    pub fn count_range(&self) {
        self.known_activity().inspect(|activity| activity.ranges.add(1));
    }

    async fn query_range(
        &self,
        author: &Author,
        consistency: Consistency,
        request: Arc<RangeRequest>,
        query: fn(Arc<RangeRequest>, usize) -> RangeQuery,
    ) -> Result<RangeResponse, ServiceError> {
        let query = query(Arc::clone(&request), self.info.limits.range_slice_keys);
        let query = query.requested_by(author.requester().cloned());
        Ok(self.query(consistency, query, || describe(&request)).await??)
    }
}

fn describe(request: &RangeRequest) -> String {
    format!("range {}", slow::describe_range(&request.range))
}

#[cfg(test)]
mod tests {
    use quorate_kv::{KeyRange, PutRequest, Revision};

    use super::*;
    use crate::test_member::{cluster_info, start_member};

    async fn put(gate: &Gate, key: &str) {
        let put = PutRequest { key: key.into(), ..Default::default() };
        gate.apply(&Author::Anonymous, put).await.expect("it leads");
    }

    fn range(key: &str, end: &str) -> RangeRequest {
        RangeRequest {
            range: KeyRange { key: key.into(), range_end: end.into() },
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn a_get_of_a_recent_key_does_not_wait_for_the_apply_thread() {
        let running = start_member();
        let gate = Gate::new(running.handle().clone(), cluster_info());
        put(&gate, "a").await;
        gate.recent_keys().await.expect("the gate now knows the view");
        gate.revision(Consistency::Linearizable).await.expect("the put counts as applied");
        let (began, is_busy) = tokio::sync::oneshot::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let long_work = gate.handle.read_local(move |_| (began.send(()), released.recv()));
        let gets = async {
            is_busy.await.expect("the work begins");
            for consistency in [Consistency::Stale, Consistency::Linearizable] {
                let found = gate.range(&Author::Anonymous, consistency, range("a", "")).await;
                assert_eq!(found.map(|found| (found.revision, found.count)), Ok((Revision(2), 1)));
            }
            drop(release);
        };
        let _ = tokio::join!(long_work, gets);
    }

    #[tokio::test]
    async fn each_member_records_the_requests_of_all_its_gates() {
        let members = [start_member(), start_member()];
        let gate = |place: usize| Gate::new(members[place].handle().clone(), cluster_info());
        let gates = [gate(0), gate(1)];
        for gate in &gates {
            gate.recorder().await.expect("it runs").turn_on();
        }
        put(&gate(0), "a").await;
        for (gate, writes) in gates.iter().zip([1, 0]) {
            assert_eq!(gate.recorder().await.expect("it runs").now().writes.count(), writes);
        }
    }

    #[tokio::test]
    async fn pages_count_the_rest_at_their_revision() {
        let running = start_member();
        let gate = Gate::new(running.handle().clone(), cluster_info());
        for key in ["a", "b", "c", "d"] {
            put(&gate, key).await;
        }
        for (key, revision, count) in [("a", 0, 4), ("a\0", 5, 3), ("b\0", 5, 2), ("c\0", 5, 1)] {
            let request =
                RangeRequest { limit: 1, revision: Revision(revision), ..range(key, "z") };
            let page = gate
                .range(&Author::Anonymous, Consistency::Linearizable, request)
                .await
                .expect("it leads");
            assert_eq!((page.kvs.len(), page.count, page.more), (1, count, count > 1));
            put(&gate, "later").await;
        }
    }

    #[tokio::test]
    async fn a_compaction_continues_when_the_client_of_a_range_leaves() {
        let running = start_member();
        let gate = Gate::new(running.handle().clone(), cluster_info());
        for key in ["a", "b", "a"] {
            put(&gate, key).await;
        }
        let old = Arc::new(RangeRequest { revision: Revision(3), ..range("a", "z") });
        let mut list = Box::pin(gate.handle.query_shared(RangeQuery::new(old, 1)));
        tokio::select! {
            biased;
            _ = &mut list => panic!("it has several slices"),
            () = async {} => {}
        }
        let compact = quorate_kv::CompactionRequest { revision: Revision(4), physical: false };
        gate.apply(&Author::Anonymous, compact).await.expect("it leads");
        // Lets the background work come to rest. These reads do not wake it.
        for _ in 0..100 {
            let done = gate.read(Consistency::Linearizable, |it| it.kv().compaction_is_done());
            assert_eq!(done.await, Ok(false));
        }
        drop(list);
        assert_eq!(gate.compacted(Revision(4)).await, Ok(()));
    }
}

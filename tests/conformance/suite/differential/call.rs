//! Calls of a sequence and their answers. Revisions are relative until the call is made.

use bytes::Bytes;
use testkit::cluster::proto::etcdserverpb as wire;
use tonic::Status;

use super::auth::{AuthAnswer, AuthCall, Caller};
use super::watch::{Settled, WatchCall, WatchRequest};
use wire::alarm_request::AlarmAction;
use wire::compare::TargetUnion;
use wire::request_op::Request;

/// A call of the KV service, a request on a watch stream, or a call of another service whose answer
/// can be compared.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Call {
    Range(wire::RangeRequest),
    RangeStream(wire::RangeRequest),
    Put(wire::PutRequest),
    DeleteRange(wire::DeleteRangeRequest),
    Txn(wire::TxnRequest),
    Compact(wire::CompactionRequest),
    LeaseGrant(wire::LeaseGrantRequest),
    LeaseRevoke(wire::LeaseRevokeRequest),
    LeaseTimeToLive(wire::LeaseTimeToLiveRequest),
    LeaseLeases,
    LeaseKeepAlive(wire::LeaseKeepAliveRequest),
    Status,
    HashKv(wire::HashKvRequest),
    Alarm(wire::AlarmRequest),
    Auth(AuthCall),
    Watch(WatchCall),
    /// Creates a watcher on a stream of its own, which is closed after the first response.
    WatchOnce(wire::WatchCreateRequest),
    /// Waits until every watch stream has received everything, and compares the responses.
    Settle,
}

/// The answer to a call.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Answer {
    Range(wire::RangeResponse),
    Put(wire::PutResponse),
    DeleteRange(wire::DeleteRangeResponse),
    Txn(wire::TxnResponse),
    Compact(wire::CompactionResponse),
    LeaseGrant(wire::LeaseGrantResponse),
    LeaseRevoke(wire::LeaseRevokeResponse),
    LeaseTimeToLive(wire::LeaseTimeToLiveResponse),
    LeaseLeases(wire::LeaseLeasesResponse),
    LeaseKeepAlive(wire::LeaseKeepAliveResponse),
    Status(wire::StatusResponse),
    HashKv(wire::HashKvResponse),
    Alarm(wire::AlarmResponse),
    Auth(Option<wire::ResponseHeader>, AuthAnswer),
    /// A streamed range, combined, and errors in its responses.
    RangeStream(wire::RangeResponse, Vec<&'static str>),
    /// The response to the creation or cancellation of a watcher; `None` if there is none.
    Watch(Option<wire::WatchResponse>),
    /// The revision of a progress notice, if there was one.
    Progress {
        revision: Option<i64>,
        /// Whether a compaction has ended a watcher of the stream.
        beside_ended: bool,
    },
    Settled(Settled),
}

pub(super) type Outcome = Result<Answer, Status>;

/// A call, who makes it, and the member that receives it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) call: Call,
    pub(super) caller: Caller,
    pub(super) member: usize,
}

impl Step {
    /// A call without a token.
    pub(super) fn new(call: Call, member: usize) -> Self {
        Self { call, caller: Caller::Anonymous, member }
    }
}

impl Call {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Call::Range(_) => "Range",
            Call::Put(_) => "Put",
            Call::DeleteRange(_) => "DeleteRange",
            Call::Txn(_) => "Txn",
            Call::Compact(_) => "Compact",
            Call::LeaseGrant(_) => "LeaseGrant",
            Call::LeaseRevoke(_) => "LeaseRevoke",
            Call::LeaseTimeToLive(_) => "LeaseTimeToLive",
            Call::RangeStream(_) => "RangeStream",
            Call::LeaseLeases => "LeaseLeases",
            Call::LeaseKeepAlive(_) => "LeaseKeepAlive",
            Call::Status => "Status",
            Call::HashKv(_) => "HashKV",
            Call::Alarm(alarm) => match alarm.action() {
                AlarmAction::Get => "Alarm list",
                AlarmAction::Activate => "Alarm activate",
                AlarmAction::Deactivate => "Alarm disarm",
            },
            Call::Auth(call) => call.kind(),
            Call::WatchOnce(_) => "Watch create",
            Call::Settle => "(watch responses)",
            Call::Watch(call) => match call.request {
                WatchRequest::Create(_) => "Watch create",
                WatchRequest::Cancel(_) => "Watch cancel",
                WatchRequest::Progress => "Watch progress",
                WatchRequest::Unknown => "Watch (nothing)",
            },
        }
    }

    /// Whether a member may answer it from its own state.
    pub(super) fn is_serializable(&self) -> bool {
        match self {
            Call::Range(range) | Call::RangeStream(range) => range.serializable,
            Call::Txn(txn) => {
                is_read_only(txn)
                    && operations(txn).any(|operation| {
                        matches!(&operation.request,
                            Some(Request::RequestRange(range)) if range.serializable)
                    })
            }
            // The revision in their headers is the member's own.
            Call::LeaseTimeToLive(_) | Call::LeaseLeases | Call::LeaseKeepAlive(_) => true,
            Call::Status | Call::HashKv(_) | Call::WatchOnce(_) => true,
            Call::Alarm(_) | Call::Auth(_) => false,
            Call::Put(_) | Call::DeleteRange(_) | Call::Compact(_) => false,
            Call::LeaseGrant(_) | Call::LeaseRevoke(_) | Call::Watch(_) | Call::Settle => false,
        }
    }

    /// Whether it goes through the log, so that the answering member has caught up.
    pub(super) fn is_proposed(&self) -> bool {
        match self {
            Call::Txn(txn) => !is_read_only(txn),
            Call::Put(_) | Call::DeleteRange(_) | Call::Compact(_) => true,
            Call::LeaseGrant(_) | Call::LeaseRevoke(_) => true,
            Call::Alarm(alarm) => alarm.action() != AlarmAction::Get,
            Call::Auth(call) => call.is_change(),
            _ => false,
        }
    }

    /// Whether watch streams must have received everything before this call. Otherwise the
    /// responses, or their order, could differ.
    pub(super) fn needs_settled(&self) -> bool {
        match self {
            Call::Compact(_) => true,
            Call::Watch(call) => {
                matches!(call.request, WatchRequest::Cancel(_) | WatchRequest::Progress)
            }
            _ => false,
        }
    }

    /// The call with absolute revisions.
    pub(super) fn at(&self, anchors: &Anchors) -> Call {
        let mut call = self.clone();
        match &mut call {
            Call::Range(range) | Call::RangeStream(range) => anchors.resolve_range(range),
            Call::Txn(txn) => anchors.resolve_txn(txn),
            Call::Compact(compaction) => anchors.resolve(&mut compaction.revision),
            Call::HashKv(hash) => anchors.resolve(&mut hash.revision),
            Call::Watch(WatchCall { request: WatchRequest::Create(create), .. })
            | Call::WatchOnce(create) => {
                anchors.resolve(&mut create.start_revision);
            }
            _ => {}
        }
        call
    }
}

impl Answer {
    pub(super) fn revision(&self) -> Option<i64> {
        let header = match self {
            Answer::Range(range) => &range.header,
            Answer::Put(put) => &put.header,
            Answer::DeleteRange(delete) => &delete.header,
            Answer::Txn(txn) => &txn.header,
            Answer::Compact(compaction) => &compaction.header,
            Answer::LeaseGrant(granted) => &granted.header,
            Answer::LeaseRevoke(revoked) => &revoked.header,
            Answer::LeaseTimeToLive(lease) => &lease.header,
            Answer::LeaseLeases(list) => &list.header,
            Answer::LeaseKeepAlive(renewed) => &renewed.header,
            Answer::Status(status) => &status.header,
            Answer::HashKv(hash) => &hash.header,
            Answer::Alarm(alarms) => &alarms.header,
            Answer::Auth(header, _) => header,
            Answer::RangeStream(range, _) => &range.header,
            Answer::Watch(_) | Answer::Progress { .. } | Answer::Settled(_) => return None,
        };
        header.as_ref().map(|header| header.revision)
    }
}

/// The operations of both branches.
pub(super) fn operations(txn: &wire::TxnRequest) -> impl Iterator<Item = &wire::RequestOp> {
    txn.success.iter().chain(&txn.failure)
}

pub(super) fn is_read_only(txn: &wire::TxnRequest) -> bool {
    operations(txn).all(|operation| matches!(operation.request, Some(Request::RequestRange(_))))
}

/// The depth of nested transactions; 1 without nesting.
pub(super) fn depth(txn: &wire::TxnRequest) -> usize {
    let inner = operations(txn).map(|operation| match &operation.request {
        Some(Request::RequestTxn(inner)) => depth(inner),
        _ => 0,
    });
    1 + inner.max().unwrap_or(0)
}

/// The revisions that a sequence refers to. With relative revisions, a sequence can be repeated,
/// whole or in part, at a later revision of the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Anchors {
    /// The revision at the start of the sequence.
    pub(super) begin: i64,
    /// The latest revision.
    pub(super) now: i64,
    /// The last compacted revision; -1 if there is none.
    pub(super) compacted: i64,
}

/// Relative revisions are stored in the messages themselves, with offsets that no test uses
/// otherwise.
const DISTANCE: i64 = 1 << 40;

/// A revision relative to the start of the sequence.
pub(super) fn from_begin(offset: i64) -> i64 {
    DISTANCE + offset
}

/// A revision relative to the latest.
pub(super) fn from_now(offset: i64) -> i64 {
    2 * DISTANCE + offset
}

/// A revision relative to the last compacted one.
pub(super) fn from_compacted(offset: i64) -> i64 {
    3 * DISTANCE + offset
}

impl Anchors {
    fn resolve(&self, revision: &mut i64) {
        let half = DISTANCE / 2;
        let anchor = revision.saturating_add(half).div_euclid(DISTANCE);
        let offset = revision.saturating_add(half).rem_euclid(DISTANCE) - half;
        match anchor {
            1 => *revision = self.begin + offset,
            2 => *revision = self.now + offset,
            3 => *revision = self.compacted + offset,
            _ => {}
        }
    }

    fn resolve_range(&self, range: &mut wire::RangeRequest) {
        self.resolve(&mut range.revision);
        self.resolve(&mut range.min_mod_revision);
        self.resolve(&mut range.max_mod_revision);
        self.resolve(&mut range.min_create_revision);
        self.resolve(&mut range.max_create_revision);
    }

    fn resolve_txn(&self, txn: &mut wire::TxnRequest) {
        for compare in &mut txn.compare {
            use TargetUnion::{CreateRevision, ModRevision};
            if let Some(CreateRevision(revision) | ModRevision(revision)) =
                &mut compare.target_union
            {
                self.resolve(revision);
            }
        }
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(Request::RequestRange(range)) => self.resolve_range(range),
                Some(Request::RequestTxn(inner)) => self.resolve_txn(inner),
                _ => {}
            }
        }
    }
}

/// Reads all keys at a revision.
pub(super) fn everything(revision: i64, serializable: bool) -> Call {
    Call::Range(wire::RangeRequest {
        key: Bytes::from_static(&[0]),
        range_end: Bytes::from_static(&[0]),
        revision,
        serializable,
        ..Default::default()
    })
}

/// A readable form of an outcome.
pub(super) fn shown_outcome(outcome: &Outcome) -> String {
    match outcome {
        Ok(answer) => shown(answer),
        Err(error) => shown(&(error.code(), error.message())),
    }
}

/// A readable form of a call or an answer. Shortens long runs of one character, and very long
/// texts.
pub(super) fn shown(thing: &impl std::fmt::Debug) -> String {
    const RUN_MIN: usize = 16;
    const CHARACTERS_MAX: usize = 8000;
    let text = format!("{thing:?}");
    let mut shown = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let mut run = 1;
        while characters.next_if_eq(&character).is_some() {
            run += 1;
        }
        if run < RUN_MIN {
            shown.extend(std::iter::repeat_n(character, run));
        } else {
            shown.push_str(&format!("{character}{{{run} times}}"));
        }
        if shown.len() > CHARACTERS_MAX {
            return shown + " and so on";
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_relative_to_their_anchors() {
        let anchors = Anchors { begin: 100, now: 200, compacted: 150 };
        let resolved = |revision: i64| {
            let call = Call::Compact(wire::CompactionRequest { revision, physical: false });
            match call.at(&anchors) {
                Call::Compact(compaction) => compaction.revision,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(resolved(from_begin(0)), 100);
        assert_eq!(resolved(from_begin(3)), 103);
        assert_eq!(resolved(from_now(-7)), 193);
        assert_eq!(resolved(from_compacted(-1)), 149);
        for literal in [0, 1, -1, 1000, i64::MAX, i64::MIN] {
            assert_eq!(resolved(literal), literal);
        }
    }
}

//! Measures the tables, indexes and dropped data that share a range. A range knows only its total.
//!
//! Its leader reads all parts in turns, until only one is unfinished. That one has the rest. So a
//! small table is exact, and a large one beside it is hardly read.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_range_cluster::Node;
use quorate_range_mvcc::{split_point, stored_bytes};
use quorate_range_placement::{RangeId, RangeReport, Span};
use quorate_range_txn::ScanOptions;
use quorate_sql_schema::{Catalog, StorageId};

use super::KeyNames;
use crate::format::{keys, record};
use crate::sessions::{Peers, SessionAnswer, SessionQuestion};

/// What one question reads.
const SLICE_BYTES: u64 = 256 << 10;
/// After these milliseconds, the remaining ranges are divided by counts of rows.
const MEASURING_MS_MAX: u64 = 10_000;
/// The list of dropped data needs a quorum, and the sizes do not.
const LIST_PATIENCE_MS: u64 = 2000;
const DROPPED_MAX: usize = 4096;

/// The sizes of one replica, with old versions.
#[derive(Debug, Default)]
pub struct Sizes {
    /// The bytes of each table and index.
    pub storages: BTreeMap<StorageId, u64>,
    /// The ranges with data that awaits erasure.
    pub dropped: BTreeMap<RangeId, DroppedData>,
}

/// What DROP, TRUNCATE and rewrites have left in a range.
#[derive(Clone, Copy, Debug, Default)]
pub struct DroppedData {
    /// Its size.
    pub bytes: u64,
    /// When the last of it was dropped.
    pub unix_ms: u64,
}

#[derive(Clone, Copy)]
enum Content {
    Live(StorageId),
    Dropped { unix_ms: u64 },
    Catalog,
}

struct Part {
    content: Content,
    unread: Span,
    bytes: u64,
}

/// Measures the first slice of a span in this node's replica.
pub(crate) fn measure_slice(node: &Node, range: RangeId, span: Span) -> Option<SessionAnswer> {
    let replica = node.states().view(range);
    let (_, rows) = replica.filter(|(applied, _)| applied.descriptor.span.covers(&span))?;
    let point = split_point(&rows, &span, SLICE_BYTES).ok()?;
    let (bytes, rest) = match point {
        Some(point) => (point.left_bytes, Span::new(point.key, span.end)),
        None => (0, span),
    };
    if bytes >= SLICE_BYTES {
        return Some(SessionAnswer::Measured { bytes, rest });
    }
    // At most one key remains.
    let bytes = bytes + stored_bytes(&rows, &rest).ok()?;
    Some(SessionAnswer::Measured { bytes, rest: Span::default() })
}

fn parts_of(range: &RangeReport, names: &KeyNames<'_>, others: &[(Content, Span)]) -> Vec<Part> {
    let span = &range.descriptor.span;
    let part =
        |content, whole: &Span| Some(Part { content, unread: whole.intersection(span)?, bytes: 0 });
    let live = names
        .shares(span, 0)
        .map(|(_, storage, _)| part(Content::Live(storage), &keys::all_of(storage)));
    live.chain(others.iter().map(|(content, whole)| part(*content, whole))).flatten().collect()
}

impl Peers<'_> {
    pub(crate) async fn measure_sizes(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> Sizes {
        let survey = self.node.survey().await;
        let catalog = catalog();
        let mut others = self.dropped_spans().await;
        others.push((Content::Catalog, Span::new(Bytes::new(), keys::all_data().start)));
        let names = KeyNames::of(&catalog);
        let mut sizes = Sizes::default();
        let deadline_ms = self.node.runtime().now_ms() + MEASURING_MS_MAX;
        for range in &survey.ranges {
            let mut parts = parts_of(range, &names, &others);
            if self.measure(range, &mut parts, deadline_ms).await.is_none() {
                for (_, storage, share) in names.shares(&range.descriptor.span, range.bytes) {
                    *sizes.storages.entry(storage).or_default() += share;
                }
                continue;
            }
            for Part { content, bytes, .. } in parts {
                match content {
                    Content::Live(storage) => *sizes.storages.entry(storage).or_default() += bytes,
                    Content::Dropped { unix_ms } if bytes > 0 => {
                        let sum = sizes.dropped.entry(range.descriptor.id).or_default();
                        sum.bytes += bytes;
                        sum.unix_ms = sum.unix_ms.max(unix_ms);
                    }
                    Content::Dropped { .. } | Content::Catalog => {}
                }
            }
        }
        sizes
    }

    async fn dropped_spans(&self) -> Vec<(Content, Span)> {
        let options = ScanOptions { limit: Some(DROPPED_MAX), ..ScanOptions::default() };
        let scan = Box::pin(self.node.transactions().scan(keys::all_dropped(), options));
        let Either::Left((Ok(rows), _)) =
            select(scan, self.node.runtime().sleep(LIST_PATIENCE_MS)).await
        else {
            return Vec::new();
        };
        let spans = rows.into_iter().filter_map(|row| {
            let content = Content::Dropped { unix_ms: row.version?.unix_ms() };
            Some((content, keys::all_of(record::decode(&row.value).ok()?)))
        });
        spans.collect()
    }

    async fn measure(
        &self,
        report: &RangeReport,
        parts: &mut [Part],
        deadline_ms: u64,
    ) -> Option<()> {
        let range = report.descriptor.id;
        let own = self.node.process().node;
        let node = report.leader.unwrap_or(own);
        while parts.iter().filter(|part| !part.unread.is_empty()).count() > 1 {
            for part in &mut *parts {
                if part.unread.is_empty() {
                    continue;
                }
                if self.node.runtime().now_ms() > deadline_ms {
                    return None;
                }
                let question = SessionQuestion::Measure { range, span: part.unread.clone() };
                let SessionAnswer::Measured { bytes, rest } = self.ask(node, question).await?
                else {
                    return None;
                };
                part.bytes += bytes;
                part.unread = rest;
                // Its own node may answer without ever yielding the thread.
                self.node.runtime().sleep(1).await;
            }
        }
        let rest = report.bytes.saturating_sub(parts.iter().map(|part| part.bytes).sum());
        parts.iter_mut().filter(|part| !part.unread.is_empty()).for_each(|part| part.bytes += rest);
        Some(())
    }
}

//! Passes the barriers of many idle ranges at once, with one exchange for each node.
//!
//! Feeds, backups, stale reads and collection all need to know that a range has had no commit, or
//! has no intent. Asking each range would cost messages for data that never changes. Instead:
//!
//! 1. The caller asks every node about its replicas in some spans.
//! 2. Each node names the terms of those replicas. It also lists the *quiet* ranges that it leads:
//!    they have no mark and no intent, so no commit is in progress there.
//! 3. The caller accepts a quiet range if most of its voters have named the leader's term.
//!
//! This is the proof of an ordinary barrier with term reports. All answers were made after the caller's
//! need arose, and a replica publishes a new term before it votes in it. So no later leader existed
//! then, and the listed state has every commit whose timestamp was handed out before the call.
//!
//! Nothing is known about any other range, and the caller must ask it as usual. It also does so if its
//! spans cover no more ranges than there are nodes, and below format level 3.
//!
//! | caller | skips a quiet range |
//! |---|---|
//! | a feed, or an incremental backup | if its newest version is not above the earlier timestamp |
//! | a node that closes a timestamp | if its own replica has applied as much as the leader |
//! | a scan | if it is empty, and has no commit after the snapshot |
//! | collection, before it deletes records | always |
//!
//! One exchange covers 512 replicas. It wakes no group and reads no disk, but its answer still has
//! about 100 bytes for each range. So a feed's poll pauses for one more millisecond for each 32
//! ranges.

use std::collections::BTreeMap;
use std::pin::pin;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_range_mvcc::Pass;
use quorate_range_placement::{
    Descriptor, FormatLevel, NodeNumber, RangeId, ReplicaId, Span, TermReport, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::leader::Leader;
use crate::message::{Question, Reply};
use crate::node::Node;

/// The spans in one question. A single span covers any more.
const SPANS_MAX: usize = 256;
/// This many quiet ranges cost about as much as one request.
pub(crate) const RANGES_PER_REQUEST: usize = 32;

/// The state of a range without a commit in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QuietRange {
    pub(crate) descriptor: Descriptor,
    pub(crate) term: u64,
    /// The index of its last applied entry.
    pub(crate) applied: u64,
    pub(crate) newest_version: Timestamp,
    pub(crate) horizon: Timestamp,
    /// True only if its newest versions have no row, and it admits the pass of the question.
    pub(crate) is_empty: bool,
}

/// A part of a node's answer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct QuietPage {
    term_reports: Vec<TermReport>,
    led: Vec<QuietRange>,
    /// Where the next page begins.
    next: Option<RangeId>,
}

/// Spans, less the ranges that need no request.
pub(crate) struct Remaining {
    pub(crate) spans: Vec<Span>,
    pub(crate) quiet_ranges: usize,
}

/// Who wants to know the quiet ranges.
#[derive(Clone, Copy)]
pub(crate) enum Asker {
    /// It waits for all nodes.
    Background,
    /// A client waits for it, so it continues once all of its ranges are confirmed.
    Scan(Option<Pass>),
}

/// What the nodes have answered so far.
#[derive(Default)]
struct Answers {
    terms: BTreeMap<(RangeId, ReplicaId), u64>,
    led: Vec<QuietRange>,
}

impl Answers {
    fn add(&mut self, page: QuietPage) {
        let reports = page.term_reports.iter();
        self.terms.extend(reports.map(|report| ((report.range, report.replica), report.term)));
        self.led.extend(page.led);
    }

    /// Whether most voters have named the leader's term.
    fn confirm(&self, QuietRange { descriptor, term, .. }: &QuietRange) -> bool {
        let voters = descriptor.voters().filter_map(|node| descriptor.replica_on(node));
        let agreeing =
            voters.filter(|&voter| self.terms.get(&(descriptor.id, voter)) == Some(term));
        2 * agreeing.count() > descriptor.voters().count()
    }

    fn cover(&self, spans: &[Span]) -> bool {
        let mut rest = spans.to_vec();
        for range in self.led.iter().filter(|range| self.confirm(range)) {
            range.descriptor.span.remove_from(&mut rest);
        }
        rest.is_empty()
    }

    /// In the order of their keys.
    fn into_confirmed(mut self) -> Vec<QuietRange> {
        let mut quiet = std::mem::take(&mut self.led);
        quiet.retain(|range| self.confirm(range));
        quiet.sort_unstable_by(|one, other| one.descriptor.span.cmp(&other.descriptor.span));
        quiet
    }
}

impl Node {
    /// The quiet ranges that overlap these ascending spans, in the order of their keys. Finds none
    /// if it costs less to ask each range.
    pub(crate) async fn quiet_ranges(&self, spans: &[Span], asker: Asker) -> Vec<QuietRange> {
        let nodes = self.environment.nodes();
        if self.environment.format_level() < FormatLevel::THREE
            || !self.has_more_ranges(spans, nodes.len()).await
        {
            return Vec::new();
        }
        let spans = match spans {
            [first, .., last] if spans.len() > SPANS_MAX => {
                vec![Span::new(first.start.clone(), last.end.clone())]
            }
            _ => spans.to_vec(),
        };
        let pass = if let Asker::Scan(pass) = asker { pass } else { None };
        let mut pending = FuturesUnordered::from_iter(
            nodes.into_iter().map(|node| self.all_pages(node, &spans, pass)),
        );
        let mut answers = Answers::default();
        while let Some(answer) = pending.next().await {
            answers.add(answer);
            if matches!(asker, Asker::Scan(_)) && answers.cover(&spans) {
                break;
            }
        }
        answers.into_confirmed()
    }

    /// Takes out of ascending spans the quiet ranges that pass the test.
    pub(crate) async fn without_quiet(
        &self,
        mut spans: Vec<Span>,
        can_skip: impl Fn(&QuietRange) -> bool,
    ) -> Remaining {
        let quiet = self.quiet_ranges(&spans, Asker::Background).await;
        for range in quiet.iter().filter(|range| can_skip(range)) {
            range.descriptor.span.remove_from(&mut spans);
        }
        Remaining { spans, quiet_ranges: quiet.len() }
    }

    /// Takes out of ascending spans the ranges that have no version after a timestamp, and will get
    /// none up to any timestamp that was handed out before this call.
    pub(crate) async fn changed_spans(&self, spans: Vec<Span>, after: Timestamp) -> Remaining {
        // A range that has lost rows has raised its horizon, and must refuse the reader.
        self.without_quiet(spans, |range| range.newest_version.max(range.horizon) <= after).await
    }

    async fn has_more_ranges(&self, spans: &[Span], count: usize) -> bool {
        let mut covered = Span::all().start;
        for _ in 0..count {
            let Some(span) = spans.get(spans.partition_point(|span| span.end <= covered)) else {
                return false;
            };
            match self.environment.locate((&span.start).max(&covered)).await {
                Ok(route) => covered = route.descriptor.span.end.clone(),
                Err(_) => return false,
            }
        }
        spans.last().is_some_and(|last| covered < last.end)
    }

    /// Joins the pages of a node, as far as they arrive in time.
    async fn all_pages(&self, node: NodeNumber, spans: &[Span], pass: Option<Pass>) -> QuietPage {
        let mut whole = QuietPage { next: Some(RangeId::FIRST), ..QuietPage::default() };
        let mut deadline_ms = self.now_ms() + self.config.quiet_timeout_ms;
        while let Some(from) = whole.next {
            let answer =
                pin!(self.ask(node, Question::Quiet { spans: spans.to_vec(), from, pass }));
            let Some(Some(Reply::Quiet(page))) = self.until(deadline_ms, answer).await else {
                break;
            };
            whole.term_reports.extend(page.term_reports);
            whole.led.extend(page.led);
            whole.next = page.next;
            // A page earns time for a round trip, but too little for a sick node to keep the caller.
            deadline_ms += self.config.quiet_timeout_ms / 4;
        }
        whole
    }

    /// The answering side. It reads no disk, and wakes no group.
    pub(crate) fn quiet_page(
        &self,
        spans: &[Span],
        from: RangeId,
        pass: Option<Pass>,
    ) -> QuietPage {
        let is_wanted = |range: &Descriptor| range.span.overlaps_any(spans);
        let count_max = self.config.quiet_page_replicas_max;
        let wanted = self.environment.replicas(from, count_max + 1, &is_wanted);
        let mut page = QuietPage::default();
        for range in wanted.iter().take(count_max) {
            page.term_reports.extend(self.environment.term_report(range.id));
            let leadership = self.environment.leadership(range.id);
            page.led
                .extend(leadership.and_then(|led| Leader::unasked(self, led).quiet_state(pass)));
        }
        QuietPage { next: wanted.get(count_max).map(|range| range.id), ..page }
    }
}

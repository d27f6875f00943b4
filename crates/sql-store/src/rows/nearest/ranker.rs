//! Computes the floors of a page, and keeps the lowest: where the range is, or on the client's node.

use std::borrow::Cow;

use bytes::Bytes;
use quorate_range_txn::{Effort, Reducer, RowRef};
use quorate_sql_schema::{Evaluator, Row};
use quorate_sql_types::vector::{self, Estimator, Metric};
use quorate_sql_types::{Result, Value, codec, work};
use serde::{Deserialize, Serialize};

use super::shortlist::{Candidate, Rank, Shortlist};
use crate::format::row::Projection;
use crate::format::{keys, record};
use crate::rows::reader::{Loaded, steps_max};

/// The first byte of this program. No other begins with it.
const MARK: u8 = 0xFF;

/// All that a range needs for one round.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ranking {
    pub(super) metric: Metric,
    pub(super) query: Value,
    pub(super) source: Source,
    /// It wants this many candidates.
    pub(super) count: usize,
    /// The last candidate of the previous round. It wants only later ones.
    pub(super) after: Option<(Rank, Bytes)>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Source {
    /// The entries of a vector index.
    Entries { margin_tenths: u8 },
    /// The rows that pass the filter. The projection has its columns, and the vector at this position.
    Rows { projection: Projection, position: usize, filter: Option<Bytes> },
}

impl Ranking {
    pub(super) fn program(&self) -> Bytes {
        [&[MARK], &record::encode(self)[..]].concat().into()
    }
}

pub(super) struct Ranker {
    floors: Floors,
    after: Option<(Rank, Bytes)>,
    pub(super) best: Shortlist,
}

enum Floors {
    /// `None` if the query is NULL.
    Estimated(Option<Estimator>),
    Exact(Box<ExactFloors>),
}

struct ExactFloors {
    metric: Metric,
    /// `None` if it is NULL.
    query: Option<Vec<f32>>,
    filter: Option<Loaded>,
    /// Reads only the vector.
    projection: Projection,
    position: usize,
    row: Row,
}

impl ExactFloors {
    /// `None` if the filter rejects the row.
    fn rank(&mut self, stored: &[u8]) -> Result<Option<Rank>> {
        if let Some(Loaded { program, tested, .. }) = &mut self.filter {
            tested.read(stored, &mut self.row)?;
            if !program.matches(&self.row)? {
                return Ok(None);
            }
        }
        self.projection.read(stored, &mut self.row)?;
        let own = self.row.get(self.position).and_then(vector::components);
        Ok(Some(match own.zip(self.query.as_ref()) {
            None => Rank::NULL,
            Some((own, query)) if own.len() != query.len() => Rank::UNKNOWN,
            Some((own, query)) => Rank::of(self.metric.distance(&own, query)),
        }))
    }
}

impl Ranker {
    pub(super) fn new(ranking: &Ranking, evaluator: Evaluator) -> Result<Self> {
        let (metric, query) = (ranking.metric, vector::components(&ranking.query));
        let floors = match &ranking.source {
            Source::Entries { margin_tenths } => {
                let margin = f64::from(*margin_tenths) / 10.0;
                Floors::Estimated(query.map(|query| Estimator::new(metric, &query, margin)))
            }
            Source::Rows { projection, position, filter } => {
                let program = filter.as_deref().map(evaluator).transpose()?;
                Floors::Exact(Box::new(ExactFloors {
                    metric,
                    query: query.map(Cow::into_owned),
                    filter: program.map(|program| Loaded::new(program, projection)),
                    projection: projection.only(|other| other == *position),
                    position: *position,
                    row: Row::new(),
                }))
            }
        };
        Ok(Self { floors, after: ranking.after.clone(), best: Shortlist::new(ranking.count) })
    }

    /// It never fails. A row that it cannot judge comes first: one with a large value, with other
    /// dimensions, or for which the filter fails. The statement then fetches that row, and meets any error.
    #[inline]
    pub(super) fn add(&mut self, stored: RowRef<'_>) {
        let candidate = match &mut self.floors {
            Floors::Estimated(estimator) => match (keys::row_and_code(stored.key), estimator) {
                (Some((row, [])), _) | (Some((row, _)), None) => {
                    Candidate { rank: Rank::NULL, row }
                }
                (Some((row, code)), Some(estimator)) => {
                    Candidate { rank: Rank::of(estimator.floor(code)), row }
                }
                // No row has this key, so the fetch reports a damaged index.
                (None, _) => Candidate { rank: Rank::UNKNOWN, row: &[] },
            },
            Floors::Exact(exact) => {
                let Some(rank) = exact.rank(stored.value).unwrap_or(Some(Rank::UNKNOWN)) else {
                    return;
                };
                Candidate { rank, row: keys::split(stored.key).map_or(&[], |(_, row)| row) }
            }
        };
        if self.after.as_ref().is_none_or(|(rank, row)| candidate > Candidate { rank: *rank, row })
        {
            self.best.offer(candidate);
        }
    }
}

/// Follows a [`Ranking`] at a range. The output has the number of stored rows, and then the shortlist.
pub(crate) struct PageRanker {
    ranker: Ranker,
    stored_rows: u64,
    /// `None` once a filter has used them up. The client's node then ranks the page itself.
    steps_left: Option<usize>,
}

impl PageRanker {
    /// `None` for any other program.
    pub(crate) fn load(evaluator: Evaluator, program: &[u8], effort: Effort) -> Option<Self> {
        let ranking = record::decode(program.strip_prefix(&[MARK])?).ok()?;
        let ranker = Ranker::new(&ranking, evaluator).ok()?;
        Some(Self { ranker, stored_rows: 0, steps_left: Some(steps_max(effort)) })
    }
}

impl Reducer for PageRanker {
    fn add(&mut self, stored: RowRef<'_>) {
        self.stored_rows += 1;
        if let Floors::Estimated(_) = self.ranker.floors {
            // The size of the page bounds this work.
            self.ranker.add(stored);
        } else if let Some(steps_left) = &mut self.steps_left
            && work::within_steps(steps_left, || self.ranker.add(stored)).is_none()
        {
            self.steps_left = None;
        }
    }

    fn finish(self: Box<Self>) -> Option<Bytes> {
        self.steps_left?;
        let mut output = Vec::new();
        codec::put_varint(&mut output, self.stored_rows);
        self.ranker.best.encode(&mut output);
        Some(output.into())
    }
}

//! `rank` and the like with WITHIN GROUP: the place that a further row would have in its group.

use std::cmp::Ordering;

use quorate_sql_types::Value;
use quorate_sql_types::key::{self, Order};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Measure {
    Rank,
    DenseRank,
    PercentRank,
    CumulativeDistribution,
}

/// Counts the rows around the hypothetical one. They arrive sorted.
#[derive(Clone, Debug, Default)]
pub(super) struct Standing {
    pub(super) order: Vec<Order>,
    before: i64,
    distinct_before: i64,
    peers: i64,
    previous_key: Vec<u8>,
}

impl Standing {
    /// The arguments are the hypothetical row, and then the actual one.
    pub(super) fn add(&mut self, arguments: &[Value]) {
        let (hypothetical, actual) = arguments.split_at(arguments.len() / 2);
        let key = self.key(actual);
        match key.cmp(&self.key(hypothetical)) {
            Ordering::Less => {
                self.before += 1;
                self.distinct_before += i64::from(key != self.previous_key);
                self.previous_key = key;
            }
            Ordering::Equal => self.peers += 1,
            Ordering::Greater => {}
        }
    }

    fn key(&self, row: &[Value]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (value, order) in row.iter().zip(&self.order) {
            key::encode(value, *order, &mut bytes);
        }
        bytes
    }

    pub(super) fn result(&self, measure: Measure, rows: i64) -> Value {
        match measure {
            Measure::Rank => (self.before + 1).into(),
            Measure::DenseRank => (self.distinct_before + 1).into(),
            Measure::PercentRank => (self.before as f64 / rows.max(1) as f64).into(),
            Measure::CumulativeDistribution => {
                ((self.before + self.peers + 1) as f64 / (rows + 1) as f64).into()
            }
        }
    }

    pub(super) fn memory_size(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.order[..]) + self.previous_key.capacity()
    }
}

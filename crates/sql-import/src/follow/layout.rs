//! Matches the columns of the stream with those of a table.

use std::mem::take;

use super::message::{Change, Row, SentColumn};
use crate::quote::identifier;
use crate::table::Table;
use crate::{ImportError, Result};

/// For each column of the table, its place in the stream's rows.
pub(super) struct Layout(Vec<usize>);

impl Layout {
    pub(super) fn new(table: &Table, sent: &[SentColumn]) -> Result<Self> {
        let name = |&place: &usize| identifier(&sent[place].name);
        let places = (0..sent.len()).filter(|place| !table.generated.contains(&name(place)));
        let places = Vec::from_iter(places);
        let is_identity = |column: usize| sent[places[column]].is_identity;
        let fits = places.iter().map(name).eq(table.columns.iter().map(|column| &*column.name))
            && table.key.iter().copied().all(is_identity)
            && (!table.key.is_empty() || (0..places.len()).all(is_identity));
        if !fits {
            return Err(ImportError::SchemaChanged(format!("{} was altered", table.name)));
        }
        Ok(Self(places))
    }

    /// `None` if a row is too short.
    pub(super) fn arrange(&self, change: Change) -> Option<Change> {
        let arrange = |mut row: Row| -> Option<Row> {
            self.0.iter().map(|&place| row.get_mut(place).map(take)).collect()
        };
        Some(match change {
            Change::Insert(new) => Change::Insert(arrange(new)?),
            Change::Delete(old) => Change::Delete(arrange(old)?),
            Change::Update { old: None, new } => Change::Update { old: None, new: arrange(new)? },
            Change::Update { old: Some(old), new } => {
                Change::Update { old: Some(arrange(old)?), new: arrange(new)? }
            }
        })
    }
}

//! A storage that refuses every request.

use std::any::Any;
use std::sync::Arc;

use quorate_sql_schema::{
    AdvisoryCall, Conflict, Cursor, Enabled, Locked, Locking, Message, Operation, Pending, Row,
    RowLock, RowWrite, Scan, Storage, Table, Trigger, TriggerEvent,
};
use quorate_sql_types::{Oid, Result, Value};

use super::{refusal, refused};

const RELATION: &str = "a relation";

#[derive(Default)]
pub(super) struct NoStorage {
    trigger_state: Option<Box<dyn Any + Send + Sync>>,
}

impl Storage for NoStorage {
    fn scan(&mut self, _: Scan<'_>) -> Result<Cursor> {
        Err(refusal(RELATION))
    }

    fn next<'a>(&'a mut self, _: &'a mut Cursor) -> Pending<'a, Option<Vec<Row>>> {
        refused(RELATION)
    }

    fn get<'a>(
        &'a mut self,
        _: &'a Arc<Table>,
        _: &'a [Value],
        _: &'a [usize],
    ) -> Pending<'a, Option<Row>> {
        refused(RELATION)
    }

    fn lock_one<'a>(
        &'a mut self,
        _: &'a Arc<Table>,
        _: &'a [Value],
        _: Locking,
    ) -> Pending<'a, Option<Row>> {
        refused(RELATION)
    }

    fn lock<'a>(
        &'a mut self,
        _: &'a Arc<Table>,
        _: &'a [Value],
        _: Locking,
    ) -> Pending<'a, Vec<Locked>> {
        refused(RELATION)
    }

    fn find_conflict<'a>(
        &'a mut self,
        _: &'a Arc<Table>,
        _: &'a [Value],
        _: &'a [usize],
        _: Option<RowLock>,
    ) -> Pending<'a, Conflict> {
        refused(RELATION)
    }

    fn insert<'a>(&'a mut self, _: &'a Arc<Table>, _: &'a [Row]) -> Pending<'a, ()> {
        refused(RELATION)
    }

    fn delete<'a>(&'a mut self, _: &'a Arc<Table>, _: &'a [Row]) -> Pending<'a, ()> {
        refused(RELATION)
    }

    fn hold(&mut self, _: &Arc<Table>, _: RowWrite) -> Result<bool> {
        Err(refusal(RELATION))
    }

    fn flush(&mut self) -> Pending<'_, ()> {
        refused(RELATION)
    }

    fn check_is_current(&self, _: &Table, _: &[Value], _: Operation) -> Result<()> {
        Err(refusal(RELATION))
    }

    fn is_enabled(&self, _: Enabled) -> bool {
        false
    }

    fn queue_trigger(&mut self, _: &Trigger, _: TriggerEvent) -> Result<()> {
        Err(refusal(RELATION))
    }

    fn trigger_state(&mut self) -> &mut Option<Box<dyn Any + Send + Sync>> {
        &mut self.trigger_state
    }

    fn next_values(&mut self, _: Oid, _: usize) -> Pending<'_, Vec<i64>> {
        refused("a sequence")
    }

    fn set_value(&mut self, _: Oid, _: i64, _: bool) -> Pending<'_, ()> {
        refused("a sequence")
    }

    fn sequence_row(&mut self, _: Oid) -> Pending<'_, Row> {
        refused("a sequence")
    }

    fn advisory(&mut self, _: AdvisoryCall) -> Pending<'_, bool> {
        refused("an advisory lock")
    }

    fn emit_message(&mut self, _: Message) -> Pending<'_, u64> {
        refused("a logical message")
    }

    fn round_trips(&self) -> u64 {
        0
    }

    fn rows_read(&self) -> u64 {
        0
    }
}

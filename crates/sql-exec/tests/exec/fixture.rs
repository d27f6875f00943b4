use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{self, Poll, Waker};
use std::time::Duration;

use quorate_sql_bind::{Parameters, Scope, plan};
use quorate_sql_exec::{Context, Execution, Host, RowStream, SequenceValues, load_program};
use quorate_sql_functions::{FunctionContext, SessionFunction};
use quorate_sql_plan::tree::Node;
use quorate_sql_resources::{Account, Budget, FilesInMemory, Share};
use quorate_sql_schema::*;
use quorate_sql_schema::{Enabled, Operation, RowWrite, Trigger, TriggerEvent};
use quorate_sql_types::{FormatContext, FormatSettings, Oid, Result, SqlError, Type, Value, text};

/// A database with the table `t (id, n)`, which has the rows (1, 10), (2, 20) and (3, 30).
pub(crate) struct Fixture {
    pub(crate) catalog: Catalog,
    pub(crate) storage: OneTable,
    pub(crate) session: Session,
    /// A statement is dropped when it has yielded this often.
    pub(crate) yields_max: usize,
    /// Changes each operator of a plan, from the leaves up.
    pub(crate) rewrite: fn(&mut Node),
}

#[derive(Default)]
pub(crate) struct OneTable {
    /// By ID: the `n` that another transaction commits after the scan. `None` deletes the row.
    pub(crate) concurrent: BTreeMap<i64, Option<i64>>,
    /// The IDs of each request for locks.
    pub(crate) locked: Vec<Vec<i64>>,
    pub(crate) last_program: Vec<u8>,
}

pub(crate) struct Session {
    settings: FormatSettings,
    sequences: SequenceValues,
    pub(crate) account: Account,
    share: Share,
    pub(crate) work_mem: usize,
    pub(crate) randoms_drawn: u64,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::with_memory(usize::MAX)
    }

    pub(crate) fn with_memory(common_bytes: usize) -> Self {
        let budget = Budget { sessions_max: 1, share_bytes: 0, common_bytes, files_max: 100 };
        let account = Account::new(budget, Arc::new(FilesInMemory));
        let mut catalog = Catalog::built_in(Vec::new());
        Catalog::first_objects().into_iter().for_each(|object| catalog.put(object));
        let columns = vec![Column::new(1, "id", Type::INT4), Column::new(2, "n", Type::INT4)];
        let (oid, schema) = (oids::FIRST_FREE, oids::FIRST_PUBLIC);
        catalog.put(Object::Table(
            Table { oid, schema, name: "t".into(), columns, ..Table::default() }.into(),
        ));
        let session = Session {
            settings: FormatSettings::default(),
            sequences: SequenceValues::default(),
            share: account.open_share(),
            account,
            work_mem: usize::MAX,
            randoms_drawn: 0,
        };
        Self {
            catalog,
            storage: OneTable::default(),
            session,
            yields_max: usize::MAX,
            rewrite: |_| (),
        }
    }

    /// The rows as text. `Pending` if the statement was dropped.
    pub(crate) fn poll(&mut self, sql: &str) -> Poll<Result<Vec<String>>> {
        let path = SearchPath {
            database: oids::FIRST_DATABASE,
            schemas: vec![oids::FIRST_PUBLIC],
            ..SearchPath::default()
        };
        let format = &FormatSettings::default();
        let scope = Scope { catalog: &self.catalog, path: &path, format };
        let mut plan =
            plan(&quorate_sql_parser::parse_query(sql)?, &scope, Parameters::None, scope.catalog)?;
        rewrite_all(&mut plan.main.root, self.rewrite);
        let plan = Arc::new(plan);
        let types = Vec::from_iter(plan.columns.iter().map(|column| column.ty));
        let mut context = Context { storage: &mut self.storage, host: &mut self.session };
        let mut statement = std::pin::pin!(async {
            let (mut execution, mut lines) = (Execution::new(plan, Vec::new()), Vec::new());
            while let Some(rows) = execution.next(&mut context).await? {
                for row in rows {
                    lines.push(text::to_string(
                        &Value::record(&types[..], row),
                        Type::RECORD,
                        format,
                    )?);
                }
            }
            Ok(lines)
        });
        let mut polls = (0..self.yields_max)
            .map(|_| statement.as_mut().poll(&mut task::Context::from_waker(Waker::noop())));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    }

    pub(crate) fn rows(&mut self, sql: &str) -> Vec<String> {
        match self.poll(sql) {
            Poll::Ready(Ok(rows)) => rows,
            other => panic!("{sql}: {other:?}"),
        }
    }
}

fn rewrite_all(node: &mut Node, rewrite: fn(&mut Node)) {
    node.inputs.iter_mut().for_each(|input| rewrite_all(input, rewrite));
    rewrite(node);
}

/// The ID is also the handle.
fn stored_row(id: i64, n: i64) -> Row {
    vec![id.into(), n.into(), id.into()]
}

fn answer<T: Send + 'static>(value: T) -> Pending<'static, T> {
    Box::pin(async { Ok(value) })
}

fn refuse<T>() -> Pending<'static, T> {
    Box::pin(async { Err(SqlError::unsupported("this call of the fixture")) })
}

impl Storage for OneTable {
    fn scan(&mut self, scan: Scan<'_>) -> Result<Cursor> {
        let mut rows = Vec::from_iter((1..=3).map(|id| stored_row(id, 10 * id)));
        for unwanted in (0..2).filter(|column| !scan.columns.contains(column)) {
            rows.iter_mut().for_each(|row| row[unwanted] = Value::Null);
        }
        if let Some(pushed @ (Pushed::Filter(code) | Pushed::Aggregate(code))) = scan.pushed {
            self.last_program.clone_from(code);
            let mut program = load_program(code)?;
            rows.retain(|row| program.matches(row).unwrap());
            if matches!(pushed, Pushed::Aggregate(_)) {
                // Each row is a range of its own.
                rows = rows
                    .iter()
                    .flat_map(|row| {
                        program.accumulate(row).and_then(|()| program.finish()).unwrap()
                    })
                    .collect();
            }
        }
        rows.truncate(scan.limit.unwrap_or(usize::MAX));
        Ok(Cursor(Box::new(rows.into_iter())))
    }

    fn next<'a>(&'a mut self, cursor: &'a mut Cursor) -> Pending<'a, Option<Vec<Row>>> {
        answer(
            cursor.0.downcast_mut::<std::vec::IntoIter<Row>>().unwrap().next().map(|row| vec![row]),
        )
    }

    fn lock(&mut self, _: &Arc<Table>, handles: &[Value], _: Locking) -> Pending<'_, Vec<Locked>> {
        let ids = Vec::from_iter(handles.iter().filter_map(Value::as_int));
        self.locked.push(ids.clone());
        answer(Vec::from_iter(ids.into_iter().map(|id| match self.concurrent.get(&id) {
            None => Locked::Row { row: stored_row(id, 10 * id), has_changed: false },
            Some(&Some(n)) => Locked::Row { row: stored_row(id, n), has_changed: true },
            Some(None) => Locked::Gone,
        })))
    }

    fn hold(&mut self, _: &Arc<Table>, _: RowWrite) -> Result<bool> {
        Ok(false)
    }

    fn flush(&mut self) -> Pending<'_, ()> {
        answer(())
    }

    fn check_is_current(&self, _: &Table, _: &[Value], _: Operation) -> Result<()> {
        Ok(())
    }

    fn is_enabled(&self, _: Enabled) -> bool {
        unreachable!("the table has no triggers")
    }

    fn queue_trigger(&mut self, _: &Trigger, _: TriggerEvent) -> Result<()> {
        unreachable!("the table has no triggers")
    }

    fn trigger_state(&mut self) -> &mut Option<Box<dyn std::any::Any + Send + Sync>> {
        unreachable!("the table has no triggers")
    }

    fn delete(&mut self, _: &Arc<Table>, _: &[Row]) -> Pending<'_, ()> {
        answer(())
    }

    fn insert(&mut self, _: &Arc<Table>, _: &[Row]) -> Pending<'_, ()> {
        answer(())
    }

    fn get(&mut self, _: &Arc<Table>, _: &[Value], _: &[usize]) -> Pending<'_, Option<Row>> {
        refuse()
    }

    fn lock_one(&mut self, _: &Arc<Table>, _: &[Value], _: Locking) -> Pending<'_, Option<Row>> {
        refuse()
    }

    fn find_conflict(
        &mut self,
        _: &Arc<Table>,
        _: &[Value],
        _: &[usize],
        _: Option<RowLock>,
    ) -> Pending<'_, Conflict> {
        refuse()
    }

    fn next_values(&mut self, _: Oid, _: usize) -> Pending<'_, Vec<i64>> {
        refuse()
    }

    fn set_value(&mut self, _: Oid, _: i64, _: bool) -> Pending<'_, ()> {
        refuse()
    }

    fn sequence_row(&mut self, _: Oid) -> Pending<'_, Row> {
        refuse()
    }

    fn advisory(&mut self, _: AdvisoryCall) -> Pending<'_, bool> {
        refuse()
    }

    fn emit_message(&mut self, _: quorate_sql_schema::Message) -> Pending<'_, u64> {
        refuse()
    }

    fn round_trips(&self) -> u64 {
        0
    }

    fn rows_read(&self) -> u64 {
        0
    }
}

impl Host for Session {
    fn open_feed<'a>(&'a mut self, _: &'a [Value]) -> Pending<'a, Box<dyn RowStream>> {
        unreachable!("these tests read no feed")
    }

    fn session_function(
        &mut self,
        _: SessionFunction,
        _: &[Value],
        _: &mut dyn Storage,
    ) -> Pending<'_, Value> {
        refuse()
    }

    fn virtual_rows(&mut self, _: VirtualScan<'_>, _: &mut dyn Storage) -> Pending<'_, Vec<Row>> {
        refuse()
    }

    fn sleep(&mut self, _: Duration) -> Pending<'_, ()> {
        answer(())
    }

    fn clock(&self) -> Duration {
        Duration::ZERO
    }

    fn sequences(&mut self) -> &mut SequenceValues {
        &mut self.sequences
    }

    fn work_mem(&self) -> usize {
        self.work_mem
    }

    fn share(&self) -> &Share {
        &self.share
    }
}

impl FunctionContext for Session {
    fn random(&mut self) -> Result<u64> {
        self.randoms_drawn += 1;
        Ok(self.randoms_drawn)
    }
}

impl FormatContext for Session {
    fn settings(&self) -> &FormatSettings {
        &self.settings
    }

    fn object_name(&self, _: Type, _: Oid) -> Option<String> {
        None
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.settings.object_oid(ty, name)
    }
}

//! The function `quorate.feed`: turns the events of a feed into rows, within the user's rights.

mod arguments;
mod guard;
mod shape;
mod tables;
mod wide_rows;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_range_placement::Timestamp;
use quorate_sql_exec::RowStream;
use quorate_sql_feed::{Event, Feed, Options, Side, SpilledValues, Start};
use quorate_sql_resources::Share;
use quorate_sql_schema::{Catalog, Pending, Row, Table};
use quorate_sql_store::Isolation;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use self::arguments::{Arguments, refuse_namesake};
use self::guard::Guard;
use self::shape::{Shape, Style};
use self::tables::{Opening, Tables};
use self::wide_rows::Room;
use crate::StreamGuard;
use crate::environment::Environment;

/// Of position, operation, table, old row and new row.
const TYPES: [Type; 5] = [Type::INT8, Type::TEXT, Type::TEXT, Type::JSONB, Type::JSONB];

struct FeedRows {
    feed: Feed,
    guard: Guard,
    share: Share,
    /// It waits for the check of its rights.
    unchecked: Option<Event>,
    tables: Tables,
    start: Start,
    until: Option<Timestamp>,
    /// Has the catalog of the present transaction.
    style: Style,
    /// The catalog of the transaction before it.
    former_catalog: Arc<Catalog>,
    shapes: BTreeMap<Oid, Shape>,
    /// The commit of the present transaction.
    at: Timestamp,
    needs_commit_row: bool,
    is_between_transactions: bool,
    /// The feed ends with this after the present transaction.
    farewell: Option<SqlError>,
    /// The next result, if it was ready at the end of a transaction.
    ahead: Option<Result<Option<Value>>>,
    is_drained: bool,
    _endless: Option<StreamGuard>,
}

impl Environment {
    pub(crate) async fn feed_rows(&self, arguments: &[Value]) -> Result<Box<dyn RowStream>> {
        let Arguments { names, after, until, filter, is_initial, progress_ms, unfit_values } =
            Arguments::parse(arguments, self.settings.current.format.string_syntax)?;
        if until.is_none() {
            self.settings.require_present("follow a feed without an end")?;
        }
        if until.is_none() && self.settings.modes.isolation != Isolation::ReadCommitted {
            let message = "a feed without an end needs the isolation level READ COMMITTED";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_detail("The transaction's snapshot would keep all old versions.")
                .with_hint("Use BEGIN ISOLATION LEVEL READ COMMITTED, or pass \"until\"."));
        }
        let (feeds, store) = (self.service.feeds(), &self.service.store);
        let at = match after {
            Some(after) => after,
            None => feeds.current_position().await?.min(until.unwrap_or(Timestamp::MAX)),
        };
        let (catalog, current) = (feeds.catalog_at(at).await?, store.confirmed_catalog().await?);
        if after.is_some() && !is_initial {
            store.check_position(at).await?;
            refuse_namesake(self.view().path.database, &catalog, &current)?;
        }
        let opening = Opening { at, at_start: &catalog, current: &current };
        let tables = Tables::resolve(names, self, &opening)?;
        let start = if is_initial { Start::RowsAt(at) } else { Start::After(at) };
        let selected = tables.clone();
        let selector = Box::new(move |catalog: &Catalog| selected.select(catalog));
        let mut rows = FeedRows {
            feed: feeds
                .open(Options {
                    start,
                    until,
                    progress_ms,
                    tables: selector,
                    detail: quorate_sql_feed::Detail::NetEffect,
                })
                .await?,
            style: Style::new(self, Arc::clone(&catalog), filter, unfit_values)?,
            former_catalog: Arc::clone(&catalog),
            shapes: BTreeMap::new(),
            needs_commit_row: false,
            is_between_transactions: true,
            farewell: None,
            ahead: None,
            is_drained: false,
            _endless: until.is_none().then(|| {
                self.connection.excuse_transaction();
                self.interrupt.begin_stream()
            }),
            guard: Guard::new(self, at, Arc::clone(&catalog)),
            share: self.share.clone(),
            unchecked: None,
            tables,
            start,
            until,
            at,
        };
        // A mistake must show now, and not at the first change.
        let selected = rows.tables.select(&catalog);
        rows.guard.learn(&selected).await?;
        for table in selected.iter().filter_map(|oid| catalog.table(*oid)) {
            rows.guard.check_history(table.oid).await?;
            rows.shapes.insert(table.oid, Shape::new(table, &rows.style)?);
        }
        Ok(Box::new(rows))
    }
}

impl RowStream for FeedRows {
    fn next(&mut self) -> Pending<'_, Option<Value>> {
        Box::pin(async {
            let row = match self.ahead.take() {
                Some(result) => result?,
                None => self.next_row().await?,
            };
            self.is_drained = false;
            if self.until.is_none() && self.is_between_transactions {
                self.ahead = self.next_row().now_or_never();
                // A client must get its complete transactions before an error.
                self.is_drained = !matches!(self.ahead, Some(Ok(_)));
            }
            Ok(row)
        })
    }

    fn is_drained(&self) -> bool {
        self.is_drained
    }
}

impl FeedRows {
    /// Dropping the future loses nothing.
    async fn next_row(&mut self) -> Result<Option<Value>> {
        loop {
            if let Some(error) = self.farewell.take_if(|_| self.is_between_transactions) {
                return Err(error);
            }
            if self.unchecked.is_none() {
                self.unchecked = self.feed.next().await?;
            }
            self.check_rights().await?;
            let Some(event) = self.unchecked.take() else { return Ok(None) };
            self.is_between_transactions =
                matches!(event, Event::Commit(_) | Event::Progress(_) | Event::Redefinition { .. });
            if let Some(row) = self.row_of(event)? {
                self.needs_commit_row = true;
                return Ok(Some(row));
            }
        }
    }

    fn row_of(&mut self, event: Event) -> Result<Option<Value>> {
        Ok(Some(match event {
            Event::Begin { at, catalog } => {
                self.enter_commit(at, catalog)?;
                (self.at, self.needs_commit_row) = (at, self.start == Start::RowsAt(at));
                return Ok(None);
            }
            Event::Redefinition { at, catalog } => {
                return self.enter_commit(at, catalog).map(|()| None);
            }
            Event::UseCatalog(catalog) => {
                self.shapes.clear();
                self.style.catalog = catalog;
                return Ok(None);
            }
            Event::Row { table, old, new, spilled } => {
                return self.change(&table, old, new, spilled.as_deref());
            }
            Event::Alter { old, new, type_changes } => {
                let (style, name) = (&self.style, self.name_of(&new));
                let old = style.describe(&old, &self.former_catalog, &[])?;
                let new = style.describe(&new, &style.catalog, &type_changes)?;
                record(self.at, "alter", [name, old, new])
            }
            Event::Truncate(table) => {
                record(self.at, "truncate", [self.name_of(&table), Value::Null, Value::Null])
            }
            Event::Drop(table) => {
                if matches!(self.tables, Tables::Listed { .. }) && self.until != Some(self.at) {
                    let (name, at) = (&table.name, self.at);
                    let message = format!("table \"{name}\" was dropped at position {at}");
                    let error = SqlError::new(SqlState::UNDEFINED_TABLE, message);
                    self.farewell = Some(error.with_hint("Resume there with the other tables."));
                }
                let name = shape::qualified_name(&table, &self.former_catalog);
                record(self.at, "drop", [name, Value::Null, Value::Null])
            }
            // Only slots ask for these.
            Event::Message(_) | Event::EndOfTruncation(_) => return Ok(None),
            Event::Commit(_) if !self.needs_commit_row => return Ok(None),
            Event::Commit(at) => record(at, "commit", Default::default()),
            Event::Progress(at) => record(at, "progress", Default::default()),
        }))
    }

    fn enter_commit(&mut self, at: Timestamp, catalog: Arc<Catalog>) -> Result<()> {
        if !Arc::ptr_eq(&catalog, &self.style.catalog) {
            self.shapes.clear();
            self.tables.check_names(at, &catalog)?;
            self.style.check_filter(&self.tables, &catalog)?;
        }
        self.former_catalog = std::mem::replace(&mut self.style.catalog, catalog);
        Ok(())
    }

    /// A row that enters the filter is an insert, and a row that leaves it is a delete.
    fn change(
        &mut self,
        table: &Table,
        old: Option<Row>,
        new: Option<Row>,
        spilled: Option<&SpilledValues>,
    ) -> Result<Option<Value>> {
        let shape = match self.shapes.entry(table.oid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(Shape::new(table, &self.style)?),
        };
        // A copy of the table needs the new row more than the old one, so that gets its room first.
        let mut room = Room::new(spilled, &self.share);
        let new = shape.json(Side::New, new, &mut room, &mut self.style)?;
        let old = shape.json(Side::Old, old, &mut room, &mut self.style)?;
        let operation = match (&old, &new) {
            (Value::Null, Value::Null) => return Ok(None),
            _ if self.start == Start::RowsAt(self.at) => "initial",
            (Value::Null, _) => "insert",
            (_, Value::Null) => "delete",
            _ => "update",
        };
        Ok(Some(record(self.at, operation, [shape.name.clone(), old, new])))
    }

    fn name_of(&self, table: &Table) -> Value {
        shape::qualified_name(table, &self.style.catalog)
    }

    async fn check_rights(&mut self) -> Result<()> {
        match &self.unchecked {
            Some(
                Event::Row { table, .. } | Event::Alter { new: table, .. } | Event::Truncate(table),
            ) => {
                self.guard.check_history(table.oid).await?;
            }
            Some(Event::Begin { at, catalog }) => self.guard.begin(*at, catalog),
            Some(Event::Progress(at)) => self.guard.check_progress(*at, &self.tables)?,
            Some(
                Event::UseCatalog(_)
                | Event::Redefinition { .. }
                | Event::Drop(_)
                | Event::Commit(_)
                | Event::Message(_)
                | Event::EndOfTruncation(_),
            )
            | None => {}
        }
        Ok(())
    }
}

fn record(at: Timestamp, operation: &str, [table, old, new]: [Value; 3]) -> Value {
    Value::record(TYPES, vec![Value::Int(at.0.cast_signed()), operation.into(), table, old, new])
}

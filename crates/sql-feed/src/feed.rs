//! One feed: it waits for a period, reads its window, and sends that transaction by transaction.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use futures_util::TryStreamExt as _;
use futures_util::stream::{BoxStream, try_unfold};
use quorate_range_placement::Timestamp;
use quorate_range_txn::Error;
use quorate_sql_types::Result;
use quorate_sql_types::work::yield_now;

use crate::poll::Subscription;
use crate::recent::{Alarm, Period};
use crate::regroupings::Regroupings;
use crate::replaced::Replacements;
use crate::schema::Schema;
use crate::service::Shared;
use crate::table_rows::{Direction, TableRows};
use crate::transaction::Transaction;
use crate::window::{Interest, Logged, Section, Window};
use crate::{Detail, Event, Feeds, Options, Start};

/// A step handles about one row.
pub(crate) const STEPS_PER_YIELD: u64 = 256;

/// Whole transactions in commit order. It works only while its reader waits for an event.
pub struct Feed {
    /// The stream keeps an unfinished step. The mutex is never locked, and only makes it `Sync`.
    events: Mutex<BoxStream<'static, Result<Event>>>,
}

impl Feed {
    pub(crate) async fn open(feeds: &Feeds, options: Options) -> Result<Self> {
        let reader = Box::new(Box::pin(Reader::open(feeds, options)).await?);
        let events = try_unfold(reader, |mut reader| async move {
            match reader.next().await {
                Ok(event) => Ok(event.map(|event| (event, reader))),
                Err(error) => Err(reader.shared.explain(error, reader.position)),
            }
        });
        Ok(Self { events: Mutex::new(Box::pin(events)) })
    }

    /// The next event, or `None` after the last position or an error. It waits for as long as a range
    /// is unavailable. Dropping the future loses nothing.
    ///
    /// # Errors
    /// 72000 if the feed has fallen behind the kept history, and 53100 if one transaction does not
    /// fit into temporary files.
    pub async fn next(&mut self) -> Result<Option<Event>> {
        let events = self.events.get_mut().expect("the mutex is never locked");
        events.try_next().await
    }
}

struct Reader {
    shared: Arc<Shared>,
    subscription: Subscription,
    interest: Interest,
    schema: Schema,
    /// All commits up to here are queued or sent.
    position: Timestamp,
    end: Timestamp,
    /// As the store had it at the start.
    doubtful_before: Timestamp,
    /// Whether the end had passed at the start, so that the feed need not wait for the poll.
    is_past: bool,
    progress_ms: u64,
    progress_due_ms: u64,
    steps: u64,
    // Each of these is used up before the next.
    queue: VecDeque<Event>,
    initial: Option<TableRows>,
    earlier: Option<Box<EarlierRows>>,
    transaction: Option<Transaction>,
    /// The rows of attached tables. They end the transaction, which may free their keys in other partitions.
    joined: Option<Box<TableRows>>,
    window: Option<Window>,
}

/// Rows that a commit removes without writing them, and the events that wait for them.
struct EarlierRows {
    rows: TableRows,
    then: VecDeque<Event>,
}

impl Reader {
    async fn open(feeds: &Feeds, options: Options) -> Result<Self> {
        let Options { start, until, progress_ms, tables: selector, detail } = options;
        let (Start::After(at) | Start::RowsAt(at)) = start;
        let shared = Arc::clone(&feeds.0);
        let doubtful_before = match start {
            // The bound may have risen since the check of this position.
            Start::After(at) if at > Timestamp::ZERO => shared.store.doubtful_before().min(at),
            _ => shared.store.doubtful_before(),
        };
        let schema = Schema::new(feeds.catalog_at(at).await?, &selector);
        let (first, initial) = if start == Start::RowsAt(at) {
            let tables = Schema::new(Arc::clone(&schema.catalog), &selector);
            let snapshot = shared.store.node().transactions().begin_at(at).await;
            let rows =
                snapshot.and_then(|snapshot| TableRows::new(snapshot, tables, Direction::Insert));
            let rows = rows.map_err(|error| shared.store.explain_past(error))?;
            (Event::Begin { at, catalog: Arc::clone(&schema.catalog) }, Some(rows))
        } else {
            (Event::Progress(at), None)
        };
        let end = until.unwrap_or(Timestamp::MAX).max(at);
        let is_past = until.is_some() && end <= feeds.current_position().await?;
        let subscription = Subscription::new(Arc::clone(&shared), at);
        subscription.follow(schema.topics(detail));
        Ok(Self {
            progress_due_ms: shared.now_ms().saturating_add(progress_ms),
            shared,
            subscription,
            interest: Interest { tables: selector, detail },
            schema,
            position: at,
            end,
            doubtful_before,
            is_past,
            progress_ms,
            steps: 0,
            queue: [first].into(),
            initial,
            earlier: None,
            transaction: None,
            joined: None,
            window: None,
        })
    }

    async fn next(&mut self) -> Result<Option<Event>> {
        while self.queue.is_empty() {
            self.steps += 1;
            if self.steps.is_multiple_of(STEPS_PER_YIELD) {
                yield_now().await;
            }
            if let Some(initial) = &mut self.initial {
                match initial.next(&self.shared, self.interest.detail).await? {
                    Some(row) => self.queue.push_back(row),
                    None => Box::pin(self.end_initial_rows()).await?,
                }
            } else if let Some(earlier) = &mut self.earlier {
                match earlier.rows.next(&self.shared, self.interest.detail).await? {
                    Some(row) => self.queue.push_back(row),
                    None => {
                        self.queue.extend(self.earlier.take().into_iter().flat_map(|it| it.then));
                    }
                }
            } else if let Some(joined) = &mut self.joined
                && self.transaction.as_ref().is_some_and(Transaction::is_empty)
            {
                match joined.next(&self.shared, self.interest.detail).await? {
                    Some(row) => self.queue.push_back(row),
                    None => self.joined = None,
                }
            } else if let Some(done) = self.transaction.take_if(|it| it.is_empty()) {
                self.queue.push_back(Event::Commit(done.at));
                self.advance(done.at);
            } else if let Some(transaction) = &mut self.transaction {
                transaction
                    .step(&self.shared, &self.schema, self.interest.detail, &mut self.queue)
                    .await?;
            } else if let Some(window) = self.window.take() {
                Box::pin(self.continue_window(window)).await?;
            } else if self.position == self.end {
                return Ok(None);
            } else if self.is_past {
                self.read_window(Period { after: self.position, until: self.end }).await?;
            } else {
                let alarm = Alarm { due_ms: self.progress_due_ms, position: self.end };
                self.read_window(self.subscription.next_period(alarm).await).await?;
            }
        }
        if let Some(Event::Row { .. }) = self.queue.front() {
            self.shared.rows.fetch_add(1, Relaxed);
        }
        Ok(self.queue.pop_front())
    }

    /// The rows may have taken longer than the history lasts. So their snapshot must keep the later
    /// changes until the feed has read those too.
    async fn end_initial_rows(&mut self) -> Result<()> {
        while self.position < self.end && self.window.is_none() {
            match self.shared.store.node().timestamp().await {
                Ok(until) => self.read_window(Period { after: self.position, until }).await?,
                Err(error) => self.shared.outlast(error.into()).await?,
            }
        }
        let initial = self.initial.take();
        if let Some(window) = self.window.as_mut().filter(|window| window.has_large_values) {
            window.keeper = initial.map(Box::new);
        }
        self.queue.push_back(Event::Commit(self.position));
        Ok(())
    }

    async fn read_window(&mut self, Period { after, until }: Period) -> Result<()> {
        let period = Period { after: after.min(self.end), until: until.min(self.end) };
        let window = Window::read(&self.shared, &self.schema, &self.interest, period);
        self.window = Some(Box::pin(window).await?);
        // A vouch gives up commits while other nodes and their feeds run on.
        if self.shared.store.doubtful_before() > self.doubtful_before {
            return Err(self.shared.store.explain_past(Error::TooOld));
        }
        Ok(())
    }

    async fn continue_window(&mut self, mut window: Window) -> Result<()> {
        let Some(at) = window.next_commit() else {
            self.advance(window.until);
            return Ok(());
        };
        let ddl = window.take_catalog(at)?;
        let entries = window.take(at, Section::Regroupings)?;
        let truncations = window.take(at, Section::Truncations)?;
        let (mut unjoined, mut regroupings) = (None, Regroupings::default());
        // A partition that one transaction creates and drops leaves no change in the catalog.
        if !ddl.is_empty() || !entries.is_empty() {
            let catalog = self.shared.store.catalog_after(&self.schema.catalog, &ddl)?;
            let schema = Schema::new(catalog, &self.interest.tables);
            let joined = schema.joined_since(&self.schema, self.interest.detail);
            if !joined.tables.is_empty() {
                // These rows already have the changes of this commit.
                unjoined = Some(schema.without(&joined));
                let rows =
                    TableRows::before(&self.shared, joined, Timestamp(at.0 + 1), Direction::Insert);
                self.joined = Some(rows.await?.into());
            }
            regroupings =
                Regroupings::read(entries, &self.schema.catalog, &schema, &self.interest.tables)
                    .await?;
            self.change_schema(schema, &truncations, &mut regroupings, at).await?;
        }
        let schema = unjoined.as_ref().unwrap_or(&self.schema);
        let rows =
            Transaction::read(&mut window, at, truncations, regroupings, schema, &self.shared)
                .await?;
        if !self.queue.is_empty() || !rows.is_empty() || self.joined.is_some() {
            self.queue.push_front(Event::Begin { at, catalog: Arc::clone(&self.schema.catalog) });
            self.transaction = Some(rows);
        } else if !ddl.is_empty() {
            let catalog = Arc::clone(&self.schema.catalog);
            self.queue.push_back(Event::Redefinition { at, catalog });
        }
        self.window = Some(window);
        Ok(())
    }

    /// Queues what a commit has done to whole tables.
    async fn change_schema(
        &mut self,
        schema: Schema,
        truncations: &[Logged],
        regroupings: &mut Regroupings,
        at: Timestamp,
    ) -> Result<()> {
        let logged = truncations.iter().filter_map(|logged| schema.table_of(&logged.change.key));
        let logged = Vec::from_iter(logged.map(|followed| followed.table.oid));
        // A transaction logs its truncations only if each rewrite of a published table has an entry.
        let elsewhere = regroupings.replaced_elsewhere(&schema.catalog);
        let replacements =
            Replacements { shared: &self.shared, before: &self.schema, after: &schema, commit: at };
        if self.interest.detail == Detail::EachChange {
            replacements.refuse_rewrites(regroupings, &logged).await?;
        }
        let mut emptied = match self.interest.detail {
            _ if !logged.is_empty() => Vec::new(),
            Detail::EachChange => replacements.emptied_by_row().await?,
            Detail::NetEffect => schema.emptied_by_row(&self.schema),
        };
        let rewritten = regroupings.rewritten(&schema.catalog, &logged);
        emptied.retain(|table| !elsewhere.contains(table) && !rewritten.contains(table));
        let removed = schema.removed_since(
            &self.schema,
            &emptied,
            &logged,
            regroupings,
            self.interest.detail,
        );
        let removed = removed.only(|former| !rewritten.contains(&former.table.oid));
        let explained = [emptied.clone(), logged, elsewhere, Vec::from_iter(rewritten)].concat();
        self.queue.extend(schema.events_since(&self.schema, &explained));
        let truncated = self.queue.iter().filter_map(|event| match event {
            Event::Truncate(table) => Some(table),
            _ => None,
        });
        for table in truncated.chain(emptied.iter().filter_map(|oid| schema.catalog.table(*oid))) {
            regroupings.note_emptied(table);
        }
        // The deletes go before all of that.
        if !removed.tables.is_empty() {
            let (former, removed) = (Arc::clone(&self.schema.catalog), removed.with_identities());
            let rows = TableRows::before(&self.shared, removed, at, Direction::Delete).await?;
            self.queue.push_front(Event::UseCatalog(Arc::clone(&schema.catalog)));
            let then = std::mem::replace(&mut self.queue, [Event::UseCatalog(former)].into());
            self.earlier = Some(Box::new(EarlierRows { rows, then }));
        }
        self.subscription.follow(schema.topics(self.interest.detail));
        self.schema = schema;
        Ok(())
    }

    /// A busy feed reports its progress too, because its reader may discard every transaction.
    fn advance(&mut self, position: Timestamp) {
        let (now_ms, has_moved) = (self.shared.now_ms(), position > self.position);
        self.position = position;
        self.subscription.advance(position);
        if now_ms >= self.progress_due_ms || position == self.end {
            self.progress_due_ms = now_ms.saturating_add(self.progress_ms.max(1));
            self.queue.extend(has_moved.then_some(Event::Progress(position)));
        }
    }
}

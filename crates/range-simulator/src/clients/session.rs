//! Runs a script, and keeps its own account of the transaction's locks, writes and savepoints.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{
    Cursor, Error, Existing, Filter, Isolation, LockMode, Locked, Row, Savepoint, ScanOptions,
    Transaction, Wait,
};

use super::{Client, Failure, Script, Step, VALUE_MARK, Write};
use crate::checks::{Checker, Claim, Commit, Found, Interval, Moment, Outcome, Read};
use crate::world::Micros;

/// How many claims and writes a transaction had at some point.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    claims: usize,
    writes: usize,
}

/// What a read sees.
#[derive(Clone, Copy)]
enum Sight {
    /// The statement's snapshot, and the own writes from before the statement.
    Statement,
    /// The latest state that the isolation level permits, and all own writes.
    Latest,
}

pub(super) struct Session<'a> {
    client: &'a Client,
    number: u64,
    transaction: Transaction,
    isolation: Isolation,
    /// The tick at which the running step began.
    began: u64,
    snapshot: Option<Timestamp>,
    statement: Option<Position>,
    savepoints: Vec<(Savepoint, Position)>,
    /// With its read, which still lacks the rows.
    cursor: Option<(Cursor, Read)>,
    claims: Vec<Claim>,
    writes: Vec<(Bytes, Option<Bytes>)>,
    serializable_reads: Vec<Read>,
    /// Includes the keys of failed and undone steps.
    touched: BTreeSet<Bytes>,
}

impl<'a> Session<'a> {
    pub(super) async fn begin(client: &'a Client, script: &Script) -> Result<Self, Error> {
        let transactions = client.node.transactions();
        let mut transaction = match (script.at, script.staleness_ms) {
            (Some(at), _) => transactions.begin_at(at).await?,
            (None, Some(bound_ms)) => transactions.begin_stale(bound_ms).await?,
            (None, None) => transactions.begin(script.isolation),
        };
        let isolation = transaction.isolation();
        let snapshot = script.at.or(transaction.current_snapshot());
        transaction.set_lock_timeout_ms(script.lock_timeout_ms);
        let number = client.tick();
        client.note(number, format_args!("begins {isolation:?} as {:?}", transaction.id()));
        Ok(Self {
            client,
            number,
            transaction,
            isolation,
            began: number,
            snapshot,
            statement: None,
            savepoints: Vec::new(),
            cursor: None,
            claims: Vec::new(),
            writes: Vec::new(),
            serializable_reads: Vec::new(),
            touched: BTreeSet::new(),
        })
    }

    pub(super) async fn run(mut self, script: Script) -> Result<Option<Timestamp>, Failure> {
        let (client, mut failures) = (self.client, 0);
        for step in script.steps {
            client.note(self.number, format_args!("{step:?}"));
            // Only a bulk write can fail halfway.
            let undo = match step {
                Step::Rollback => return Ok(None),
                Step::WriteSorted(..) => Some((self.transaction.savepoint()?, self.position())),
                _ => None,
            };
            self.began = client.tick();
            let result = client.within(script.patience, self.step(step)).await;
            self.notice_snapshot();
            if let Err(failure) = result {
                record_failure(client, self.number, &failure);
                failures += 1;
                if failures > script.failures_max {
                    return Err(failure);
                }
                self.rollback_to(undo);
            }
        }
        self.commit(script.patience).await
    }

    async fn step(&mut self, step: Step) -> Result<(), Error> {
        match step {
            Step::Get(key) => {
                let row = self.transaction.get(key.clone()).await?;
                let read = self.read_of_key(Sight::Statement, &key, row);
                self.record(read);
            }
            Step::GetLatest(key) => {
                let row = self.transaction.get_latest(key.clone()).await?;
                let read = self.read_of_key(Sight::Latest, &key, row);
                self.record(read);
            }
            Step::GetMany(keys) => {
                let rows = self.transaction.get_many(&keys).await?.into_iter().flatten().collect();
                let spans = keys.iter().map(|key| Span::of_key(key)).collect();
                let read = self.read(Sight::Statement, spans, rows);
                self.record(read);
            }
            Step::Scan(span, options) => {
                let rows = self.transaction.scan(span.clone(), options.clone()).await?;
                let read = self.read(Sight::Statement, vec![span], rows);
                self.record(Read { options, ..read });
            }
            Step::OpenCursor(span, options) => {
                let cursor = self.transaction.cursor(span.clone(), options.clone()).await?;
                let read = self.read(Sight::Statement, vec![span], Vec::new());
                self.cursor = Some((cursor, Read { options, ..read }));
            }
            Step::DrainCursor => self.drain_cursor().await?,
            Step::Lock(key, mode, wait) => self.lock(key, mode, wait).await?,
            Step::LockForWrite(key, mode) => self.lock_for_write(key, mode).await?,
            Step::LockMatching(key, mode, filter) => self.lock_matching(key, mode, filter).await?,
            Step::Write(write, key) => self.write(write, key).await?,
            Step::WriteBlind(write, key) => self.write_blind(write, key).await?,
            Step::WriteSorted(keys, existing) => self.write_sorted(keys, existing).await?,
            Step::Flush => self.transaction.flush().await?,
            Step::BeginStatement => {
                self.transaction.begin_statement()?;
                self.set_statement(Some(self.position()));
            }
            Step::EndStatement => {
                self.transaction.end_statement();
                self.set_statement(None);
            }
            Step::RollbackStatement => {
                self.transaction.rollback_statement();
                self.statement.into_iter().for_each(|position| self.truncate(position));
                self.set_statement(None);
            }
            Step::Savepoint => {
                self.savepoints.push((self.transaction.savepoint()?, self.position()));
            }
            Step::Release => drop(self.savepoints.pop()),
            Step::RollbackToSavepoint => self.rollback_to(self.savepoints.last().cloned()),
            Step::Think(time) => self.client.runtime.wait(time).await,
            Step::Rollback => unreachable!("it has ended the script"),
        }
        Ok(())
    }

    fn call(&self) -> Interval {
        Interval { client: self.number, began: self.began, ended: self.client.tick() }
    }

    /// Keeps the first snapshot, so that the reads of a transaction that changes it are wrong.
    fn notice_snapshot(&mut self) {
        if let (None, Some(at)) = (self.snapshot, self.transaction.current_snapshot()) {
            self.snapshot = Some(at);
            self.client.record_timestamp(self.call(), at);
        }
    }

    fn transaction_snapshot(&self) -> Option<Timestamp> {
        self.snapshot.filter(|_| self.isolation != Isolation::ReadCommitted)
    }

    fn read(&mut self, sight: Sight, spans: Vec<Span>, rows: Vec<Row>) -> Read {
        self.notice_snapshot();
        let (visible, needs_snapshot) = match (sight, self.statement) {
            (Sight::Statement, Some(statement)) => (statement, true),
            _ => (self.position(), self.isolation != Isolation::ReadCommitted),
        };
        // A read that takes no snapshot although it needs one may show only own writes.
        let snapshot = Moment::Snapshot(self.snapshot.unwrap_or(Timestamp::ZERO));
        Read {
            call: self.call(),
            moment: if needs_snapshot { snapshot } else { Moment::Current },
            spans,
            options: ScanOptions::default(),
            own: self.writes[..visible.writes].iter().cloned().collect(),
            found: Found::Rows(rows),
        }
    }

    fn read_of_key(&mut self, sight: Sight, key: &[u8], row: Option<Row>) -> Read {
        self.read(sight, vec![Span::of_key(key)], Vec::from_iter(row))
    }

    fn record(&mut self, read: Read) {
        self.client.note(self.number, format_args!("finds {:?}", read.found));
        if self.isolation == Isolation::Serializable {
            self.serializable_reads.push(read.clone());
        }
        self.client.history.borrow_mut().reads.push(read);
    }

    async fn drain_cursor(&mut self) -> Result<(), Error> {
        let Some((mut cursor, read)) = self.cursor.take() else { return Ok(()) };
        let mut rows = Vec::new();
        while let Some(page) = self.transaction.next_page(&mut cursor).await? {
            rows.extend(page);
        }
        self.record(Read { found: Found::Rows(rows), ..read });
        Ok(())
    }

    async fn lock(&mut self, key: Bytes, mode: LockMode, wait: Wait) -> Result<(), Error> {
        self.touched.insert(key.clone());
        match self.transaction.lock(key.clone(), mode, wait).await? {
            Locked::Skipped => self.client.journal.count("transactions: locked rows skipped", 1),
            locked => {
                let read = self.read_of_key(Sight::Latest, &key, locked.into_row());
                self.record(read.clone());
                self.hold(key, mode, read);
            }
        }
        Ok(())
    }

    async fn lock_for_write(&mut self, key: Bytes, mode: LockMode) -> Result<(), Error> {
        self.touched.insert(key.clone());
        let row = self.transaction.lock_for_write(key.clone(), mode).await?;
        // The row may be outdated, but only if the commit is certain to check it.
        let must_be_current = row.is_none() || !self.savepoints.is_empty();
        let read = self.read_of_key(Sight::Latest, &key, row);
        if must_be_current {
            self.record(read.clone());
        }
        self.hold(key, mode, read);
        Ok(())
    }

    async fn lock_matching(
        &mut self,
        key: Bytes,
        mode: LockMode,
        filter: Filter,
    ) -> Result<(), Error> {
        self.touched.insert(key.clone());
        let row = self.transaction.lock_matching(key.clone(), mode, &filter).await?;
        // A row that fails the filter may be outdated too, if it stays locked for the commit to check.
        let (is_locked, is_absent) = (row.is_some(), row.is_none() && filter == Filter::All);
        let mut read = self.read_of_key(Sight::Latest, &key, row);
        read.options.filter = filter;
        if is_absent || !self.savepoints.is_empty() {
            self.record(read.clone());
        }
        if is_locked {
            self.hold(key, mode, read);
        }
        Ok(())
    }

    fn hold(&mut self, key: Bytes, mode: LockMode, read: Read) {
        let granted = Some(read.call.ended);
        let relies_on = (mode != LockMode::KeyShare).then_some(read);
        self.claims.push(Claim { key, mode, granted, relies_on });
    }

    /// A unique value for a key. Filters select by its first byte.
    fn new_value(&mut self, key: &Bytes) -> Bytes {
        self.touched.insert(key.clone());
        let tick = self.client.tick();
        format!("{}:{tick}{VALUE_MARK}{}", tick % 2, self.number).into()
    }

    async fn write(&mut self, write: Write, key: Bytes) -> Result<(), Error> {
        let value = self.new_value(&key);
        let result = match write {
            Write::Put => self.transaction.put(key.clone(), value.clone()).await,
            Write::Insert => self.transaction.insert(key.clone(), value.clone()).await,
            Write::Delete => self.transaction.delete(key.clone()).await,
        };
        // With an earlier claim, the error can belong to a blind insert.
        if result == Err(Error::Duplicate(key.clone()))
            && self.claims.iter().all(|claim| claim.key != key)
        {
            let read = self.read_of_key(Sight::Latest, &key, None);
            self.record(Read { moment: Moment::Current, found: Found::AnyRow, ..read });
        }
        result.map(|()| self.wrote(write, key, value, Some(self.client.tick())))
    }

    async fn write_blind(&mut self, write: Write, key: Bytes) -> Result<(), Error> {
        let value = self.new_value(&key);
        match write {
            Write::Put => self.transaction.put_blind(key.clone(), value.clone()).await?,
            Write::Insert => self.transaction.insert_blind(key.clone(), value.clone()).await?,
            Write::Delete => self.transaction.delete_blind(key.clone()).await?,
        }
        self.wrote(write, key, value, None);
        Ok(())
    }

    async fn write_sorted(&mut self, keys: Vec<Bytes>, existing: Existing) -> Result<(), Error> {
        let rows = Vec::from_iter(keys.into_iter().map(|key| (key.clone(), self.new_value(&key))));
        self.transaction.write_sorted(rows.clone(), existing).await?;
        let write = if existing == Existing::Refuse { Write::Insert } else { Write::Put };
        rows.into_iter().for_each(|(key, value)| self.wrote(write, key, value, None));
        Ok(())
    }

    fn wrote(&mut self, write: Write, key: Bytes, value: Bytes, granted: Option<u64>) {
        let mode = if write == Write::Put { LockMode::NoKeyUpdate } else { LockMode::Update };
        let relies_on =
            (write == Write::Insert).then(|| self.read_of_key(Sight::Latest, &key, None));
        self.claims.push(Claim { key: key.clone(), mode, granted, relies_on });
        self.writes.push((key, (write != Write::Delete).then_some(value)));
    }

    fn position(&self) -> Position {
        Position { claims: self.claims.len(), writes: self.writes.len() }
    }

    fn set_statement(&mut self, statement: Option<Position>) {
        (self.statement, self.snapshot) = (statement, self.transaction_snapshot());
    }

    fn rollback_to(&mut self, savepoint: Option<(Savepoint, Position)>) {
        if let Some((savepoint, position)) = savepoint {
            self.transaction.rollback_to(&savepoint);
            self.truncate(position);
        }
    }

    fn truncate(&mut self, to: Position) {
        let undone = self.claims.drain(to.claims..).len();
        self.client.journal.count("transactions: steps rolled back", undone as u64);
        self.writes.truncate(to.writes);
        self.cursor = None;
        let savepoints = self.savepoints.iter_mut().map(|(_, position)| position);
        savepoints.chain(&mut self.statement).for_each(|position| *position = to.min(*position));
    }

    async fn commit(self, patience: Option<Micros>) -> Result<Option<Timestamp>, Failure> {
        let Self { client, number, .. } = self;
        client.note(number, format_args!("commits"));
        let has_claims = !self.claims.is_empty();
        // The history gets it first, because the node may die during the call.
        let commit = Commit {
            id: self.transaction.id(),
            call: Interval { client: number, began: client.tick(), ended: u64::MAX },
            snapshot: self.transaction_snapshot(),
            homes: self.touched,
            reads: self.serializable_reads,
            claims: self.claims,
            writes: BTreeMap::from_iter(self.writes),
            answered: Outcome::Unknown,
            recorded: Outcome::Unknown,
        };
        let position = client.history.borrow().commits.len();
        client.history.borrow_mut().commits.push(commit);

        let result = client.within(patience, self.transaction.commit()).await;
        match &result {
            Ok(None) if has_claims => complain(client, number, "committed without a timestamp"),
            Ok(at) => client.note(number, format_args!("has committed at {at:?}")),
            Err(failure) => record_failure(client, number, failure),
        }
        let answered = match result {
            Err(Failure::Abandoned | Failure::Refused(Error::UnknownOutcome(_))) => return result,
            Ok(Some(at)) => Outcome::Committed(at),
            Ok(None) | Err(_) => Outcome::Failed,
        };
        let ended = client.tick();
        let commit = &mut client.history.borrow_mut().commits[position];
        (commit.answered, commit.call.ended) = (answered, ended);
        result
    }
}

fn record_failure(client: &Client, number: u64, failure: &Failure) {
    client.note(number, format_args!("fails: {failure}"));
    match failure {
        Failure::Abandoned => client.journal.count("transactions: calls dropped", 1),
        Failure::Refused(Error::Protocol) => complain(client, number, "got an internal error"),
        Failure::Refused(error) => {
            client.journal.count(format_args!("errors: SQLSTATE {}", error.sqlstate()), 1);
        }
    }
}

fn complain(client: &Client, number: u64, finding: &str) {
    let violation = Checker::Outcome.violation(format_args!("c{number} {finding}"));
    client.history.borrow_mut().violation.get_or_insert(violation);
}

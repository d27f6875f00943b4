//! The two threads that use the log. One only writes, because every acknowledged write waits for a
//! sync. The other reads old entries back, so that a follower far behind delays no write.

use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_raft::{Load, LogIndex, Persist};
use quorate_replica::{Event, StateMachine};
use quorate_wal::{InheritedEntries, Prepared, WalError};

use super::error::StopReason;
use super::input::{Input, LogItem};
use super::log::{LogError, LogReader, LogWriter};
use super::mailbox::Taken;
use super::marking;
use super::shared::Shared;

/// Pause between two removals of log files while nothing is written.
const REMOVAL_INTERVAL: Duration = Duration::from_millis(250);

/// The log thread. Everything that waits becomes one append.
pub(super) fn run_writer<M: StateMachine>(
    shared: &Shared<M>,
    log: &mut impl LogWriter,
) -> Result<(), StopReason> {
    let mut items = Vec::new();
    // When to prepare the log further. Without such work the thread waits for items.
    let mut prepare_at = Some(Instant::now());
    let mut warned = false;
    let mut last_segment = 0;
    let files = shared.repairer.as_ref().and_then(|repairer| repairer.parts.log.own());
    let mut inherited = files.cloned().map(InheritedEntries::of);
    loop {
        let taken = shared.writes.take(&mut items, prepare_at);
        if !items.is_empty() {
            write(shared, log, &mut inherited, &mut items)?;
            prepare_at = prepare_at.or_else(|| Some(Instant::now()));
        } else if prepare_at.is_some_and(|at| at <= Instant::now()) {
            prepare_at = after_preparing(log.prepare(), &mut warned);
        }
        if taken == Taken::Closed {
            return Ok(());
        }
        marking::follow_log(shared, &mut last_segment);
    }
}

/// Returns when to prepare the log further, if work is left.
pub(super) fn after_preparing(
    prepared: Result<Prepared, impl Display>,
    warned: &mut bool,
) -> Option<Instant> {
    match prepared {
        Ok(Prepared::Ready) => {
            *warned = false;
            None
        }
        Ok(Prepared::More) => Some(Instant::now()),
        Ok(Prepared::Freed) => Some(Instant::now() + REMOVAL_INTERVAL),
        // An almost full disk fails here first. This is tried again after every write, which fails
        // itself if it must.
        Err(error) => {
            if !*warned {
                tracing::warn!(%error, "cannot prepare the log for later writes");
            }
            *warned = true;
            None
        }
    }
}

/// Handles the items in order, and reports what is durable.
fn write<M: StateMachine>(
    shared: &Shared<M>,
    log: &mut impl LogWriter,
    inherited: &mut Option<InheritedEntries>,
    items: &mut Vec<LogItem>,
) -> Result<(), LogError> {
    let (mut batch, mut committed) = (Vec::new(), LogIndex(0));
    for item in items.drain(..) {
        match item {
            LogItem::Persist { persist, commit } => {
                batch.push(persist);
                committed = commit;
            }
            LogItem::Commit(commit) => {
                append(shared, log, inherited, &mut batch, commit)?;
                log.append(&[], commit)?;
            }
            LogItem::Compact(snapshot) => {
                append(shared, log, inherited, &mut batch, committed)?;
                log.compact(&snapshot)?;
                tracing::debug!(index = snapshot.last.index.0, "compacted the log");
            }
        }
    }
    append(shared, log, inherited, &mut batch, committed)
}

fn append<M: StateMachine>(
    shared: &Shared<M>,
    log: &mut impl LogWriter,
    inherited: &mut Option<InheritedEntries>,
    batch: &mut Vec<Persist>,
    commit: LogIndex,
) -> Result<(), LogError> {
    if let Some(last) = batch.last().map(|persist| persist.write) {
        if let Some(inherited) = inherited {
            save_replaced(inherited, batch, log.commit());
        }
        let began = Instant::now();
        log.append(batch, commit)?;
        shared.metrics.log_appends.observe(began.elapsed().as_secs_f64());
        shared.report(Event::Persisted(last));
        batch.clear();
    }
    Ok(())
}

fn save_replaced(inherited: &mut InheritedEntries, batch: &[Persist], commit: LogIndex) {
    match inherited.save_replaced(batch, commit) {
        Ok(None) => {}
        Ok(Some(file)) => tracing::info!(
            file = %file.display(),
            "saved the entries from before this start that the leader replaces"
        ),
        Err(error) => tracing::warn!(%error, "cannot save the entries that the leader replaces"),
    }
}

pub(super) fn loader<M: StateMachine>(
    shared: &Shared<M>,
    log: impl LogReader,
) -> impl FnMut(Load) -> Result<(), StopReason> {
    move |load| {
        let Load { id, from, to, bytes_max } = load;
        shared.log_reads.fetch_add(1, Ordering::Relaxed);
        let result = log.read(from, to, bytes_max);
        shared.log_reads.fetch_add(1, Ordering::Relaxed);
        let entries = match result {
            Ok(entries) => entries,
            // They may have been deleted since the request, which the core knows.
            Err(LogError::Missing { .. } | LogError::Wal(WalError::OutOfRange { .. })) => {
                Vec::new()
            }
            // The writer failed, and stops the member with the reason.
            Err(LogError::Wal(WalError::Poisoned)) => return Ok(()),
            Err(LogError::Wal(error)) if shared.mends_entry(&error, Some(load)) => return Ok(()),
            Err(error) => return shared.read_failed(error.into()),
        };
        shared.inputs.push(Input::Event(Event::EntriesLoaded { load: id, entries }));
        Ok(())
    }
}

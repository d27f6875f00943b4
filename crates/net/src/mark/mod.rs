//! The mark of a running process, for members and database nodes alike. `quorate_raft_founding::mark`
//! decides. This module keeps the mark in memory, and in a file beside the log.

mod decision;
mod file;
mod format;
mod identity;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_raft::{EntryId, Term};
use quorate_raft_founding::admission::Own;
use quorate_raft_founding::elections::{Election, Position};
use quorate_raft_founding::mark::{Claim, Epoch, Files, LogFiles, Mark, Start};
pub use quorate_raft_founding::mark::{Doubting, Verdict};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub use self::decision::{Decision, DecisionError};
pub use self::file::{FoundMark, MARK_FILE, MarkError, keep_evidence};
pub use self::format::{decode_claim, encode_claim};
pub use self::identity::segment_number;
use crate::random_u64;
use crate::rate_limit::RateLimit;

/// How often a process looks for a decision that it awaits, or repeats a failed write.
const POLL: Duration = Duration::from_millis(500);

/// The facts of a start.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    /// Contains the directory `log`, which this process has locked.
    pub directory: &'a Path,
    /// The incarnation of that log.
    pub owner: u64,
    /// Where peers reach this process; empty if its settings do not say.
    pub address: &'a str,
    /// From its settings.
    pub doubting: Doubting,
    /// The term in its log.
    pub term: Term,
}

/// The mark of this process's directory.
#[derive(Debug)]
pub struct OwnMark {
    directory: PathBuf,
    owner: u64,
    process: u64,
    /// The epoch of this run. The mark may already have that of the next.
    epoch: Epoch,
    current: Mutex<Mark>,
    position: Mutex<Position>,
    /// What the file has.
    stored: Mutex<Mark>,
    /// What the file has of the log. Held during a write, so that no other lock waits for the disk.
    stored_log: Mutex<LogFiles>,
    /// Whether the next write records the log anew. The others repeat the record, so that they do not
    /// adopt files that were restored under this process.
    has_new_segment: AtomicBool,
    /// Whether the file belongs to a later start in this process. Changes only under `stored_log`.
    is_replaced: AtomicBool,
    is_confirmation_deferred: AtomicBool,
    changes: AtomicU64,
    changed: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl OwnMark {
    /// Reads the mark, and records this start. Blocks.
    ///
    /// # Errors
    /// The file is of a later release, or of another user. Or a new epoch cannot be stored.
    pub fn open(opening: Opening<'_>) -> Result<Arc<Self>, MarkError> {
        let Opening { directory, owner, address, term, .. } = opening;
        let found = FoundMark::read(directory)?.filter(|found| found.owner == owner);
        // A log that was just created has no copies.
        let is_new = found.is_none() && term == Term(0);
        let doubting = if is_new { Doubting::OnEvidence } else { opening.doubting };
        let (stored, files) = match found {
            Some(found) => (found.mark, found.files),
            None if is_new => (Mark::default(), Files::Same),
            None => {
                // On a full disk, an upgrade does without the epoch.
                let adopted = Mark::adopted(random_u64());
                let written = file::write(directory, owner, &adopted, LogFiles::default());
                (written.map(|()| adopted).unwrap_or_default(), Files::Same)
            }
        };
        let mut mark = stored.clone();
        if mark.is_duplicate && Decision::Vouch.look(directory, &mark) {
            // The new epoch uses the decision up.
            mark.is_duplicate = false;
            mark.overtake(mark.epoch, random_u64());
        }
        let former_epoch = stored.epoch;
        if let Some(evidence) =
            mark.start(Start { files, address, doubting, term, random: random_u64() })
        {
            tracing::info!("this data directory may be an outdated copy, because {evidence}");
        }
        let own = Self {
            directory: directory.to_owned(),
            owner,
            process: random_u64(),
            epoch: mark.epoch,
            current: Mutex::new(mark),
            position: Mutex::new(Position { term, ..Position::default() }),
            stored: Mutex::new(stored),
            stored_log: Mutex::default(),
            // A log without a term holds no promise, and a database node may still create it anew.
            has_new_segment: AtomicBool::new(term != Term(0)),
            is_replaced: AtomicBool::new(false),
            is_confirmation_deferred: AtomicBool::new(false),
            changes: AtomicU64::new(0),
            changed: Notify::new(),
        };
        // A full disk must not prevent an ordinary start. But peers remember an epoch that they see.
        if let Err(error) = own.store()
            && own.epoch != former_epoch
        {
            return Err(MarkError { path: directory.join(MARK_FILE), error });
        }
        Ok(Arc::new(own))
    }

    /// Lets `open` record a further start in this process, and ends this mark's writes if it succeeds.
    /// A write in the background outlives its task, and could otherwise undo that start. Blocks.
    ///
    /// # Errors
    /// Those of `open`.
    pub fn replace<T>(&self, open: impl FnOnce() -> Result<T, MarkError>) -> Result<T, MarkError> {
        let _writing = lock(&self.stored_log);
        open().inspect(|_| self.is_replaced.store(true, Ordering::SeqCst))
    }

    /// Whether this directory has met its running original. It must then not start.
    pub fn is_duplicate(&self) -> bool {
        self.read(|mark| mark.is_duplicate)
    }

    /// Records that this directory has met its running original. Earlier decisions no longer count.
    pub fn note_duplicate(&self) {
        self.edit(|mark| mark.note_duplicate(random_u64()));
    }

    /// Records that the member remembers all its promises, unless it has been outdated meanwhile.
    pub fn end_doubt(&self) {
        self.edit(|mark| mark.is_doubtful &= mark.epoch != self.epoch);
    }

    /// The directory that has the file.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Looks at the current mark.
    pub fn read<T>(&self, look: impl FnOnce(&Mark) -> T) -> T {
        look(&lock(&self.current))
    }

    /// Changes the mark in memory. [`maintain`](Self::maintain) stores it soon.
    pub fn edit<T>(&self, change: impl FnOnce(&mut Mark) -> T) -> T {
        let mut mark = lock(&self.current);
        let before = mark.clone();
        let result = change(&mut mark);
        if *mark != before {
            self.changes.fetch_add(1, Ordering::SeqCst);
            self.changed.notify_one();
        }
        result
    }

    /// Grows whenever peers need a new claim before they get a further message.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// How far the member is.
    pub fn position(&self) -> Position {
        *lock(&self.position)
    }

    /// Follows the member's term and commit index.
    pub fn set_position(&self, position: Position) {
        *lock(&self.position) = position;
    }

    /// Records that this member has won an election. Call it before it sends anything as the leader.
    pub fn elected(&self, term: Term, base: EntryId) {
        self.edit(|mark| mark.elections.insert(term, Election { number: random_u64(), base }));
    }

    /// What this process tells the peer with this incarnation.
    pub fn claim(&self, peer: u64) -> Claim {
        let position = self.position();
        Claim { epoch: self.epoch, ..self.read(|mark| mark.claim(self.process, position, peer)) }
    }

    /// Takes one step of `quorate_raft_founding::admission`, while no other step can change the mark.
    pub fn judge<T>(&self, step: impl FnOnce(Own<'_>) -> T) -> T {
        let position = self.position();
        self.edit(|mark| step(Own { mark, epoch: self.epoch, position }))
    }

    /// Makes a peer's epoch durable. Waits for the disk only if the epoch is new.
    ///
    /// # Errors
    /// The disk failed, so the peer must get no answer.
    pub async fn store_epoch_of(self: &Arc<Self>, peer: u64) -> io::Result<()> {
        let (epoch, own) = (self.read(|mark| mark.epoch_of(peer)), Arc::clone(self));
        if lock(&self.stored).epoch_of(peer) == epoch {
            return Ok(());
        }
        spawn_blocking(move || own.store()).await?
    }

    /// Call it when the log has begun a segment. [`maintain`](Self::maintain) records that soon.
    pub fn note_new_segment(&self) {
        self.has_new_segment.store(true, Ordering::SeqCst);
        self.changed.notify_one();
    }

    /// Writes the mark if it has changed, or the log has a new segment. Blocks.
    ///
    /// # Errors
    /// The disk failed, or this mark was [replaced](Self::replace).
    pub fn store(&self) -> io::Result<()> {
        let mut stored_log = lock(&self.stored_log);
        if self.is_replaced.load(Ordering::SeqCst) {
            return Err(io::Error::other("a later start has replaced this mark"));
        }
        let has_new_segment = self.has_new_segment.swap(false, Ordering::SeqCst);
        let mut write = || {
            let log = match has_new_segment {
                true => identity::record_log(&self.directory)?,
                false => stored_log.clone(),
            };
            let mark = self.read(Mark::clone);
            if *lock(&self.stored) != mark || *stored_log != log {
                file::write(&self.directory, self.owner, &mark, log.clone())?;
                (*lock(&self.stored), *stored_log) = (mark, log);
            }
            Ok(())
        };
        write()
            .inspect_err(|_| _ = self.has_new_segment.fetch_or(has_new_segment, Ordering::SeqCst))
    }

    /// Lets [`Decision::Confirm`] wait, since it erases the evidence that all members are copies.
    pub fn defer_confirmation(&self, is_deferred: bool) {
        self.is_confirmation_deferred.store(is_deferred, Ordering::SeqCst);
    }

    /// Stores each change, and follows an operator's decisions. Calls `on_vouch` repeatedly after
    /// [`Decision::Vouch`], until the doubt has ended. Never returns.
    pub async fn maintain(self: Arc<Self>, on_vouch: impl Fn()) {
        const DECISIONS: [Decision; 2] = [Decision::Vouch, Decision::Confirm];
        let failures = RateLimit::default();
        // The log may have been created or repaired since the mark was opened.
        self.note_new_segment();
        loop {
            let own = Arc::clone(&self);
            let work = spawn_blocking(move || {
                let result = own.store();
                let stored = lock(&own.stored).clone();
                let is_of_this_run = stored.epoch == own.epoch;
                let is_made =
                    |decision: Decision| is_of_this_run && decision.look(&own.directory, &stored);
                (result, DECISIONS.map(is_made))
            });
            let Ok((result, [is_vouched, is_confirmed])) = work.await else { return };
            if is_vouched {
                on_vouch();
            }
            let is_confirmed =
                is_confirmed && !self.is_confirmation_deferred.load(Ordering::SeqCst);
            self.edit(|mark| mark.is_unconfirmed &= !is_confirmed);
            if let Err(error) = &result
                && failures.report().is_some()
            {
                tracing::warn!(%error, "cannot write the file `{MARK_FILE}`");
            }
            if result.is_err() || self.read(|mark| mark.is_doubtful || mark.is_unconfirmed) {
                let _ = timeout(POLL, self.changed.notified()).await;
            } else {
                self.changed.notified().await;
            }
        }
    }
}

//! Reads the applied commands from a member's log.
//!
//! A stream is only a position, so it costs the member nothing while its reader is slow or absent. It reads
//! entries that are applied and durable, and leaves out the commands that [were skipped](crate::skips).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft::{LogIndex, Node, Payload, Status};

use crate::encoding;
use crate::entry::Entry;
use crate::error::{Cause, Error};
use crate::machine::Machine;
use crate::member::{Failure, Member, Repeat};
use crate::position::Position;
use crate::skips::Skips;
use crate::supervisor::Run;
use crate::timers::block_on;

/// The entries of one read, unless a single one is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// The commands that a member has applied, in their order and each once. [`Member::applied`] begins it.
///
/// It counts as a clone of its member. It delays no command, and keeps no entry in the log.
pub struct CommandStream<M: Machine> {
    member: Member<M>,
    /// The last command that the caller has got.
    position: Position,
    /// The commands after that one, up to `read_through`.
    buffered: VecDeque<EncodedCommand>,
    read_through: Position,
    /// The run whose history is known to have `read_through`.
    checked: Weak<Run<M>>,
    /// It outlasts a dropped call, so that an impatient caller makes progress too.
    reading: Option<Reading<M>>,
}

type Reading<M> = Pin<Box<dyn Future<Output = Result<Page<M>, Error>> + Send>>;

/// A command of a [`CommandStream`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedCommand<C> {
    /// Store it with the effects of the command, to continue from there.
    pub position: Position,
    /// The command, as the state machine has got it.
    pub command: C,
}

struct EncodedCommand {
    position: Position,
    bytes: Bytes,
}

/// The result of one read of the log.
struct Page<M: Machine> {
    commands: VecDeque<EncodedCommand>,
    end: Position,
    run: Weak<Run<M>>,
}

impl<M: Machine> Member<M> {
    /// Follows the commands that this member applies after a position. That is [`Position::START`], or comes
    /// from an earlier stream or [`read_with_position`](Self::read_with_position), on any member.
    ///
    /// The stream reads the log, which keeps at least the last
    /// [`snapshot_after_bytes`](crate::Config::snapshot_after_bytes) unless the member gets a peer's state.
    pub fn applied(&self, after: Position) -> CommandStream<M> {
        let (buffered, checked, reading) = Default::default();
        CommandStream {
            member: self.clone(),
            position: after,
            buffered,
            read_through: after,
            checked,
            reading,
        }
    }
}

impl<M: Machine> CommandStream<M> {
    /// Waits for the next command, without a time limit. Dropping the future loses no command.
    ///
    /// # Errors
    /// - [`Error::PositionLost`]: start again from [`read_with_position`](Member::read_with_position).
    /// - [`Error::Unavailable`] or [`Error::Overloaded`]: the member cannot read its log, or cannot catch
    ///   up with the position. Call again.
    /// - [`Error::Encoding`]: this program does not decode the next command, which it has not applied itself.
    /// - [`Error::Stopped`].
    pub async fn next(&mut self) -> Result<AppliedCommand<M::Command>, Error> {
        while self.buffered.is_empty() {
            self.fill().await?;
        }
        let EncodedCommand { position, bytes } = &self.buffered[0];
        let command = encoding::decode(bytes).map_err(|it| Error::Encoding(Cause::new(it)))?;
        self.position = *position;
        self.buffered.pop_front();
        Ok(AppliedCommand { position: self.position, command })
    }

    /// As [`next`](Self::next), but blocks the thread. Use `Duration::MAX` for no limit.
    ///
    /// # Errors
    /// As there, or [`Error::TimedOut`].
    pub fn wait(&mut self, timeout: Duration) -> Result<AppliedCommand<M::Command>, Error> {
        let timers = Arc::clone(&self.member.shared.timers);
        block_on(timers.timeout(timeout, self.next())).map_err(|_| Error::TimedOut)?
    }

    /// The position of the last command that the stream has returned, or else that of its start.
    pub fn position(&self) -> Position {
        self.position
    }

    async fn fill(&mut self) -> Result<(), Error> {
        let reading = self.reading.get_or_insert_with(|| {
            Box::pin(read_after(self.member.clone(), self.read_through, self.checked.clone()))
        });
        let page = reading.await;
        self.reading = None;
        let Page { commands, end, run } = page?;
        (self.buffered, self.read_through, self.checked) = (commands, end, run);
        Ok(())
    }
}

/// Waits for further entries, which may have no commands.
async fn read_after<M: Machine>(
    member: Member<M>,
    after: Position,
    checked: Weak<Run<M>>,
) -> Result<Page<M>, Error> {
    let (member, checked) = (&member, &checked);
    let run = member.await_run().await?;
    if checked.as_ptr() == Arc::as_ptr(&run) {
        let mut statuses = run.handle.status_changes();
        tokio::select! {
            _ = run.handle.stopped() => {
                return Ok(Page::empty(after, Weak::new()));
            }
            _ = statuses.wait_for(|it| readable_through(it) >= after.next_index()) => {}
        }
    }
    let attempt = |run: Arc<Run<M>>| async move {
        if checked.as_ptr() != Arc::as_ptr(&run) {
            // In an attempt of its own, so that a caller who rarely polls need not repeat it.
            return check(&run, after).await.map(|()| Page::empty(after, Arc::downgrade(&run)));
        }
        read_page(member, &run, after).await
    };
    member.retry(Repeat::Harmless, attempt).await
}

impl<M: Machine> std::fmt::Debug for CommandStream<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("CommandStream").field(&self.position).finish()
    }
}

const LOST: Failure = Failure::Final(Error::PositionLost);

fn readable_through(status: &Status) -> LogIndex {
    status.applied.min(status.durable)
}

/// Checks that the member has applied the entry of a position, and no other with its index.
async fn check<M: Machine>(run: &Run<M>, position: Position) -> Result<(), Failure> {
    let entry = position.entry();
    let look = async || {
        let agrees = move |node: &Node| {
            (node.applied_index() >= entry.index)
                .then(|| node.term_at(entry.index) == Some(entry.term))
        };
        run.handle.inspect(agrees).await.ok_or(Failure::Transient(Error::Unavailable))
    };
    let mut agrees = look().await?;
    if agrees.is_none() {
        // The position may come from a member that is ahead.
        run.handle.confirm_read().await?;
        agrees = look().await?;
    }
    if agrees == Some(true) { Ok(()) } else { Err(LOST) }
}

async fn read_page<M: Machine>(
    member: &Member<M>,
    run: &Arc<Run<M>>,
    after: Position,
) -> Result<Page<M>, Failure> {
    let (status, from, handle) = (run.handle.status(), after.next_index(), run.handle.clone());
    let mut page = Page::empty(after, Arc::downgrade(run));
    if status.compacted.index >= from {
        return Err(LOST);
    }
    if readable_through(&status) < from {
        return Ok(page);
    }
    let read = move || handle.read_log(from, readable_through(&status), READ_BYTES_MAX);
    // If the entries were removed meanwhile, the next attempt finds that in the status.
    let Some(Ok(entries)) = member.shared.timers.read(read).await else {
        return Err(Failure::Transient(Error::Unavailable));
    };
    // A copy, because the apply thread must not wait for this one.
    let skips = run.signals.skips.borrow().clone();
    entries.into_iter().try_for_each(|entry| page.add(entry, &skips))?;
    Ok(page)
}

impl<M: Machine> Page<M> {
    fn empty(end: Position, run: Weak<Run<M>>) -> Self {
        Self { commands: VecDeque::new(), end, run }
    }

    fn add(&mut self, entry: quorate_raft::Entry, skips: &Skips) -> Result<(), Failure> {
        let after = std::mem::replace(&mut self.end, Position::end_of(entry.id));
        let Payload::Command { data, .. } = entry.payload else { return Ok(()) };
        let data = Bytes::from_owner(data);
        // The member has not applied an entry of an unknown kind, but got its effect with a peer's state.
        let Some(mut commands) = Entry::decode(&data).ok_or(LOST)?.commands(entry.id) else {
            return Ok(());
        };
        while let Some(taken) = commands.take() {
            let (position, command) = taken.map_err(|_| LOST)?;
            if position > after
                && (command.guard.is_none() || !skips.contains(position).ok_or(LOST)?)
            {
                let bytes = data.slice_ref(command.bytes);
                self.commands.push_back(EncodedCommand { position, bytes });
            }
        }
        Ok(())
    }
}

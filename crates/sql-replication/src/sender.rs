//! One stream: its messages, its keepalives, and what the consumer has confirmed.

use bytes::{BufMut as _, BytesMut};
use quorate_range_placement::Timestamp;
use quorate_sql_feed::Event;
use quorate_sql_resources::Share;
use quorate_sql_store::{Lsn, SlotProgress, StreamReport};
use quorate_sql_types::{self as types, FormatSettings, Result, SqlError, SqlState};

use crate::feedback::next_status;
use crate::pgoutput::{self, Encoder};
use crate::spool::{Part, Spool};
use crate::{Selection, position};

/// How a stream begins.
pub struct SenderSettings {
    /// Its publications.
    pub selection: Selection,
    /// Whether values have their binary form.
    pub is_binary: bool,
    /// Their text form.
    pub format: FormatSettings,
    /// The slot's positions.
    pub slot: SlotProgress,
    /// The position that the consumer has asked for.
    pub requested: Lsn,
    /// The cluster's position.
    pub current: Lsn,
    /// The milliseconds for which the consumer may be silent.
    pub timeout_ms: Option<u64>,
    /// Holds the messages of a transaction, in memory or in a file.
    pub share: Share,
}

/// Turns the events of a feed into the contents of `CopyData` messages. After an error, drop it.
pub struct Sender {
    encoder: Encoder,
    /// That of the commit in the encoder.
    framing: Framing,
    sending: Option<Transaction>,
    report: StreamReport,
    /// The cluster's position at the start.
    backlog_end: Lsn,
    slot: SlotProgress,
    /// The end of the last transaction that the consumer may have received.
    last_end: Lsn,
    owes_keepalive: bool,
    silent_ms: u64,
    timeout_ms: u64,
    input: BytesMut,
    output: Vec<u8>,
    /// The bytes of a long message that are still in the spool.
    owed_bytes: usize,
}

/// The content of a `CopyData` message, or a part of it.
#[derive(Clone, Copy)]
pub enum Output<'a> {
    /// Its beginning, and the number of bytes that must follow.
    Start(&'a [u8], usize),
    /// The next of those bytes.
    More(&'a [u8]),
}

/// The transaction in the spool.
struct Transaction {
    at: Timestamp,
    has_begun: bool,
    remaining_changes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    BeginAndCommit,
    /// The commit is one message that belongs to no transaction.
    Bare,
}

impl Sender {
    /// Its feed must begin at the position [`StreamReport::sent`].
    pub fn new(settings: SenderSettings) -> Self {
        let SenderSettings { selection, is_binary, format, slot, requested, share, .. } = settings;
        Self {
            encoder: Encoder::new(selection, is_binary, format, Spool::new(share)),
            framing: Framing::BeginAndCommit,
            sending: None,
            report: StreamReport { sent: slot.needed.max(requested), ..StreamReport::default() },
            backlog_end: settings.current,
            slot,
            last_end: requested,
            owes_keepalive: true,
            silent_ms: 0,
            timeout_ms: settings.timeout_ms.unwrap_or(u64::MAX),
            input: BytesMut::new(),
            output: Vec::new(),
            owed_bytes: 0,
        }
    }

    /// Whether [`next_message`](Self::next_message) has none, so that it can take an event.
    pub fn is_drained(&self) -> bool {
        self.sending.is_none() && !self.owes_keepalive && !self.is_within_message()
    }

    /// Whether it has sent only a part of a message.
    pub fn is_within_message(&self) -> bool {
        self.owed_bytes > 0
    }

    /// Takes the next event, while it is drained.
    ///
    /// # Errors
    /// Those of row filters and of files, and 0A000 for publications with different column lists.
    pub fn accept(&mut self, event: Event) -> Result<()> {
        let is_idle = self.sending.is_none() && !self.is_within_message();
        assert!(is_idle, "the last transaction goes first");
        match event {
            Event::Begin { catalog, .. } | Event::UseCatalog(catalog) => {
                self.encoder.use_catalog(catalog);
            }
            Event::Truncate(table) => self.encoder.truncate(&table)?,
            Event::EndOfTruncation(identities) => self.encoder.push_truncation(identities)?,
            Event::Row { table, old, new, spilled } => {
                self.encoder.change(&table, old.as_deref(), new.as_deref(), spilled.as_deref())?;
            }
            Event::Message(message) => {
                if self.encoder.logical_message(&message)? && !message.is_transactional {
                    self.framing = Framing::Bare;
                }
            }
            Event::Drop(_) | Event::Alter { .. } | Event::Redefinition { .. } => {}
            Event::Commit(at) => match self.encoder.end()? {
                0 => self.report.sent = Lsn::after(at),
                remaining_changes => {
                    self.sending = Some(Transaction { at, has_begun: false, remaining_changes });
                }
            },
            Event::Progress(at) => {
                self.report.sent = self.report.sent.max(Lsn::after(at));
                self.owes_keepalive = true;
            }
        }
        Ok(())
    }

    /// The next message for the consumer.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn next_message(&mut self, now: types::Timestamp) -> Result<Option<Output<'_>>> {
        let out = &mut self.output;
        out.clear();
        if self.owed_bytes > 0 {
            let part = self.encoder.spool.pop()?.expect("the spool has the whole message");
            self.owed_bytes -= part.content.len();
            out.put_slice(&part.content);
            return Ok(Some(Output::More(out)));
        }
        // Consumers confirm a keepalive's position, so it never covers an unfinished transaction.
        if std::mem::take(&mut self.owes_keepalive) {
            out.put_u8(b'k');
            out.put_u64(self.report.sent.0);
            out.put_i64(now.0);
            out.put_u8((self.silent_ms >= self.timeout_ms / 2).into());
            return Ok(Some(Output::Start(out, 0)));
        }
        let Some(transaction) = &mut self.sending else { return Ok(None) };
        let at = transaction.at;
        let next_change = position::of_change(at, transaction.remaining_changes);
        if std::mem::replace(&mut self.framing, Framing::BeginAndCommit) == Framing::Bare {
            let Part { content: mut message, bytes_after } =
                self.encoder.spool.pop()?.expect("the commit has a message");
            self.owed_bytes = bytes_after;
            (self.sending, self.report.sent, self.last_end) =
                (None, Lsn::after(at), Lsn::after(at));
            pgoutput::set_position(&mut message, self.last_end);
            put_header(self.last_end, now, out);
            out.put_slice(&message);
        } else if !std::mem::replace(&mut transaction.has_begun, true) {
            put_header(next_change, now, out);
            pgoutput::put_begin(at, out);
        } else if let Some(Part { content: mut message, bytes_after }) = self.encoder.spool.pop()? {
            self.owed_bytes = bytes_after;
            pgoutput::set_position(&mut message, next_change);
            let is_change = !pgoutput::is_description(&message);
            transaction.remaining_changes -= u64::from(is_change);
            put_header(if is_change { next_change } else { Lsn(0) }, now, out);
            out.put_slice(&message);
        } else {
            (self.sending, self.report.sent, self.last_end) =
                (None, Lsn::after(at), Lsn::after(at));
            put_header(self.last_end, now, out);
            pgoutput::put_commit(at, out);
        }
        Ok(Some(Output::Start(out, self.owed_bytes)))
    }

    /// Takes the next bytes of the consumer's messages.
    ///
    /// # Errors
    /// 08P01.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<()> {
        self.input.extend_from_slice(bytes);
        while let Some(status) = next_status(&mut self.input)? {
            // Some consumers add a message's length to its position. That must skip nothing unsent.
            self.slot.confirmed =
                self.slot.confirmed.max(status.reply.flushed.min(self.report.sent));
            self.owes_keepalive |= status.wants_keepalive;
            (self.report.reply, self.silent_ms) = (Some(status.reply), 0);
        }
        Ok(())
    }

    /// Counts milliseconds in which the caller has listened, and schedules a keepalive.
    ///
    /// # Errors
    /// 08006 if the consumer has been silent for too long.
    pub fn tick(&mut self, elapsed_ms: u64) -> Result<()> {
        if self.silent_ms >= self.timeout_ms {
            let message =
                "closing the replication connection, because the consumer has not answered in time";
            return Err(SqlError::new(SqlState::CONNECTION_FAILURE, message));
        }
        self.silent_ms += elapsed_ms;
        self.owes_keepalive = true;
        Ok(())
    }

    /// What the slot may store. A consumer that has confirmed all its transactions needs no history,
    /// even if it ignores keepalives. Otherwise quiet tables would make its slot invalid.
    pub fn progress(&self) -> SlotProgress {
        let SlotProgress { confirmed, needed } = self.slot;
        let needed =
            if confirmed >= self.last_end { self.report.sent } else { needed.max(confirmed) };
        SlotProgress { confirmed, needed }
    }

    /// For `pg_stat_replication`.
    pub fn report(&self) -> StreamReport {
        StreamReport { is_catching_up: self.report.sent < self.backlog_end, ..self.report }
    }
}

fn put_header(position: Lsn, now: types::Timestamp, out: &mut Vec<u8>) {
    out.put_u8(b'w');
    // The start of the data, and the end of the log. PostgreSQL also makes them equal.
    out.put_u64(position.0);
    out.put_u64(position.0);
    out.put_i64(now.0);
}

#[cfg(test)]
mod tests;

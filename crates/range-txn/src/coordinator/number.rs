//! Gives a transaction a number for its values, usually without a round trip.
//!
//! A number comes with a timestamp, but most writers get their only timestamp in the commit, after they
//! have built their values. So the client writes a *placeholder*, which the node's extension replaces:
//!
//! - In a commit of one round, and in a lone change, the leader requests a numbered timestamp, and fills
//!   in the number just before it proposes the entry. The coordinator never learns that number.
//! - Intents precede the commit's timestamp. Before the first intent, the coordinator draws the number
//!   itself, and fills it into the buffer. So does a client that needs the number earlier.
//!
//! Invariants:
//!
//! - No entry has a placeholder, so the log and the stored versions know nothing of them.
//! - Once the number is drawn, the buffer has no placeholder.
//! - The number is drawn after the client's request for it. So it is above the numbers of all
//!   transactions that had committed by then.

use quorate_range_placement::WriterNumber;

use super::Transaction;
use crate::Error;
use crate::extension::Numberer;

#[derive(Clone, Default)]
pub(super) enum Numbering {
    #[default]
    Unwanted,
    /// The buffer may have placeholders.
    Pending,
    Drawn(Numberer),
}

impl Transaction {
    /// Comes before a write or a lone change whose value has the transaction's number. If this returns
    /// `None`, the value has a placeholder instead, and own reads return that until the number is
    /// [drawn](Self::draw_number). Rows for [`load`](Self::load) must have none. Needs format level 4.
    ///
    /// The writes after a rollback to a savepoint get another number, if the first was drawn already.
    pub fn request_number(&mut self) -> Option<WriterNumber> {
        if let Numbering::Drawn(numberer) = &self.numbering {
            return Some(numberer.number);
        }
        self.numbering = Numbering::Pending;
        None
    }

    /// Whether it has requested or drawn a number.
    pub fn wants_number(&self) -> bool {
        !matches!(self.numbering, Numbering::Unwanted)
    }

    /// Whether its own writes may have placeholders.
    pub fn awaits_number(&self) -> bool {
        matches!(self.numbering, Numbering::Pending)
    }

    /// Replaces all placeholders, also in later writes. The first call takes a round trip.
    pub async fn draw_number(&mut self) -> Result<WriterNumber, Error> {
        if let Numbering::Drawn(numberer) = &self.numbering {
            return Ok(numberer.number);
        }
        let extension = self.node.extension().ok_or(Error::Protocol)?;
        self.round_trips += 1;
        let number = self.node.environment.numbered_timestamp().await?.number;
        let numberer = Numberer { extension, number };
        self.buffer.fill_in(&numberer);
        self.numbering = Numbering::Drawn(numberer);
        Ok(number)
    }

    /// The client may have kept the number of an undone write, so that must not return.
    pub(super) fn retire_number(&mut self) {
        if matches!(self.numbering, Numbering::Drawn(_)) {
            self.numbering = Numbering::Unwanted;
        }
    }
}

//! Asks a counter's last known owner while the read of the counter's row is under way.
//!
//! The values count only if the row then shows that no other node, and no `setval`, has ended the owner's
//! *streak*: the blocks that it has reserved one after the other. Otherwise they are part of the gap that
//! the end of a streak leaves anyway.
//!
//! They count if the row is not newer than the owner's block: no other node can then have returned a
//! later value before the call began. They also count if the owner confirms that it has only extended
//! its streak since. For example, the owner answers from a block of version 10, and the read finds
//! version 12. The caller asks again, and keeps the values only if the same streak has reached version
//! 12.

use quorate_range_cluster::Node;
use quorate_range_placement::{NodeNumber, Timestamp};
use serde::{Deserialize, Serialize};

use super::counter::{Counter, Takeover};
use super::{Counters, Draw, Position};
use crate::errors::Attempt;
use crate::message;
use crate::message::{Answer, Question};

/// Values that an owner has taken from its streak, which may have ended.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// The position before them.
    pub(super) position: Position,
    /// The commit that has reserved the streak's first block.
    pub(super) first: Timestamp,
    /// The same for its latest block.
    pub(super) last: Timestamp,
}

impl Counters {
    /// `None` unless another node has answered the last draw, and still has a streak.
    pub(super) async fn ask_last_owner(&self, node: &Node, draw: Draw) -> Option<Offer> {
        let owner = *self.memory().owners.get(&draw.storage)?;
        self.ask_for_offer(node, owner, draw).await
    }

    /// Whether the offer's streak has reached the version of the row that the caller has read.
    pub(super) async fn is_current(
        &self,
        node: &Node,
        offer: Offer,
        counter: &Counter,
        draw: Draw,
    ) -> bool {
        if offer.last >= draw.seen {
            return true;
        }
        let Some(owner) = counter.owner else { return false };
        // The owner may have reserved its next block between its answer and the read. That must leave no gap.
        let present = self.ask_for_offer(node, owner.node, Draw { count: 0, ..draw }).await;
        present.is_some_and(|present| present.first == offer.first && present.last >= draw.seen)
    }

    async fn ask_for_offer(&self, node: &Node, owner: NodeNumber, draw: Draw) -> Option<Offer> {
        match message::ask(node, owner, &Question::Offer(draw)).await? {
            Answer::Offer(offer) => offer,
            _ => None,
        }
    }

    /// Begins no streak, since the caller has no reason yet to take the counter from another node.
    pub(crate) async fn serve_offer(&self, node: &Node, draw: &Draw) -> Attempt<Option<Offer>> {
        let slot = self.memory().blocks.get(&draw.storage).cloned();
        let Some(slot) = slot else { return Ok(None) };
        let mut slot = slot.lock().await;
        if slot.is_some_and(|block| block.left < usize::from(draw.count)) {
            *slot = Box::pin(self.reserve(node, draw, *slot, Takeover::Never)).await?;
        }
        Ok(slot.as_mut().map(|block| block.take(draw)))
    }
}

//! Finds the writes in intact ranges that a recovery can cost.
//!
//! An intent takes its outcome from its transaction's record. If the range with that record is turned back,
//! the intent counts as aborted, although the client may have seen the commit.

use std::collections::BTreeMap;

use quorate_range_host::States;
use quorate_range_mvcc::{Direction, KeyList, StorageError, Store};
use quorate_range_placement::recovery::Loss;
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, Span};
use serde::{Deserialize, Serialize};

use crate::config::Runtime;
use crate::node::AdminError;
use crate::questions::{AskNode, Question, Reply};

/// Milliseconds after which a node searches no further replica for one question.
const SEARCH_MS: u64 = 200;
/// Milliseconds that it has for the answer.
const PAGE_MS_MAX: u64 = 30_000;

/// The write intents in some replicas of a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct UnresolvedPage {
    /// By the place, in the question, of the span that has their records.
    keys: BTreeMap<usize, Vec<Span>>,
    next: Option<RangeId>,
}

/// Fills in [`Loss::unresolved`]. Call it before the ranges serve again, and resolve those intents.
pub(crate) async fn add_unresolved_keys(
    client: &impl AskNode,
    losses: &mut [Loss],
    survivors: impl Iterator<Item = NodeNumber>,
) -> Result<(), AdminError> {
    let homes = Vec::from_iter(losses.iter().map(|loss| loss.span.clone()));
    if homes.iter().all(Span::is_empty) {
        return Ok(());
    }
    for node in survivors {
        let mut next = Some(RangeId::FIRST);
        while let Some(from) = next {
            let question = Question::Unresolved { from, homes: homes.clone() };
            let Some(Reply::Unresolved(page)) = client.ask(node, question, PAGE_MS_MAX).await
            else {
                return Err(AdminError::Silent(node));
            };
            for (place, keys) in page.keys {
                if let Some(loss) = losses.get_mut(place) {
                    keys.into_iter().for_each(|span| span.add_to(&mut loss.unresolved));
                }
            }
            next = page.next;
        }
    }
    Ok(())
}

pub(crate) async fn unresolved_page(
    states: &States,
    runtime: &dyn Runtime,
    from: RangeId,
    homes: &[Span],
) -> UnresolvedPage {
    let (mut page, mut lists) = (UnresolvedPage::default(), BTreeMap::new());
    // The first page has one replica, so that small clusters take the same path as large ones.
    let search_ms = if from == RangeId::FIRST { 0 } else { SEARCH_MS };
    let deadline_ms = runtime.now_ms() + search_ms;
    for replica in states.all().iter().filter(|replica| replica.descriptor.id >= from) {
        let Descriptor { id, span, .. } = &*replica.descriptor;
        if runtime.now_ms() >= deadline_ms && *id > from {
            page.next = Some(*id);
            break;
        }
        // Damage must not stop the recovery, but then any key can have such an intent.
        if search_replica(states, *id, homes, &mut lists).is_err() {
            page.keys.entry(0).or_default().push(span.clone());
        }
        runtime.sleep(1).await;
    }
    for (place, list) in lists {
        page.keys.entry(place).or_default().extend(list.spans());
    }
    page
}

fn search_replica(
    states: &States,
    range: RangeId,
    homes: &[Span],
    lists: &mut BTreeMap<usize, KeyList>,
) -> Result<(), StorageError> {
    let Some((replica, rows)) = states.view(range) else { return Ok(()) };
    let span = &replica.descriptor.span;
    for entry in Store::new(&rows, span, &replica.state).scan_intents(span, Direction::Forward)? {
        let (key, intents) = entry?;
        if let Some(write) = intents.iter().find(|intent| intent.is_write())
            && let Some(place) = homes.iter().position(|home| home.contains(&write.owner.home))
        {
            lists.entry(place).or_default().add(&key);
        }
    }
    Ok(())
}

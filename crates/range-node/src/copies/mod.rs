//! Protects a cluster from copied and rolled-back directories. `crates/range-host/design/copies.md` has
//! the rules. This file keeps the node's mark (`quorate_net::mark`).

pub(crate) mod admission;
pub(crate) mod advice;
pub(crate) mod claims;
pub(crate) mod separation;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::mark::{FoundMark, MarkError, Opening, OwnMark};
use quorate_raft::{EntryId, Term};
use quorate_raft_founding::elections::{Elections, Position};
use quorate_raft_founding::mark::{Doubting, Epoch};
use quorate_range_cluster::{CopiedWhile, Node, SystemNews};
use quorate_range_placement::NodeNumber;
use tokio::time::timeout;

use crate::error::NodeError;
use crate::flags::StartFlags;
use crate::node_file::{NodeFile, Stage};
use crate::shared::Shared;
use crate::tasks::in_pool;

/// How long a hung disk may delay the exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// No election is compared with this term, and none is forgotten for it.
const UNKNOWN_TERM: Term = Term(u64::MAX);

/// What a process knows about the copies of its own directory, and of its peers'.
#[derive(Clone)]
pub(crate) struct Copies {
    pub(crate) mark: Arc<OwnMark>,
    /// The incarnation to which the mark belongs.
    owner: u64,
    /// A peer has admitted a later copy of the directory. The mark has the epoch of the next start.
    pub(crate) is_outdated: bool,
    /// The elections in the mark of a doubtful node, until it knows its term. A restore can combine
    /// disks from different moments, so no log may have reached the later ones.
    withheld: Elections,
    /// The nodes whose latest answers showed another history.
    forks: BTreeSet<NodeNumber>,
    /// The process behind each link that has carried frames lately.
    pub(crate) live_runs: Vec<(NodeNumber, u64)>,
    /// Counts only while the mark is doubtful.
    origin: Origin,
}

/// Where a doubtful directory comes from.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Copy(CopiedWhile),
    /// Its mark no longer shows that all nodes are copies.
    Separation,
}

impl Copies {
    /// Records a start. Blocks.
    pub(crate) fn open(flags: &StartFlags, file: &NodeFile) -> Result<Self, MarkError> {
        // A node that still waits for its cluster may correct its address.
        let has_served = matches!(file.stage, Stage::Serving(_));
        let address = if has_served { flags.advertised().to_string() } else { String::new() };
        let origin = match FoundMark::read(&flags.data_dir)?.map(|found| found.mark) {
            Some(found)
                if found.is_doubtful
                    && found.epoch == Epoch::default()
                    && separation::exists_in(&flags.data_dir) =>
            {
                Origin::Separation
            }
            Some(found) if !found.is_running && !found.is_doubtful => {
                Origin::Copy(CopiedWhile::Stopped)
            }
            _ => Origin::Copy(CopiedWhile::Running),
        };
        let mark = OwnMark::open(Opening {
            directory: &flags.data_dir,
            owner: file.incarnation,
            address: &address,
            doubting: match has_served && flags.doubt_every_start {
                true => Doubting::Always,
                false => Doubting::OnEvidence,
            },
            term: if has_served { UNKNOWN_TERM } else { Term(0) },
        })?;
        if has_served {
            set_position(&mark, None);
        }
        // The join to the catalog must first record a rollback.
        mark.defer_confirmation(mark.read(|mark| mark.is_doubtful));
        let (is_outdated, forks, live_runs) = Default::default();
        let withheld = mark.edit(|mark| match mark.is_doubtful {
            true => mem::take(&mut mark.elections),
            false => Elections::default(),
        });
        Ok(Self { mark, owner: file.incarnation, is_outdated, withheld, forks, live_runs, origin })
    }

    /// `None` once the doubt has ended.
    pub(crate) fn origin(&self) -> Option<Origin> {
        self.mark.read(|mark| mark.is_doubtful).then_some(self.origin)
    }

    /// Takes the position of the system range's replica, if any. Call it before the first frame.
    pub(crate) fn data_opened(&mut self, position: Option<Position>) {
        let mut elections = mem::take(&mut self.withheld);
        let Some(position) = position else { return };
        self.mark.set_position(position);
        elections.forget_after(position.term);
        self.mark.edit(|mark| {
            elections.iter().for_each(|(term, election)| mark.elections.insert(term, election));
        });
    }

    /// The members that have another history, in the system range or in any other.
    pub(crate) fn forks(&self, node: &Node) -> Vec<NodeNumber> {
        let roster = node.roster();
        let refused = self.forks.iter().copied().filter(|&other| node.peer(other).is_none());
        let all = BTreeSet::from_iter(refused.chain(node.forks().into_values().flatten()));
        all.into_iter().filter(|&other| !roster.excludes(other)).collect()
    }
}

/// A node without an open replica of the system range can lose none of its entries. But unlike a
/// newcomer, it knows whether its cluster is confirmed.
fn set_position(mark: &OwnMark, position: Option<Position>) {
    let unknown = Position { term: UNKNOWN_TERM, committed: EntryId::new(0, 1) };
    mark.set_position(position.unwrap_or(unknown));
}

/// Call it before the frames of the same step are queued.
pub(crate) fn follow_system(mark: &OwnMark, news: SystemNews) {
    set_position(mark, news.position);
    if let Some((term, base)) = news.won {
        mark.elected(term, base);
    }
}

/// Starts anew as a doubtful node if another copy has run, and gives a successor its own mark. The
/// data must be closed.
pub(crate) async fn renew(shared: &Arc<Shared>) -> Result<(), NodeError> {
    let Copies { mark, owner, is_outdated, .. } = shared.state().copies.clone();
    let (file, flags) = (shared.state().file.clone(), Arc::clone(&shared.flags));
    if !is_outdated && owner == file.incarnation {
        return Ok(());
    }
    let renewed = in_pool(move || {
        if is_outdated {
            tracing::warn!(
                "another copy of this data directory has run: asking all peers what it did"
            );
            mark.store().map_err(|error| NodeError::in_directory(&flags.data_dir, error))?;
        }
        Ok::<_, NodeError>(mark.replace(|| Copies::open(&flags, &file))?)
    })
    .await?;
    shared.state().copies = renewed;
    Ok(())
}

/// Stores the mark, follows the operator's decisions, and logs what needs one. Never returns.
pub(crate) async fn maintain(shared: Arc<Shared>, node: Node) {
    tokio::join!(shared.mark().maintain(|| node.vouch()), advice::keep_logging(&shared));
}

/// Lets the next start take another address without doubt. The driver must be dropped, which stops
/// the core. Lanes may still write, but no peer learns of that.
pub(crate) async fn record_stop(shared: &Shared) {
    let mark = shared.mark();
    mark.edit(|mark| mark.is_running = false);
    let _ = timeout(STOP_TIMEOUT, in_pool(move || mark.store())).await;
}

/// Keeps a copy that has met its original from starting again.
pub(crate) async fn record_failure(shared: &Shared, error: NodeError) -> NodeError {
    if matches!(error, NodeError::Copy(_)) {
        let mark = shared.mark();
        mark.note_duplicate();
        let _ = timeout(STOP_TIMEOUT, in_pool(move || mark.store())).await;
    }
    error
}

//! Tells the operator what a member's repair finds and does: in the log, the metrics and the console.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use quorate_node::description::Description;
use quorate_node::metrics::RuntimeMetrics;
use quorate_node::runtime::{RepairNews, Repairs};
use quorate_raft::{Configuration, NodeId};
use quorate_replica::repair::Report;
use quorate_wal::WalError;

use super::console::DamageHistory;
use super::opening::{Opened, describe};
use crate::config::ServerConfig;

/// Reports the start and the end of repairs.
#[derive(Clone)]
pub(super) struct RepairLog {
    pub(super) metrics: RuntimeMetrics,
    pub(super) damage: DamageHistory,
}

/// The reporter of one start of a member.
struct Reporter {
    names: BTreeMap<NodeId, String>,
    log: RepairLog,
    /// Whether the log's loss at the start was more than an interrupted write.
    was_log_damaged: bool,
}

/// Reports what the start has found, and returns the settings of the member's repair.
pub(super) fn begin(
    config: &ServerConfig,
    opened: &mut Opened,
    members: &Configuration,
    news: &RepairLog,
) -> Repairs {
    let log = &opened.data.log;
    log.repairs().iter().for_each(|copy| tracing::warn!("{copy}"));
    news.metrics.repairs.inc_by(u64::from(!log.repairs().is_empty()));
    if let Some(damage) = &opened.replayed_after {
        news.found(&damage.to_string());
        news.repaired("its log has every entry, and replaces the store");
    }
    opened.log_damage.iter().for_each(|damage| news.found(damage));
    let last = opened.data.recovered.last_id();
    if opened.remains.as_ref().is_some_and(|remains| remains.owed > last) {
        tracing::warn!(
            %last,
            "the log has lost entries at its end, by a power failure or by damage; this member votes \
             as if it had them, and asks its peers for copies"
        );
    }
    let name = |(&id, member)| {
        let published = opened.machine.member(id).map(|attributes| attributes.name.clone());
        (id, published.unwrap_or_else(|| Description::of(member).name))
    };
    let names = members.members.iter().map(name).collect();
    let was_log_damaged = opened.log_damage.is_some();
    let reporter = Reporter { names, log: news.clone(), was_log_damaged };
    let mut repairs = Repairs::new(log.reader());
    (repairs.remains, repairs.mends_entries) = (opened.remains.take(), config.auto_repair);
    repairs.tell = Box::new(move |news| reporter.tell(&news));
    repairs
}

impl RepairLog {
    /// Reports damage that a repair will mend.
    pub(super) fn found(&self, damage: &str) {
        tracing::warn!(damage, "the data of this member is damaged; repairing it");
        self.damage.note(damage);
    }

    /// Reports the end of a repair.
    pub(super) fn repaired(&self, how: &str) {
        self.metrics.repairs.inc();
        tracing::warn!(how, "repaired the data of this member; its disk may be failing");
    }
}

impl Reporter {
    fn tell(&self, news: &RepairNews<'_>) {
        match news {
            RepairNews::Found(damage) => self.log.found(&text_of(*damage)),
            RepairNews::Dropped { kept, owed, remains } => tracing::warn!(
                after = %kept,
                through = %owed,
                remains = %remains.display(),
                "dropped entries of which no member has an intact copy. After a power failure, they \
                 were never acknowledged; after damage to the disk, they may have been"
            ),
            RepairNews::Report(report) => self.report(report),
            _ => {}
        }
    }

    fn report(&self, report: &Report) {
        let repaired = |how: &str| self.log.repaired(how);
        match report {
            Report::LogRestored if self.was_log_damaged => repaired("its log needs no more copies"),
            Report::LogRestored => tracing::info!("the log needs no more copies"),
            Report::EntryMended(entry) => {
                repaired(&format!("a peer's copy replaces entry {entry}"));
            }
            Report::EntriesCovered(index) => {
                repaired(&format!(
                    "its store has the entries up to {index}, so its log drops them"
                ));
            }
            Report::StateMended => repaired("its store is intact again"),
            Report::WaitsFor { index, members } => tracing::error!(
                entry = index.0,
                members = self.list(members),
                "this member may have acknowledged an entry that no running member has; start these \
                 members, and keep all data directories as they are"
            ),
            Report::CommittedEntryLost(index) => tracing::error!(
                entry = index.0,
                "no member has an intact copy of this committed entry, so the cluster cannot \
                 continue; keep all data directories, and restore a backup or run quorate recover"
            ),
            Report::StateWaits => tracing::error!(
                "no running peer has sent the damaged records, so reads of them fail; start the \
                 members that are down, and keep all data directories as they are. If all run, \
                 see docs/operating/repair.md"
            ),
            _ => {}
        }
    }

    fn list(&self, members: &BTreeSet<NodeId>) -> String {
        let show = |id: &NodeId| match self.names.get(id).filter(|name| !name.is_empty()) {
            Some(name) => format!("{name} ({:x})", id.0),
            None => format!("{:x}", id.0),
        };
        members.iter().map(show).collect::<Vec<_>>().join(", ")
    }
}

fn text_of(damage: &(dyn Error + 'static)) -> String {
    damage.downcast_ref::<WalError>().map_or_else(|| damage.to_string(), describe)
}

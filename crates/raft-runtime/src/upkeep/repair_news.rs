//! Reports what a member's repair finds and does: in the log, in the metrics, and to its host.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use quorate_raft::repair::Remains;
use quorate_raft::{EntryId, NodeId};
use quorate_replica::repair::Report;
use quorate_wal::{Wal, WalError};

use super::opening::{Findings, describe};
use super::wording::Wording;
use crate::metrics::RuntimeMetrics;
use crate::repairer::{LogFiles, Repairs};

/// Reports the start and the end of repairs.
#[derive(Clone)]
pub struct RepairLog {
    /// They count the repairs.
    pub metrics: RuntimeMetrics,
    pub wording: &'static Wording,
    /// Receives the description of each damage. It must not wait.
    pub on_damage: Arc<dyn Fn(&str) + Send + Sync>,
}

/// The reporter of one start of a member.
pub(crate) struct Reporter {
    names: BTreeMap<NodeId, String>,
    log: RepairLog,
    /// Whether the log's loss at the start was more than an interrupted write.
    was_log_damaged: bool,
}

impl RepairLog {
    /// Reports what the start has found, and returns the settings of the member's repair. `last` is
    /// the last entry of the log. Messages use these `names` for members.
    pub(super) fn begin(
        &self,
        log: &Wal,
        last: EntryId,
        Findings { remains, log_damage, replayed_after }: Findings,
        names: BTreeMap<NodeId, String>,
    ) -> Repairs {
        log.repairs().iter().for_each(|copy| tracing::warn!("{copy}"));
        self.metrics.repairs.inc_by(u64::from(!log.repairs().is_empty()));
        if let Some(damage) = &replayed_after {
            self.found(damage);
            self.repaired(&format!(
                "its log has every entry, and replaces the {}",
                self.wording.state
            ));
        }
        log_damage.iter().for_each(|damage| self.found(damage));
        if remains.as_ref().is_some_and(|remains| remains.owed > last) {
            tracing::warn!(
                %last,
                "the log has lost entries at its end, by a power failure or by damage; this member \
                 votes as if it had them, and asks its peers for copies"
            );
        }
        let mut repairs = self.repairs(LogFiles::Own(log.reader()), remains);
        (repairs.reporter.names, repairs.reporter.was_log_damaged) = (names, log_damage.is_some());
        repairs
    }

    pub(crate) fn repairs(&self, log: LogFiles, remains: Option<Remains>) -> Repairs {
        let reporter =
            Reporter { names: BTreeMap::new(), log: self.clone(), was_log_damaged: false };
        Repairs { log, remains, mark: None, mends_entries: true, reporter }
    }

    /// Reports damage that a repair will mend.
    pub fn found(&self, damage: &str) {
        tracing::warn!(damage, "the data of this member is damaged; repairing it");
        (self.on_damage)(damage);
    }

    /// Reports the end of a repair.
    pub fn repaired(&self, how: &str) {
        self.metrics.repairs.inc();
        tracing::warn!(how, "repaired the data of this member; its disk may be failing");
    }
}

impl Reporter {
    /// Log or state are damaged.
    pub(crate) fn found(&self, damage: &(dyn Error + 'static)) {
        let in_log = damage.downcast_ref::<WalError>();
        self.log.found(&in_log.map_or_else(|| damage.to_string(), describe));
    }

    /// The directory may be a copy, and these members have not answered for a while.
    pub(crate) fn doubtful(&self, unheard: &BTreeSet<NodeId>, directory: &Path) {
        tracing::error!(
            members = self.list(unheard),
            "this data directory may be an outdated copy, so this member serves only after these \
             members have answered: start them. To continue without them, at the risk of losing \
             writes that only they have, {} {}",
            self.log.wording.vouch,
            directory.display()
        );
    }

    pub(crate) fn report(&self, report: &Report) {
        let Wording { state, after_lost_entry, state_waits, .. } = self.log.wording;
        let repaired = |how: &str| self.log.repaired(how);
        match report {
            Report::LogRestored if self.was_log_damaged => repaired("its log needs no more copies"),
            Report::LogRestored => tracing::info!("the log needs no more copies"),
            Report::EntryMended(entry) => {
                repaired(&format!("a peer's copy replaces entry {entry}"));
            }
            Report::EntriesCovered(index) => {
                repaired(&format!(
                    "its {state} has the entries up to {index}, so its log drops them"
                ));
            }
            Report::StateMended => repaired(&format!("its {state} is intact again")),
            Report::WaitsFor { index, members } => tracing::error!(
                entry = index.0,
                members = self.list(members),
                "this member may have acknowledged an entry that no running member has; start these \
                 members, and keep all data directories as they are"
            ),
            Report::CommittedEntryLost(index) => tracing::error!(
                entry = index.0,
                "no member has an intact copy of this committed entry, so the cluster cannot \
                 continue; keep all data directories, and {after_lost_entry}"
            ),
            Report::Trusted => {
                tracing::info!("this data directory is no longer doubtful");
            }
            Report::StateWaits => tracing::error!("{state_waits}"),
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

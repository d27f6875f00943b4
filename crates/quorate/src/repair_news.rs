//! Logs what a member's repair finds and does.

use std::error::Error;

use quorate_replica::repair::Report;
use quorate_runtime::{RepairNews, RuntimeMetrics};

pub(crate) fn found(damage: &dyn Error) {
    tracing::warn!(%damage, "the data of this member is damaged; repairing it");
}

pub(crate) fn teller(metrics: RuntimeMetrics) -> Box<dyn Fn(RepairNews<'_>) + Send + Sync> {
    Box::new(move |news| match news {
        RepairNews::Found(damage) => found(damage),
        RepairNews::Dropped { kept, owed, remains } => tracing::warn!(
            after = %kept,
            through = %owed,
            remains = %remains.display(),
            "dropped entries of which no member has an intact copy. After a power failure, they were \
             never acknowledged; after damage to the disk, they may have been"
        ),
        RepairNews::Report(report) => tell(report, &metrics),
        _ => {}
    })
}

fn tell(report: &Report, metrics: &RuntimeMetrics) {
    match report {
        Report::LogRestored => tracing::info!("the log needs no more copies"),
        Report::EntryMended(_) | Report::EntriesCovered(_) | Report::StateMended => {
            metrics.repairs.inc();
            tracing::warn!("repaired the data of this member; its disk may be failing");
        }
        Report::WaitsFor { index, .. } => tracing::error!(
            entry = index.0,
            "this member may have acknowledged an entry that no running member has; start the \
             members that are down, and keep all directories as they are"
        ),
        Report::CommittedEntryLost(index) => tracing::error!(
            entry = index.0,
            "no member has an intact copy of this committed entry, so the group cannot continue; \
             keep all directories as they are"
        ),
        Report::StateWaits => tracing::error!(
            "no running peer has offered a snapshot yet; start the members that are down, and keep \
             all directories as they are"
        ),
        _ => {}
    }
}

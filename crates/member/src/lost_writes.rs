//! Raises the alarm for a member that had to discard committed entries. That happens only if the data
//! directories of a majority were rolled back.
//!
//! The member rejoins with an empty directory, so a file remembers the loss until an operator has
//! disarmed the alarm. Its text names the directories that hold the entries.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::etcd::ClusterInfo;
use quorate_api::machine::KvMachine;
use quorate_database::{Alarm, AlarmAction, AlarmKind, Author, Command};
use quorate_disk::{Disk, DiskError, OpenOptions, RealDisk};
use quorate_node::runtime::Handle;
use quorate_runtime::OldData;
use tokio::time::sleep;

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use crate::config::ServerConfig;

const FILE: &str = "lost-writes";
const POLL: Duration = Duration::from_millis(500);
/// The format level that has alarms.
const ALARM_LEVEL: u8 = 2;

fn path(config: &ServerConfig) -> PathBuf {
    config.data_directory.join(FILE)
}

/// Durably notes where the data is about to be moved.
pub(super) fn note(config: &ServerConfig, old: OldData) -> Result<(), DiskError> {
    let directories = config.directories();
    let kept = [(directories.log_parent, LOG_DIRECTORY), (directories.data, STORE_DIRECTORY)]
        .map(|(parent, name)| parent.join(old.kept_name(name).unwrap_or_default()));
    let text = format!("{} and {}\n", kept[0].display(), kept[1].display());
    let file = RealDisk.open(&path(config), OpenOptions::Create)?;
    file.write_durable_at(file.length()?, text.as_bytes())?;
    RealDisk.sync_directory(&config.data_directory)
}

/// If this member has discarded committed entries: raises the alarm CORRUPT, and waits until an
/// operator has disarmed it.
pub(super) async fn until_disarmed(
    config: &ServerConfig,
    handle: &Handle<KvMachine>,
    info: &Arc<ClusterInfo>,
) {
    let Ok(text) = std::fs::read(path(config)) else { return };
    tracing::error!(
        kept_in = %String::from_utf8_lossy(&text).trim_end(),
        "the cluster has lost acknowledged writes, because data directories were rolled back; this \
         member has kept its old data. Raising the alarm CORRUPT: see docs/operating/recovery.md, \
         then run quorate alarm disarm"
    );
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: info.member_id.0 };
    let raise = Command::Alarm { author: Author::Member, action: AlarmAction::Activate, alarm };
    let look = move |it: &KvMachine| (it.alarms().iter().any(|it| it == alarm), it.format_level());
    let mut was_raised = false;
    loop {
        match handle.read(look).await {
            Ok((true, _)) => was_raised = true,
            Ok((false, _)) if was_raised => break,
            Ok((false, ALARM_LEVEL..)) => was_raised = handle.propose(raise.encode()).await.is_ok(),
            Ok(_) | Err(_) => {}
        }
        sleep(POLL).await;
    }
    // If this fails, the next start raises the alarm again.
    let _ = RealDisk.remove(&path(config));
}

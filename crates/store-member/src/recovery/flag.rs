//! `--force-new-cluster`. The flag is often left in a manifest, where it would remove the other members
//! again after a power cut. So it acts once, until the member has started without it.
//!
//! It keeps the revision and the history, as in etcd. Scripts also use the flag to move a member or to
//! read a copy, and it has no preview that could announce a compaction or a rise of the format level.

use quorate_disk::{Disk as _, RealDisk};
use quorate_net::transport::Links;
use quorate_raft_runtime::upkeep::replace_file;

use super::{Recovery, RecoveryError};
use crate::config::ServerConfig;

/// Exists while the flag is used up.
const FILE: &str = "forced-new-cluster";
const VERSION: &[u8] = b"1\n";

fn is_used_up(config: &ServerConfig) -> bool {
    config.data_directory.join(FILE).exists()
}

/// Records a start with the flag. A refused start does not count, so that the operator can repeat it.
pub(crate) fn use_up_if_set(config: &ServerConfig) -> Result<(), RecoveryError> {
    if config.force_new_cluster && !is_used_up(config) {
        replace_file(&config.data_directory, FILE, VERSION)?;
    }
    Ok(())
}

/// Records a start of the program without the flag. A restart after a repair does not count.
pub(crate) fn renew_if_unset(config: &ServerConfig) -> Result<(), RecoveryError> {
    if !config.force_new_cluster && is_used_up(config) {
        RealDisk.remove(&config.data_directory.join(FILE))?;
        RealDisk.sync_directory(&config.data_directory)?;
    }
    Ok(())
}

/// Recovers the member, unless it is already the only one and its log is whole, or the flag is used up.
///
/// # Errors
/// A recovery is unnecessary, unsafe or impossible.
pub(crate) async fn force_new_cluster(
    config: &ServerConfig,
    links: &Links,
) -> Result<(), RecoveryError> {
    if is_used_up(config) {
        tracing::warn!(
            "ignored --force-new-cluster, because the previous start had it too: remove the flag. \
             To recover the cluster again, stop this member and run `quorate recover`"
        );
        return Ok(());
    }
    let recovery = Recovery::open(config.directories(), false)?;
    let members = recovery.ask_members(links).await;
    if members.len() > 1 || recovery.has_lost_entries() {
        let own = recovery.identity().member;
        recovery.force(&members, 0)?;
        let removed = members.iter().filter(|member| member.id.0 != own);
        let removed: Vec<_> = removed.map(|member| format!("{:x}", member.id.0)).collect();
        tracing::warn!(
            removed = removed.join(","),
            "made this member the only one of its cluster: remove --force-new-cluster, and add the \
             others again with empty data directories"
        );
        tracing::warn!(
            "as in etcd, the cluster uses the revisions of lost writes again: restart the clients \
             that watch it, such as kube-apiserver (docs/runbooks/store-recovery.md)"
        );
    }
    use_up_if_set(config)
}

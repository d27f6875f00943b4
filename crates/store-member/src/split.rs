//! Continues with a member that has given way to an earlier founding of its cluster.

use quorate_consul::Authorship;
use quorate_raft_runtime::upkeep::{SplitError, Superseded};
use quorate_store_machine::{Author, Command};

use crate::StartError;
use crate::config::{Directories, ServerConfig, Url};

/// Whether its data may hold a client's write.
pub(super) fn may_hold_writes(member: &Superseded) -> bool {
    let mut authorship = Authorship::default();
    member.may_hold_writes(&mut |command| is_write(&mut authorship, command))
}

fn is_write(authorship: &mut Authorship, command: &[u8]) -> bool {
    match Command::decode(command) {
        Ok(
            Command::PublishMember(_)
            | Command::RequireLevel(_)
            | Command::Alarm { author: Author::Member, .. }
            | Command::Kv(quorate_kv::Command::Compact(_)),
        ) => false,
        Ok(Command::Registry(command)) => authorship.is_of_client(&command),
        _ => true,
    }
}

/// `earlier` has the URLs of the first cluster.
pub(super) fn choice_needed(config: &ServerConfig, earlier: &[Url]) -> StartError {
    let own = config.peer_urls(config.member);
    let others = earlier.iter().filter(|url| !own.contains(url));
    let log = config.wal_directory.as_ref().map(|log| format!(" --wal-dir {}", log.display()));
    StartError::Superseded {
        earlier: Url::list(&Vec::from_iter(others.cloned())),
        flags: format!("--data-dir {}{}", config.data_directory.display(), log.unwrap_or_default()),
    }
}

/// The member that has given way, until it has joined the earlier cluster.
///
/// # Errors
/// It has not given way.
pub fn superseded(directories: Directories<'_>) -> Result<Superseded, SplitError> {
    Superseded::require(&directories.paths())
}

#[test]
fn the_format_level_of_a_new_cluster_is_no_write_of_a_client() {
    let command = Command::RequireLevel(quorate_store_machine::FORMAT_LEVEL).encode();
    assert!(!is_write(&mut Authorship::default(), &command));
}

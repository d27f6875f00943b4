//! Remedies that other crates' errors do not name: they are the same for many errors, or concern
//! command-line flags, which those crates do not know.

use std::io::{self, ErrorKind};

use quorate_disk::DiskError;
use quorate_net::mark::Verdict;
use quorate_raft::Fault;
use quorate_raft_runtime::upkeep::Wording;
use quorate_raft_runtime::{LogError, StopReason};
use quorate_store::StoreError;
use quorate_store_machine::MachineError;
use quorate_wal::WalError;

use super::StartError;
use super::data_directory::DataDirectoryError;
use super::stop_reason::{is_difference, machine_error};
use crate::config::Url;

/// The server's part of the messages about repairs.
pub(super) const WORDING: Wording = Wording {
    state: "store",
    vouch: "run: quorate copy vouch --data-dir",
    after_lost_majority: "recover the cluster (docs/runbooks/store-recovery.md)",
    after_lost_entry: "restore a backup or run quorate recover",
    state_waits: "no running peer has sent the damaged records, so reads of them fail; start the \
         members that are down, and keep all data directories as they are. If all run, see \
         docs/runbooks/store-repair.md. If all were restored, stop them and run: quorate recover \
         --data-dir DIR",
};

const WITHOUT_ITS_DATA: &str = "; keep this directory: it may hold the last copy of a write. If \
     quorate doctor shows that the other members serve, move it away and start the member with an \
     empty one and --initial-cluster-state existing. If none serves, run quorate recover --data-dir DIR \
     (docs/runbooks/store-recovery.md)";
const WITHOUT_ITS_STORE: &str = "; run quorate recover --data-dir DIR: it says whether moving DIR/store \
     away is enough. If not, keep the directory: it may hold the last copy of a write. If quorate \
     doctor shows that the other members serve, move it away and start the member with an empty one \
     and --initial-cluster-state existing (docs/runbooks/store-recovery.md)";
const AFTER_COPY: &str = "; its data is unchanged. To rejoin the other members, move the \
     directory away, and start the member with an empty one and --initial-cluster-state existing. To \
     make a cluster of its own from the directory, run quorate copy separate (docs/runbooks/store-copies.md)";
pub(super) const AFTER_DUPLICATE: &str = "; to make a cluster of its own from it, run quorate copy \
     separate. To let it replace the original, stop that for good and run quorate copy vouch \
     (docs/runbooks/store-copies.md)";
const NOT_A_DIRECTORY: &str = "; set --data-dir, and --wal-dir if used, to a directory";
const NOT_PERMITTED: &str = "; run quorate as the user that owns the data directory, or give that \
     directory to the user that runs quorate (chown -R)";

/// What to do when a port or Unix socket cannot be bound.
pub(super) fn of_refused_port(url: &Url, error: &io::Error) -> &'static str {
    if url.socket_path().is_some() {
        return match error.kind() {
            ErrorKind::AddrInUse => "stop the process that uses the socket, or choose another path",
            ErrorKind::AlreadyExists => "remove the file, or choose another path",
            ErrorKind::NotFound => "create the directory of the socket",
            ErrorKind::PermissionDenied => "choose a directory in which this user can create files",
            _ => "choose another path",
        };
    }
    match error.kind() {
        ErrorKind::AddrNotAvailable => "use an address of this host",
        ErrorKind::PermissionDenied => "choose a port above 1023",
        _ => "stop the process that uses the port, or choose another address",
    }
}

/// The remedy to print after the reason of a stop; empty if there is none.
pub fn after_stop(reason: &StopReason) -> &'static str {
    let lost = match reason {
        StopReason::Fault(fault) => {
            matches!(fault, Fault::AcknowledgedEntryLost { .. } | Fault::TermBehindLog { .. })
        }
        StopReason::Reported(failure) => is_difference(failure),
        StopReason::Copy(Verdict::Duplicate) => return AFTER_DUPLICATE,
        StopReason::Copy(_) => return AFTER_COPY,
        StopReason::Log(error) => matches!(**error, LogError::Wal(WalError::Corrupt { .. })),
        StopReason::Machine(failure) => match machine_error(failure) {
            Some(MachineError::Store(error)) => return of_store(error),
            _ => false,
        },
        _ => false,
    };
    if lost { WITHOUT_ITS_DATA } else { "" }
}

/// The remedy to print after the reason of a failed start; empty if there is none.
pub fn after_refusal(error: &StartError) -> &'static str {
    let StartError::Data(error) = error else { return "" };
    match error {
        DataDirectoryError::Log(WalError::Disk(DiskError::Io { source, .. }))
        | DataDirectoryError::Disk(DiskError::Io { source, .. }) => match source.kind() {
            ErrorKind::PermissionDenied => NOT_PERMITTED,
            ErrorKind::NotADirectory => NOT_A_DIRECTORY,
            _ => "",
        },
        DataDirectoryError::Log(WalError::Corrupt { .. } | WalError::EndUnknown { .. }) => {
            WITHOUT_ITS_DATA
        }
        DataDirectoryError::Store(MachineError::Store(error)) => of_store(error),
        _ => "",
    }
}

fn of_store(error: &StoreError) -> &'static str {
    match error {
        StoreError::BeyondLog { .. } | StoreError::BehindLog { .. } => WITHOUT_ITS_DATA,
        error if error.is_corrupt() => WITHOUT_ITS_STORE,
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use quorate_disk::Operation;
    use quorate_raft::LogIndex;
    use quorate_store::{Damage, Part};

    use super::*;

    #[test]
    fn only_errors_about_lost_data_have_the_remedy() {
        let (last, acknowledged) = (LogIndex(1), LogIndex(2));
        let lost = StopReason::Fault(Fault::AcknowledgedEntryLost { last, acknowledged });
        assert!(after_stop(&lost).contains("--initial-cluster-state existing"));
        assert_eq!(after_stop(&crate::stop_reason::differs()), WITHOUT_ITS_DATA);
        let fork = after_stop(&StopReason::Copy(Verdict::OtherHistory));
        assert!(
            fork.contains("--initial-cluster-state existing") && fork.contains("copy separate")
        );
        assert_eq!(after_stop(&StopReason::Asked), "");
        let (file, first) = ("a".into(), 3);
        let behind = StoreError::BehindLog { file, index: 1, first };
        let refused = StartError::Data(DataDirectoryError::Store(behind.into()));
        assert!(after_refusal(&refused).contains("--initial-cluster-state existing"));
        let etcd = StartError::Data(DataDirectoryError::Etcd { directory: "a".into() });
        assert_eq!(after_refusal(&etcd), "");
    }

    #[test]
    fn the_remedy_for_a_refused_port_depends_on_the_reason() {
        let of = |url: &str, kind: ErrorKind| {
            of_refused_port(&Url::parse(url).expect("a URL"), &kind.into())
        };
        let remedy = |kind| of("http://127.0.0.1:1", kind);
        assert!(remedy(ErrorKind::AddrInUse).contains("stop the process that uses the port"));
        assert_eq!(remedy(ErrorKind::AddrNotAvailable), "use an address of this host");
        assert_eq!(remedy(ErrorKind::PermissionDenied), "choose a port above 1023");
        let remedy = |kind| of("unix:///run/q.sock", kind);
        assert!(remedy(ErrorKind::AddrInUse).contains("stop the process that uses the socket"));
        assert_eq!(remedy(ErrorKind::NotFound), "create the directory of the socket");
    }

    #[test]
    fn a_directory_of_another_user_has_its_own_remedy() {
        let source = ErrorKind::PermissionDenied.into();
        let denied = DiskError::Io { operation: Operation::Lock, path: "a".into(), source };
        let refused = StartError::Data(DataDirectoryError::Log(WalError::Disk(denied)));
        assert!(after_refusal(&refused).contains("chown -R"));
    }

    #[test]
    fn a_damaged_store_may_be_rebuilt_from_the_log() {
        let (part, damage) = (Part::File, Damage::Checksum);
        let damaged = StoreError::Corrupt { file: "a".into(), part, damage };
        let refused = StartError::Data(DataDirectoryError::Store(damaged.into()));
        assert!(after_refusal(&refused).starts_with("; run quorate recover"));
    }

    #[test]
    fn a_file_as_data_directory_names_the_flag() {
        let source = ErrorKind::NotADirectory.into();
        let file = DiskError::Io { operation: Operation::Lock, path: "a".into(), source };
        let refused = StartError::Data(DataDirectoryError::Disk(file));
        assert!(after_refusal(&refused).contains("--data-dir"));
    }
}

//! Converts the requests in etcd's log to commands, for entries that etcd's database lacks.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use quorate_etcd_file::log as etcd;
use quorate_kv::auth::{AuthCommand, PasswordHash, Permission, PermissionKind, Requester};
use quorate_kv::{
    Command as StoreCommand, CompactionRequest, Compare, CompareResult, CompareTarget,
    DeleteRangeRequest, KeyRange, LeaseGrantRequest, LeaseId, PutRequest, RangeRequest, RequestOp,
    Revision, TxnRequest,
};

use crate::author::Author;
use crate::command::Command;

/// Converts a request. Returns `None` for reads, and for requests about the old cluster, such as
/// its members, alarms and tokens.
pub(super) fn command(request: etcd::LoggedRequest) -> Option<Command> {
    let header = request.header.unwrap_or_default();
    let author = match header.username.as_str() {
        "" => Author::Anonymous,
        // Imported passwords are newer than the request, which etcd had admitted already.
        user => Author::User(Requester { user: user.to_owned(), auth_revision: u64::MAX }),
    };
    let request = request.request?;
    if let Some(command) = store_command(&request) {
        return Some(Command::KvAs { author, command });
    }
    Some(Command::Auth { author, command: auth_command(request)? })
}

fn store_command(request: &etcd::Request) -> Option<StoreCommand> {
    Some(match request {
        etcd::Request::Put(request) => StoreCommand::Put(put(request)),
        etcd::Request::DeleteRange(request) => StoreCommand::DeleteRange(delete(request)),
        etcd::Request::Txn(request) => StoreCommand::Txn(transaction(request)),
        etcd::Request::Compaction(request) => {
            let revision = Revision(request.revision);
            StoreCommand::Compact(CompactionRequest { revision, physical: false })
        }
        etcd::Request::LeaseGrant(request) => StoreCommand::LeaseGrant(LeaseGrantRequest {
            lease: LeaseId(request.id),
            ttl_seconds: request.ttl,
        }),
        etcd::Request::LeaseRevoke(request) => StoreCommand::LeaseRevoke(LeaseId(request.id)),
        _ => return None,
    })
}

fn auth_command(request: etcd::Request) -> Option<AuthCommand> {
    Some(match request {
        etcd::Request::AuthEnable(()) => AuthCommand::Enable,
        etcd::Request::AuthDisable(()) => AuthCommand::Disable,
        etcd::Request::UserAdd(request) => {
            AuthCommand::UserAdd { name: request.name, password: hash(&request.hashed_password) }
        }
        etcd::Request::UserDelete(request) => AuthCommand::UserDelete { name: request.name },
        etcd::Request::UserChangePassword(request) => AuthCommand::UserChangePassword {
            name: request.name,
            password: hash(&request.hashed_password)?,
        },
        etcd::Request::UserGrantRole(request) => {
            AuthCommand::UserGrantRole { user: request.user, role: request.role }
        }
        etcd::Request::UserRevokeRole(request) => {
            AuthCommand::UserRevokeRole { user: request.name, role: request.role }
        }
        etcd::Request::RoleAdd(request) => AuthCommand::RoleAdd { name: request.name },
        etcd::Request::RoleDelete(request) => AuthCommand::RoleDelete { name: request.role },
        etcd::Request::RoleGrantPermission(request) => AuthCommand::RoleGrantPermission {
            role: request.name,
            permission: permission(&request.perm?),
        },
        etcd::Request::RoleRevokePermission(request) => AuthCommand::RoleRevokePermission {
            role: request.role,
            range: range(&request.key, &request.range_end),
        },
        _ => return None,
    })
}

/// Requests have the hash in Base64, other than the database.
fn hash(encoded: &str) -> Option<PasswordHash> {
    let hash = BASE64_STANDARD.decode(encoded).ok().filter(|hash| !hash.is_empty())?;
    String::from_utf8(hash).ok().map(PasswordHash::new)
}

pub(super) fn permission(permission: &quorate_etcd_file::Permission) -> Permission {
    let kind = match permission.perm_type() {
        quorate_etcd_file::PermissionKind::Read => PermissionKind::Read,
        quorate_etcd_file::PermissionKind::Write => PermissionKind::Write,
        quorate_etcd_file::PermissionKind::ReadWrite => PermissionKind::ReadWrite,
    };
    Permission { kind, range: range(&permission.key, &permission.range_end) }
}

fn range(key: &[u8], range_end: &[u8]) -> KeyRange {
    KeyRange { key: key.to_vec(), range_end: range_end.to_vec() }
}

fn put(request: &etcd::PutRequest) -> PutRequest {
    PutRequest {
        key: request.key.clone(),
        value: request.value.clone(),
        lease: LeaseId(request.lease),
        previous: false,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

fn delete(request: &etcd::DeleteRangeRequest) -> DeleteRangeRequest {
    DeleteRangeRequest { range: range(&request.key, &request.range_end), previous: false }
}

fn transaction(request: &etcd::TxnRequest) -> TxnRequest {
    let operations = |list: &[etcd::RequestOp]| {
        list.iter().filter_map(|op| op.request.as_ref()).map(operation).collect()
    };
    TxnRequest {
        compare: request.compare.iter().map(comparison).collect(),
        success: operations(&request.success),
        failure: operations(&request.failure),
    }
}

fn operation(operation: &etcd::Operation) -> RequestOp {
    match operation {
        // A read has an effect only if it fails, because of its revision.
        etcd::Operation::Range(request) => RequestOp::Range(RangeRequest {
            range: range(&request.key, &request.range_end),
            revision: Revision(request.revision),
            count_only: true,
            ..Default::default()
        }),
        etcd::Operation::Put(request) => RequestOp::Put(put(request)),
        etcd::Operation::DeleteRange(request) => RequestOp::DeleteRange(delete(request)),
        etcd::Operation::Txn(request) => RequestOp::Txn(transaction(request)),
    }
}

fn comparison(compare: &etcd::Compare) -> Compare {
    use etcd::{CompareTarget as Target, TargetUnion as Operand};
    let result = match compare.result() {
        etcd::CompareResult::Equal => CompareResult::Equal,
        etcd::CompareResult::Greater => CompareResult::Greater,
        etcd::CompareResult::Less => CompareResult::Less,
        etcd::CompareResult::NotEqual => CompareResult::NotEqual,
    };
    // An operand that does not fit the target counts as zero, as in etcd.
    let target = match (compare.target(), &compare.target_union) {
        (Target::Version, Some(Operand::Version(version))) => CompareTarget::Version(*version),
        (Target::Version, _) => CompareTarget::Version(0),
        (Target::Create, Some(Operand::CreateRevision(at))) => CompareTarget::Create(Revision(*at)),
        (Target::Create, _) => CompareTarget::Create(Revision(0)),
        (Target::Mod, Some(Operand::ModRevision(at))) => CompareTarget::Mod(Revision(*at)),
        (Target::Mod, _) => CompareTarget::Mod(Revision(0)),
        (Target::Value, Some(Operand::Value(value))) => CompareTarget::Value(value.clone()),
        (Target::Value, _) => CompareTarget::Value(Vec::new()),
        (Target::Lease, Some(Operand::Lease(lease))) => CompareTarget::Lease(LeaseId(*lease)),
        (Target::Lease, _) => CompareTarget::Lease(LeaseId(0)),
    };
    Compare { range: range(&compare.key, &compare.range_end), result, target }
}

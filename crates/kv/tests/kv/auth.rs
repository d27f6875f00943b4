//! Users, roles and permissions: random grants against a simple model, and the encoding.

use proptest::prelude::*;
use quorate_kv::auth::{
    Auth, AuthCommand, PasswordHash, Permission, PermissionKind, ROOT_ROLE, ROOT_USER, Requester,
};
use quorate_kv::{DecodeError, KeyRange, KeyValue, Response, ResponseOp};

use crate::{new_kv, strategies};

const KINDS: [PermissionKind; 3] =
    [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];

fn grants() -> impl Strategy<Value = Vec<Permission>> {
    let kind = prop::sample::select(KINDS.to_vec());
    let grant =
        (kind, strategies::key_range()).prop_map(|(kind, range)| Permission { kind, range });
    prop::collection::vec(grant, 0..6)
}

/// A user with these permissions, each in a role of its own. Authentication is on.
fn user_with(grants: &[Permission]) -> (Auth, Requester) {
    let mut auth = Auth::default();
    let mut apply = |command: AuthCommand| auth.apply(&command);
    let [root, user] = [ROOT_USER, "user"].map(str::to_owned);
    apply(AuthCommand::UserAdd { name: root.clone(), password: None }).unwrap();
    apply(AuthCommand::UserGrantRole { user: root, role: ROOT_ROLE.to_owned() }).unwrap();
    apply(AuthCommand::UserAdd { name: user.clone(), password: None }).unwrap();
    for (number, permission) in grants.iter().enumerate() {
        let (role, permission) = (format!("role{number}"), permission.clone());
        apply(AuthCommand::RoleAdd { name: role.clone() }).unwrap();
        apply(AuthCommand::UserGrantRole { user: user.clone(), role: role.clone() }).unwrap();
        // Some ranges are refused, because they have no keys.
        let _ = apply(AuthCommand::RoleGrantPermission { role, permission });
    }
    apply(AuthCommand::Enable).unwrap();
    let auth_revision = auth.revision();
    (auth, Requester { user, auth_revision })
}

/// The keys at which a range of the strategies can begin or end. A union of such ranges contains
/// another one if it contains these keys of it.
fn borders() -> impl Iterator<Item = Vec<u8>> {
    let keys = [&b"\0"[..], b"a", b"b", b"c", b"d", b"da", b"e", b"z"];
    keys.into_iter().flat_map(|key| [key.to_vec(), [key, &[0]].concat()])
}

fn records(response: Response) -> Vec<KeyValue> {
    fn of_operation(response: ResponseOp) -> Vec<KeyValue> {
        match response {
            ResponseOp::Range(response) => response.kvs,
            ResponseOp::Put(response) => response.previous.into_iter().collect(),
            ResponseOp::DeleteRange(response) => response.previous,
            ResponseOp::Txn(response) => {
                response.responses.into_iter().flat_map(of_operation).collect()
            }
        }
    }
    match response {
        Response::Put(response) => of_operation(ResponseOp::Put(response)),
        Response::DeleteRange(response) => of_operation(ResponseOp::DeleteRange(response)),
        Response::Txn(response) => of_operation(ResponseOp::Txn(response)),
        _ => Vec::new(),
    }
}

proptest! {
    #[test]
    fn a_range_is_permitted_if_each_of_its_keys_is(
        grants in grants(),
        range in strategies::key_range(),
    ) {
        let (auth, user) = user_with(&grants);
        let keys: Vec<_> = borders().filter(|key| range.contains(key)).collect();
        prop_assume!(!keys.is_empty() && !range.key.is_empty());
        let all = |kinds: [PermissionKind; 2]| keys.iter().all(|key| {
            let mut grants = grants.iter().filter(|grant| !grant.range.key.is_empty());
            grants.any(|grant| kinds.contains(&grant.kind) && grant.range.contains(key))
        });
        let reads = auth.check_read(Some(&user), &range).is_ok();
        prop_assert_eq!(reads, all([PermissionKind::Read, PermissionKind::ReadWrite]));
        let writes = auth.check_write(Some(&user), &range).is_ok();
        prop_assert_eq!(writes, all([PermissionKind::Write, PermissionKind::ReadWrite]));
    }

    /// Whatever a command contains.
    #[test]
    fn a_permitted_command_neither_shows_nor_changes_other_keys(
        grants in grants(),
        before in prop::collection::vec(strategies::command(), 0..12),
        command in strategies::command(),
    ) {
        let (auth, user) = user_with(&grants);
        let mut kv = new_kv();
        for command in before {
            kv.apply(&command).unwrap();
        }
        if auth.check_command(&kv, Some(&user), &command).is_ok() {
            let applied = kv.apply(&command).unwrap();
            let key_of = |key: &[u8]| KeyRange { key: key.to_vec(), range_end: Vec::new() };
            for event in &applied.events {
                prop_assert_eq!(auth.check_write(Some(&user), &key_of(event.key())), Ok(()));
            }
            for record in applied.result.map(records).unwrap_or_default() {
                prop_assert_eq!(auth.check_read(Some(&user), &key_of(&record.key)), Ok(()));
            }
        }
    }

    #[test]
    fn any_bytes_are_users_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        if let Ok(auth) = Auth::decode(&bytes) {
            prop_assert_eq!(Auth::decode(&auth.encode()), Ok(auth));
        }
        if let Ok(command) = AuthCommand::decode(&bytes) {
            prop_assert_eq!(AuthCommand::decode(&encoded(&command)), Ok(command));
        }
    }
}

fn encoded(command: &AuthCommand) -> Vec<u8> {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    bytes
}

/// Logs contain these bytes. Changing them requires a new version of the format.
#[test]
fn changes_have_these_bytes() {
    let [user, role] = ["u", "r"].map(str::to_owned);
    let hash = PasswordHash::new("h".to_owned());
    let range = KeyRange { key: b"a".to_vec(), range_end: b"b".to_vec() };
    let permission = Permission { kind: PermissionKind::ReadWrite, range: range.clone() };
    let name = || user.clone();
    let changes = [
        (AuthCommand::Enable, &[1, 1][..]),
        (AuthCommand::Disable, &[1, 2]),
        (AuthCommand::UserAdd { name: name(), password: None }, &[1, 3, 1, b'u', 0]),
        (
            AuthCommand::UserAdd { name: name(), password: Some(hash.clone()) },
            &[1, 3, 1, b'u', 1, 1, b'h'],
        ),
        (AuthCommand::UserDelete { name: name() }, &[1, 4, 1, b'u']),
        (
            AuthCommand::UserChangePassword { name: name(), password: hash },
            &[1, 5, 1, b'u', 1, b'h'],
        ),
        (
            AuthCommand::UserGrantRole { user: name(), role: role.clone() },
            &[1, 6, 1, b'u', 1, b'r'],
        ),
        (
            AuthCommand::UserRevokeRole { user: name(), role: role.clone() },
            &[1, 7, 1, b'u', 1, b'r'],
        ),
        (AuthCommand::RoleAdd { name: role.clone() }, &[1, 8, 1, b'r']),
        (AuthCommand::RoleDelete { name: role.clone() }, &[1, 9, 1, b'r']),
        (
            AuthCommand::RoleGrantPermission { role: role.clone(), permission },
            &[1, 10, 1, b'r', 2, 1, b'a', 1, b'b'],
        ),
        (AuthCommand::RoleRevokePermission { role, range }, &[1, 11, 1, b'r', 1, b'a', 1, b'b']),
    ];
    for (change, bytes) in changes {
        assert_eq!(encoded(&change), bytes, "{change:?}");
        assert_eq!(AuthCommand::decode(bytes), Ok(change));
    }
    let refusal = |bytes: &[u8]| AuthCommand::decode(bytes).unwrap_err();
    assert_eq!(refusal(&[2, 1]), DecodeError::UnknownVersion { version: 2 });
    assert_eq!(refusal(&[1, 12]), DecodeError::UnknownTag { what: "change of users", tag: 12 });
    assert_eq!(refusal(&[1, 4, 1, 0xff]), DecodeError::NotText);
}

/// Stores and snapshots contain these bytes.
#[test]
fn users_and_roles_have_these_bytes() {
    let range = KeyRange { key: b"a".to_vec(), range_end: vec![0] };
    let (mut auth, _) = user_with(&[Permission { kind: PermissionKind::Write, range }]);
    let (name, password) = ("p".to_owned(), Some(PasswordHash::new("h".to_owned())));
    auth.apply(&AuthCommand::UserAdd { name, password }).unwrap();
    let bytes = [
        &b"\x01\x08\x03"[..],            // enabled, revision, users
        b"\x01p\x01\x01h\x00\x08",       // a password, no roles
        b"\x04root\x00\x01\x04root\x02", // no password, a role
        b"\x04user\x00\x01\x05role0\x04",
        b"\x01\x05role0\x01\x01a\x01\x00\x01", // a role with a permission
    ];
    assert_eq!(auth.encode().escape_ascii().to_string(), bytes.concat().escape_ascii().to_string());
    assert_eq!(Auth::decode(&auth.encode()), Ok(auth));
}

#[test]
fn hashes_are_not_shown() {
    let password = PasswordHash::new("secret".to_owned());
    let command = AuthCommand::UserChangePassword { name: "user".to_owned(), password };
    assert!(!format!("{command:?}").contains("secret"));
}

/// Every way to change a key needs the right to write it, and every way to see one the right to read.
#[test]
fn the_right_to_read_and_the_right_to_write_permit_only_their_own_requests() {
    use quorate_kv::{
        Command, DeleteRangeRequest, LeaseGrantRequest, LeaseId, PutRequest, RangeRequest,
        RequestOp, TxnRequest,
    };
    let (lease, range) = (LeaseId(1), KeyRange { key: "k".into(), range_end: Vec::new() });
    let put = PutRequest { key: "k".into(), ..Default::default() };
    let delete = DeleteRangeRequest { range: range.clone(), previous: false };
    let mut kv = new_kv();
    kv.apply(&Command::LeaseGrant(LeaseGrantRequest { lease, ttl_seconds: 60 })).unwrap();
    kv.apply(&Command::Put(PutRequest { lease, ..put.clone() })).unwrap();
    let only = |operation| TxnRequest { failure: vec![operation], ..Default::default() };
    let read = RangeRequest { range: range.clone(), ..Default::default() };
    for kind in KINDS {
        let (auth, user) = user_with(&[Permission { kind, range: range.clone() }]);
        let who = Some(&user);
        let reads = [
            auth.check_read(who, &range),
            auth.check_lease_read(&kv, who, lease),
            auth.check_transaction(&kv, who, &only(RequestOp::Range(read.clone()))),
        ];
        let writes = [
            auth.check_write(who, &range),
            auth.check_lease_write(&kv, who, lease),
            auth.check_command(&kv, who, &Command::Put(put.clone())),
            auth.check_command(&kv, who, &Command::DeleteRange(delete.clone())),
            auth.check_command(&kv, who, &Command::LeaseRevoke(lease)),
            auth.check_transaction(&kv, who, &only(RequestOp::Put(put.clone()))),
            auth.check_transaction(&kv, who, &only(RequestOp::DeleteRange(delete.clone()))),
        ];
        assert_eq!(reads.map(|it| it.is_ok()), [kind != PermissionKind::Write; 3], "{kind:?}");
        assert_eq!(writes.map(|it| it.is_ok()), [kind != PermissionKind::Read; 7], "{kind:?}");
    }
}

//! Users and roles that are rebuilt from a backup.

use quorate_kv::KeyRange;
use quorate_kv::auth::{AuthError, Permission, PermissionKind, Requester, Restoration};

fn range(key: &str, range_end: &str) -> KeyRange {
    KeyRange { key: key.into(), range_end: range_end.into() }
}

fn permission(kind: PermissionKind, key: &str, range_end: &str) -> Permission {
    Permission { kind, range: range(key, range_end) }
}

fn token(user: &str, auth_revision: u64) -> Requester {
    Requester { user: user.into(), auth_revision }
}

#[test]
fn restored_permissions_add_up_and_permit_nothing_else() {
    use PermissionKind::{Read, Write};
    let mut restoration = Restoration::at(9);
    let empty = [permission(Read, "", "\0"), permission(Write, "z", "a")];
    let kept = [(Read, "both"), (Write, "both"), (Read, "read"), (Read, "read"), (Write, "write")];
    let all = kept.map(|(kind, key)| permission(kind, key, "")).into_iter().chain(empty.clone());
    assert_eq!(restoration.add_role("app".into(), all), empty);
    let roles = ["app", "gone"].map(str::to_owned);
    assert_eq!(restoration.add_user("alice".into(), None, roles, 9), ["gone"]);
    restoration.enable();
    let (auth, alice) = (restoration.finish(), token("alice", 9));
    assert_eq!(auth.role("app").map(|role| role.permissions().count()), Some(3));
    assert_eq!((auth.role("gone"), auth.roles().len(), auth.users().len()), (None, 1, 1));
    for (key, expected) in [
        ("both", [true, true]),
        ("read", [true, false]),
        ("write", [false, true]),
        ("z", [false, false]),
    ] {
        let (who, key) = (Some(&alice), range(key, ""));
        let permitted = [auth.check_read(who, &key).is_ok(), auth.check_write(who, &key).is_ok()];
        assert_eq!(permitted, expected, "{key:?}");
    }
}

#[test]
fn restored_credentials_have_their_own_revision() {
    let mut restoration = Restoration::at(9);
    assert!(restoration.add_user("root".into(), None, ["root".to_owned()], 5).is_empty());
    restoration.add_user("ahead".into(), None, [], 20);
    restoration.enable();
    let auth = restoration.finish();
    assert_eq!(auth.check_root(Some(&token("root", 5))), Ok(()));
    assert_eq!(auth.check_root(Some(&token("root", 4))), Err(AuthError::OldRevision));
    assert_eq!(auth.user("ahead").map(|user| user.credentials_revision()), Some(9));
    let empty = Restoration::at(0).finish();
    assert_eq!([&auth, &empty].map(|it| (it.is_enabled(), it.revision())), [(true, 9), (false, 1)]);
}

//! Users, roles and alarms: draws their changes, and predicts which operations they allow. The
//! model knows the changes, but finds permissions by itself: an operation must be allowed exactly
//! if this finds one, at its place in the log.

use std::collections::BTreeMap;

use quorate_kv::auth::{
    Auth, AuthCommand, AuthError, PasswordHash, Permission, PermissionKind, ROOT_ROLE, ROOT_USER,
    Requester, User,
};
use quorate_kv::{KeyRange, KvError, LeaseId};
use quorate_raft::NodeId;
use quorate_store_machine::{Alarm, AlarmAction, AlarmKind, Alarms, Author};

use super::machine::refused;
use super::{KEYS, KvAnswer, KvOperation, everything, key_of, range_of};
use crate::Rng;
use crate::counters::{Counter, Counters};
use crate::places::place_of;

const USERS: [&str; 4] = [ROOT_USER, "user1", "user2", "user3"];
const ROLES: [&str; 3] = [ROOT_ROLE, "role1", "role2"];
/// The member whose alarms clients raise and clear.
const ALARMED_MEMBER: u64 = 1;

impl KvOperation {
    /// The operation without its author.
    pub(super) fn author_and_deed(&self) -> (&Author, &Self) {
        match self {
            Self::As(author, deed) => (author, deed),
            _ => (&Author::Anonymous, self),
        }
    }
}

/// Draws who does what.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The number of first changes that were drawn.
    begun: usize,
    pub(super) counters: Counters,
}

fn user(name: &str, auth_revision: u64) -> Author {
    Author::User(Requester { user: name.to_owned(), auth_revision })
}

/// `root` with valid credentials.
pub(super) fn root() -> Author {
    user(ROOT_USER, u64::MAX)
}

/// The changes that every run begins with. Some may be lost.
fn first_changes() -> Vec<AuthCommand> {
    let grant = |user: &str, role: &str| {
        let (user, role) = (user.to_owned(), role.to_owned());
        AuthCommand::UserGrantRole { user, role }
    };
    let mut changes = Vec::new();
    changes
        .extend(USERS.map(|name| AuthCommand::UserAdd { name: name.to_owned(), password: None }));
    changes.extend(ROLES.map(|name| AuthCommand::RoleAdd { name: name.to_owned() }));
    changes.extend([grant(ROOT_USER, ROOT_ROLE), grant("user1", "role1")]);
    let permission = Permission { kind: PermissionKind::ReadWrite, range: everything() };
    changes.push(AuthCommand::RoleGrantPermission { role: "role1".to_owned(), permission });
    changes.extend([grant("user2", "role2"), AuthCommand::Enable]);
    changes
}

impl Access {
    /// Sometimes draws a change of users, roles or alarms.
    pub(super) fn draw_change(&mut self, rng: &mut Rng) -> Option<KvOperation> {
        const CHANGES_PERMILLE: u64 = 100;
        const FIRST_CHANGES_PERMILLE: u64 = 400;
        let first = first_changes().into_iter().nth(self.begun);
        let permille = if first.is_some() { FIRST_CHANGES_PERMILLE } else { CHANGES_PERMILLE };
        if !rng.chance(permille) {
            return None;
        }
        self.begun += 1;
        if let Some(command) = first {
            return Some(KvOperation::Auth(root(), command));
        }
        let author = if rng.chance(900) { root() } else { draw_author(rng) };
        if rng.chance(350) {
            let kind = if rng.chance(800) { AlarmKind::NoSpace } else { AlarmKind::Corrupt };
            let raises = rng.chance(if kind == AlarmKind::NoSpace { 300 } else { 100 });
            let action = if raises { AlarmAction::Activate } else { AlarmAction::Deactivate };
            let alarm = Alarm { kind, member: ALARMED_MEMBER };
            return Some(KvOperation::Alarm(author, action, alarm));
        }
        Some(KvOperation::Auth(author, draw_command(rng)))
    }

    /// Notes why an operation was refused.
    pub(super) fn answered(&mut self, answer: &KvAnswer) {
        match answer.error {
            Some(KvError::Auth(_)) => self.counters.count(Counter::RefusedForUsers),
            Some(KvError::NoSpace | KvError::Corrupt) => {
                self.counters.count(Counter::RefusedForAlarms);
            }
            _ => {}
        }
    }
}

fn draw_command(rng: &mut Rng) -> AuthCommand {
    let user = rng.pick(&USERS).to_owned();
    let role = rng.pick(&ROLES).to_owned();
    let key = rng.below(KEYS) as u8;
    let range = if rng.chance(300) { everything() } else { range_of(key) };
    let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
    let permission = Permission { kind: rng.pick(&kinds), range: range.clone() };
    match rng.below(100) {
        0..30 => AuthCommand::RoleGrantPermission { role, permission },
        30..45 => AuthCommand::RoleRevokePermission { role, range },
        45..58 => AuthCommand::UserGrantRole { user, role },
        58..66 => AuthCommand::UserRevokeRole { user, role },
        66..74 => AuthCommand::UserAdd { name: user, password: None },
        74..78 => AuthCommand::UserDelete { name: user },
        78..84 => {
            let password = PasswordHash::new("hash".to_owned());
            AuthCommand::UserChangePassword { name: user, password }
        }
        84..89 => AuthCommand::RoleAdd { name: role },
        89..91 => AuthCommand::RoleDelete { name: role },
        91..98 => AuthCommand::Enable,
        _ => AuthCommand::Disable,
    }
}

/// Draws the author of an operation. Some have old credentials.
fn draw_author(rng: &mut Rng) -> Author {
    match rng.below(100) {
        0..50 => root(),
        50..85 => user(rng.pick(&USERS), u64::MAX),
        85..93 => user(rng.pick(&USERS), rng.below(50)),
        93..96 => Author::Member,
        _ => Author::Anonymous,
    }
}

/// Adds an author to an operation, unless it needs none.
pub(super) fn done_by_a_user(rng: &mut Rng, operation: KvOperation) -> KvOperation {
    let author = draw_author(rng);
    match operation {
        KvOperation::Publish(..)
        | KvOperation::Leases
        | KvOperation::KeepAlive(_)
        | KvOperation::TimeToLive(_) => operation,
        // Members compact by themselves.
        KvOperation::Compact(_) if rng.chance(500) => {
            KvOperation::As(Author::Member, Box::new(operation))
        }
        _ => KvOperation::As(author, Box::new(operation)),
    }
}

// ---- The model

/// The expected users, roles and alarms.
#[derive(Debug, Default)]
pub(super) struct AccessModel {
    auth: Auth,
    /// The revision since which the credentials of each user are valid.
    valid_since: BTreeMap<String, u64>,
    /// The alarms, and whether a client raised them.
    alarms: BTreeMap<Alarm, bool>,
}

/// What an operation needs. `None` stands for all keys.
#[derive(Debug, Default)]
struct Needs {
    reads: Vec<Option<Vec<u8>>>,
    writes: Vec<Option<Vec<u8>>>,
    /// Whether it adds data.
    adds: bool,
    is_compaction: bool,
}

impl Needs {
    /// `None` if the operation is always allowed.
    fn of(operation: &KvOperation, keys_of: impl Fn(LeaseId) -> Vec<Vec<u8>>) -> Option<Self> {
        let keys = |keys: &[u8]| keys.iter().map(|key| Some(key_of(*key))).collect::<Vec<_>>();
        let leased = |lease: &i64| keys_of(LeaseId(*lease)).into_iter().map(Some);
        let none = Self::default;
        Some(match operation {
            KvOperation::Put(key, _)
            | KvOperation::PutNested(key, _)
            | KvOperation::PutKeepingLease(key, _) => {
                Self { writes: keys(&[*key]), adds: true, ..none() }
            }
            KvOperation::PutBoth(both, _) => Self { writes: keys(both), adds: true, ..none() },
            KvOperation::Delete(key) => Self { writes: keys(&[*key]), ..none() },
            KvOperation::Clear => Self { reads: vec![None], writes: vec![None], ..none() },
            KvOperation::CompareAndSet(key, ..) | KvOperation::Swap(key, _) => {
                Self { reads: keys(&[*key]), writes: keys(&[*key]), adds: true, ..none() }
            }
            // Only a permission for all keys covers a range without an end.
            KvOperation::PutAndReadFrom(key, ..) => {
                Self { reads: vec![None], writes: keys(&[*key]), adds: true, ..none() }
            }
            KvOperation::Shuffle(all, _) => {
                Self { reads: vec![None], writes: keys(all), adds: true, ..none() }
            }
            KvOperation::Compact(_) => Self { is_compaction: true, ..none() },
            KvOperation::LeaseGrant(..) => Self { adds: true, ..none() },
            KvOperation::LeaseRevoke(lease) => Self { writes: leased(lease).collect(), ..none() },
            KvOperation::PutLeased(put, _, lease) => {
                let writes = keys(put).into_iter().chain(leased(lease)).collect();
                Self { writes, adds: true, ..none() }
            }
            KvOperation::Get(key) | KvOperation::StaleGet(key) => {
                Self { reads: keys(&[*key]), ..none() }
            }
            KvOperation::List | KvOperation::ListAt(_) | KvOperation::StaleListAt(_) => {
                Self { reads: vec![None], ..none() }
            }
            _ => return None,
        })
    }
}

impl AccessModel {
    fn has(&self, kind: AlarmKind) -> bool {
        self.alarms.keys().any(|alarm| alarm.kind == kind)
    }

    /// Whether a member, not a client, raised the alarm CORRUPT for the member at this place.
    pub(super) fn was_found_corrupt(&self, place: usize) -> bool {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member: ALARMED_MEMBER };
        place == place_of(NodeId(ALARMED_MEMBER)) && self.alarms.get(&alarm) == Some(&false)
    }

    /// Checks an operation against the alarms and the permissions of its author.
    pub(super) fn check(
        &self,
        operation: &KvOperation,
        keys_of: impl Fn(LeaseId) -> Vec<Vec<u8>>,
    ) -> Result<(), KvError> {
        let (author, operation) = operation.author_and_deed();
        let Some(needs) = Needs::of(operation, keys_of) else { return Ok(()) };
        let only_reads = !needs.reads.is_empty() && needs.writes.is_empty() && !needs.adds;
        if !only_reads && self.has(AlarmKind::Corrupt) {
            return Err(KvError::Corrupt);
        }
        if needs.adds && self.has(AlarmKind::NoSpace) {
            return Err(KvError::NoSpace);
        }
        if !self.auth.is_enabled() || (needs.is_compaction && *author == Author::Member) {
            return Ok(());
        }
        let user = self.user(author).map_err(|error| match error {
            AuthError::UserNotFound => AuthError::PermissionDenied,
            other => other,
        })?;
        let may_read = |key| self.may(user, key, PermissionKind::Read);
        let may_write = |key| self.may(user, key, PermissionKind::Write);
        let is_allowed = user.is_root()
            || !needs.is_compaction
                && needs.reads.iter().all(may_read)
                && needs.writes.iter().all(may_write);
        if is_allowed { Ok(()) } else { Err(AuthError::PermissionDenied.into()) }
    }

    /// Whether any permission of any role of the user includes the key.
    fn may(&self, user: &User, key: &Option<Vec<u8>>, kind: PermissionKind) -> bool {
        let roles = user.roles().iter().filter_map(|role| self.auth.role(role));
        let mut permissions = roles.flat_map(|role| role.permissions());
        let alone = |key: &Vec<u8>| KeyRange { key: key.clone(), range_end: Vec::new() };
        permissions.any(|granted| {
            (granted.kind == kind || granted.kind == PermissionKind::ReadWrite)
                && (granted.range == everything() || Some(granted.range) == key.as_ref().map(alone))
        })
    }

    fn user(&self, author: &Author) -> Result<&User, AuthError> {
        let requester = author.requester().ok_or(AuthError::UserEmpty)?;
        let since = self.valid_since.get(&requester.user).copied();
        match self.auth.user(&requester.user) {
            _ if requester.auth_revision < since.unwrap_or(self.auth.revision()) => {
                Err(AuthError::OldRevision)
            }
            user => user.ok_or(AuthError::UserNotFound),
        }
    }

    fn check_root(&self, author: &Author) -> Result<(), AuthError> {
        match self.auth.is_enabled() {
            true if !self.user(author)?.is_root() => Err(AuthError::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// Applies a change of users or alarms, and returns the expected answer; `None` for other
    /// operations.
    pub(super) fn write(&mut self, operation: &KvOperation) -> Option<KvAnswer> {
        let result = match operation {
            KvOperation::Auth(author, command) => {
                self.check_root(author).and_then(|()| self.change(command)).map(|()| true)
            }
            KvOperation::Alarm(author, action, alarm) if *author == Author::Member => {
                Ok(self.change_alarm(*action, *alarm, false))
            }
            KvOperation::Alarm(author, action, alarm) => {
                self.check_root(author).map(|()| self.change_alarm(*action, *alarm, true))
            }
            _ => return None,
        };
        let done = |succeeded| KvAnswer { succeeded, ..KvAnswer::default() };
        Some(result.map_or_else(|error| refused(error.into()), done))
    }

    fn change(&mut self, command: &AuthCommand) -> Result<(), AuthError> {
        self.auth.apply(command)?;
        match command {
            AuthCommand::UserAdd { name, .. } | AuthCommand::UserChangePassword { name, .. } => {
                self.valid_since.insert(name.clone(), self.auth.revision());
            }
            AuthCommand::UserDelete { name } => drop(self.valid_since.remove(name)),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the alarm is active now, or was until now.
    fn change_alarm(&mut self, action: AlarmAction, alarm: Alarm, by_client: bool) -> bool {
        let before = self.alarms.get(&alarm).copied();
        match action {
            AlarmAction::Activate => {
                self.alarms.insert(alarm, by_client || before == Some(true));
                true
            }
            AlarmAction::Deactivate if by_client || before == Some(false) => {
                self.alarms.remove(&alarm).is_some()
            }
            AlarmAction::Deactivate => false,
        }
    }

    /// Compares everything with what a member has.
    pub(super) fn compare(&self, auth: &Auth, alarms: &Alarms) -> Result<(), String> {
        if *auth != self.auth {
            return Err(format!("users and roles are {auth:?}, not {:?}", self.auth));
        }
        let found = alarms.iter().map(|alarm| (alarm, !alarms.clears_itself(alarm)));
        let found: BTreeMap<Alarm, bool> = found.collect();
        if found != self.alarms {
            return Err(format!("alarms are {found:?}, not {:?}", self.alarms));
        }
        Ok(())
    }
}

//! Records that are protobuf messages: `mvccpb`, `leasepb`, `authpb`, and alarms.
#![expect(missing_docs, reason = "fields have etcd's names")]

use std::string::FromUtf8Error;

/// A version of a key.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    /// The lease that the key is attached to, or 0.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// A lease.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The granted time in seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    /// The remaining time in seconds at the last checkpoint, or 0 if there was none.
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// An active alarm.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Alarm {
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    #[prost(enumeration = "AlarmKind", tag = "2")]
    pub alarm: i32,
}

/// Why an alarm is active.
#[derive(Clone, Copy, Debug, Eq, PartialEq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmKind {
    None = 0,
    NoSpace = 1,
    Corrupt = 2,
}

/// A user.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct User {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The bcrypt hash of the password.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// A name that is not UTF-8 is read with escapes such as `\xff`.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    pub options: Option<UserOptions>,
}

/// A [`User`] as it is read: etcd 3.5 and 3.6 accept names of roles that are not UTF-8.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredUser {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    password: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    roles: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserOptions>,
}

impl From<StoredUser> for User {
    fn from(StoredUser { name, password, roles, options }: StoredUser) -> Self {
        let escaped = |error: FromUtf8Error| error.as_bytes().escape_ascii().to_string();
        let roles = roles.into_iter().map(|role| String::from_utf8(role).unwrap_or_else(escaped));
        Self { name, password, roles: roles.collect(), options }
    }
}

/// How a user authenticates.
#[derive(Clone, Copy, Eq, PartialEq, prost::Message)]
pub struct UserOptions {
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// A role.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Role {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub key_permission: Vec<Permission>,
}

/// A permission for a range of keys.
#[derive(Clone, Eq, PartialEq, prost::Message)]
pub struct Permission {
    #[prost(enumeration = "PermissionKind", tag = "1")]
    pub perm_type: i32,
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// What a permission allows.
#[derive(Clone, Copy, Debug, Eq, PartialEq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum PermissionKind {
    Read = 0,
    Write = 1,
    ReadWrite = 2,
}

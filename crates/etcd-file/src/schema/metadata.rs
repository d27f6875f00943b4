//! Everything in a database besides keys and leases. It is small, so it is read and written whole.

use std::io::{Read, Seek};

use prost::Message;
use serde::{Deserialize, Deserializer, Serialize};

use super::records::{Alarm, Role, StoredUser, User};
use super::revision::Revision;
use super::{
    ALARM, AUTH, AUTH_ENABLED, AUTH_REVISION, AUTH_ROLES, AUTH_USERS, CLUSTER, CLUSTER_VERSION,
    CONFIGURATION, CONSISTENT_INDEX, DOWNGRADE, FINISHED_COMPACTION, MEMBERS, MEMBERS_REMOVED,
    META, SCHEDULED_COMPACTION, STORAGE_VERSION, TERM,
};
use crate::bolt::{Database, Record};
use crate::error::{Error, RecordDamage};

/// The most bytes that the buckets besides `key` and `lease` have together.
const METADATA_BYTES_MAX: usize = 256 << 20;

/// Everything in a database besides keys and leases.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Metadata {
    /// The last log entry that the database includes.
    pub consistent_index: u64,
    /// The term of that entry, or 0 in databases of etcd before 3.5.
    pub term: u64,
    /// Such as `3.6.0`. Missing before etcd 3.6.
    pub storage_version: Option<String>,
    /// The revision of the last requested compaction.
    pub scheduled_compaction: Option<i64>,
    /// The revision of the last complete compaction.
    pub finished_compaction: Option<i64>,
    /// The voters and learners at the last log entry. Missing in databases of etcd before 3.5.
    pub configuration: Option<Configuration>,
    /// Such as `3.6.0`.
    pub cluster_version: Option<String>,
    /// A running downgrade.
    pub downgrade: Option<Downgrade>,
    /// The members, in the order of their hexadecimal IDs.
    pub members: Vec<Member>,
    /// The IDs of removed members, which must not return.
    pub removed_members: Vec<u64>,
    /// Active alarms.
    pub alarms: Vec<Alarm>,
    /// Whether requests need a user.
    pub is_auth_enabled: bool,
    /// Counts the changes to users and roles.
    pub auth_revision: u64,
    /// Users, in the order of their names.
    pub users: Vec<User>,
    /// Roles, in the order of their names.
    pub roles: Vec<Role>,
}

/// The configuration of the Raft group.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
#[expect(missing_docs, reason = "fields have etcd's names")]
pub struct Configuration {
    #[serde(deserialize_with = "list", skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<u64>,
    #[serde(deserialize_with = "list", skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<u64>,
    /// The voters before a change to several of them. etcd changes one at a time, so it has none.
    #[serde(deserialize_with = "list", skip_serializing_if = "Vec::is_empty")]
    pub voters_outgoing: Vec<u64>,
    #[serde(deserialize_with = "list", skip_serializing_if = "Vec::is_empty")]
    pub learners_next: Vec<u64>,
    pub auto_leave: bool,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "fields have etcd's names")]
pub struct Member {
    pub id: u64,
    #[serde(rename = "peerURLs", deserialize_with = "list", default)]
    pub peer_urls: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
    /// Empty until the member has started.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(
        rename = "clientURLs",
        deserialize_with = "list",
        default,
        skip_serializing_if = "Vec::is_empty"
    )]
    pub client_urls: Vec<String>,
}

/// The state of a downgrade.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "fields have etcd's names")]
pub struct Downgrade {
    pub target_version: String,
    #[serde(default)]
    pub enabled: bool,
}

/// Go writes an empty list as `null`.
fn list<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl<F: Read + Seek> Database<F> {
    /// Reads everything besides keys and leases.
    pub fn metadata(&mut self) -> Result<Metadata, Error> {
        let mut metadata = Metadata::default();
        let mut bytes = 0;
        let buckets: [(&'static str, Field); 8] = [
            (ALARM, |metadata, Record { key, .. }| {
                metadata.alarms.push(Alarm::decode(key)?);
                Ok(())
            }),
            (AUTH, Metadata::read_auth),
            (AUTH_ROLES, |metadata, Record { value, .. }| {
                metadata.roles.push(Role::decode(value)?);
                Ok(())
            }),
            (AUTH_USERS, |metadata, Record { value, .. }| {
                metadata.users.push(StoredUser::decode(value)?.into());
                Ok(())
            }),
            (CLUSTER, Metadata::read_cluster),
            (MEMBERS, |metadata, Record { value, .. }| {
                metadata.members.push(serde_json::from_slice(value)?);
                Ok(())
            }),
            (MEMBERS_REMOVED, |metadata, Record { key, .. }| {
                let id = std::str::from_utf8(key).ok();
                let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
                metadata.removed_members.push(id.ok_or(RecordDamage::InvalidKey)?);
                Ok(())
            }),
            (META, Metadata::read_meta),
        ];
        for (bucket, read) in buckets {
            let mut records = self.records(bucket.as_bytes())?;
            while let Some(record) = records.next_record()? {
                bytes += record.key.len() + record.value.len();
                if bytes > METADATA_BYTES_MAX {
                    return Err(Error::TooMuchMetadata { max: METADATA_BYTES_MAX });
                }
                let key = record.key;
                read(&mut metadata, record).map_err(|damage| Error::Record {
                    bucket,
                    key: key.to_vec(),
                    damage,
                })?;
            }
        }
        Ok(metadata)
    }
}

/// Reads one record into its field.
type Field = fn(&mut Metadata, Record<'_>) -> Result<(), RecordDamage>;

impl Metadata {
    /// Unknown keys belong to later versions of etcd, which older ones ignore too.
    fn read_meta(&mut self, Record { key, value }: Record<'_>) -> Result<(), RecordDamage> {
        match str::from_utf8(key) {
            Ok(CONFIGURATION) => self.configuration = Some(serde_json::from_slice(value)?),
            Ok(CONSISTENT_INDEX) => self.consistent_index = number(value)?,
            Ok(FINISHED_COMPACTION) => self.finished_compaction = Some(revision(value)?),
            Ok(SCHEDULED_COMPACTION) => self.scheduled_compaction = Some(revision(value)?),
            Ok(STORAGE_VERSION) => self.storage_version = Some(text(value)?),
            Ok(TERM) => self.term = number(value)?,
            _ => {}
        }
        Ok(())
    }

    fn read_auth(&mut self, Record { key, value }: Record<'_>) -> Result<(), RecordDamage> {
        match str::from_utf8(key) {
            Ok(AUTH_ENABLED) => self.is_auth_enabled = value == [1],
            Ok(AUTH_REVISION) => self.auth_revision = number(value)?,
            _ => {}
        }
        Ok(())
    }

    fn read_cluster(&mut self, Record { key, value }: Record<'_>) -> Result<(), RecordDamage> {
        match str::from_utf8(key) {
            Ok(CLUSTER_VERSION) => self.cluster_version = Some(text(value)?),
            Ok(DOWNGRADE) => self.downgrade = Some(serde_json::from_slice(value)?),
            _ => {}
        }
        Ok(())
    }
}

fn number(value: &[u8]) -> Result<u64, RecordDamage> {
    value.try_into().map(u64::from_be_bytes).map_err(|_| RecordDamage::InvalidValue)
}

fn revision(value: &[u8]) -> Result<i64, RecordDamage> {
    let (revision, _) = Revision::parse(value).ok_or(RecordDamage::InvalidValue)?;
    Ok(revision.main)
}

fn text(value: &[u8]) -> Result<String, RecordDamage> {
    String::from_utf8(value.to_vec()).map_err(|_| RecordDamage::InvalidValue)
}

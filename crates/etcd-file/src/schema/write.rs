//! Writes etcd's buckets.

use std::collections::BTreeMap;

use prost::Message;

use super::metadata::Metadata;
use super::records::Lease;
use super::revision::TOMBSTONE;
use super::revision::{KeyRecord, Revision};
use super::{
    ALARM, AUTH, AUTH_ENABLED, AUTH_REVISION, AUTH_ROLES, AUTH_USERS, CLUSTER, CLUSTER_VERSION,
    CONFIGURATION, CONSISTENT_INDEX, DOWNGRADE, FINISHED_COMPACTION, KEY, LEASE, MEMBERS,
    MEMBERS_REMOVED, META, SCHEDULED_COMPACTION, STORAGE_VERSION, TERM,
};
use crate::bolt::Writer;
use crate::error::Error;

/// Records that are sorted before they are written.
type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

impl Writer<'_> {
    /// Writes the whole content of an etcd.
    ///
    /// `keys` are in the order of their revisions, and `leases` in the order of their IDs, with
    /// negative IDs after all others.
    pub fn write_etcd<E: From<Error>>(
        &mut self,
        metadata: &Metadata,
        keys: impl IntoIterator<Item = Result<KeyRecord, E>>,
        leases: impl IntoIterator<Item = Result<Lease, E>>,
    ) -> Result<(), E> {
        self.small(ALARM, metadata.alarm_bucket())?;
        self.small(AUTH, metadata.auth_bucket())?;
        let roles = metadata.roles.iter();
        self.small(
            AUTH_ROLES,
            roles.map(|role| (role.name.clone(), role.encode_to_vec())).collect(),
        )?;
        let users = metadata.users.iter();
        self.small(
            AUTH_USERS,
            users.map(|user| (user.name.clone(), user.encode_to_vec())).collect(),
        )?;
        self.small(CLUSTER, metadata.cluster_bucket())?;

        self.begin_bucket(KEY.as_bytes())?;
        let mut value = Vec::new();
        for record in keys {
            let record = record?;
            value.clear();
            record.kv.encode(&mut value).expect("a vector has room");
            let mut key = record.revision.to_key();
            key.extend(record.is_tombstone.then_some(TOMBSTONE));
            self.add(&key, &value)?;
        }
        self.begin_bucket(LEASE.as_bytes())?;
        for lease in leases {
            let lease = lease?;
            self.add(&lease.id.to_be_bytes(), &lease.encode_to_vec())?;
        }

        self.small(MEMBERS, metadata.members_bucket())?;
        let removed = metadata.removed_members.iter();
        let removed = removed.map(|id| (member_key(*id), b"removed".to_vec())).collect();
        self.small(MEMBERS_REMOVED, removed)?;
        self.small(META, metadata.meta_bucket())?;
        Ok(())
    }

    fn small(&mut self, name: &str, bucket: Bucket) -> Result<(), Error> {
        self.begin_bucket(name.as_bytes())?;
        for (key, value) in bucket {
            self.add(&key, &value)?;
        }
        Ok(())
    }
}

impl Metadata {
    fn alarm_bucket(&self) -> Bucket {
        self.alarms.iter().map(|alarm| (alarm.encode_to_vec(), Vec::new())).collect()
    }

    fn auth_bucket(&self) -> Bucket {
        let revision = self.auth_revision.to_be_bytes().to_vec();
        [(AUTH_ENABLED.into(), vec![self.is_auth_enabled.into()]), (AUTH_REVISION.into(), revision)]
            .into()
    }

    fn cluster_bucket(&self) -> Bucket {
        let mut bucket = Bucket::new();
        if let Some(version) = &self.cluster_version {
            bucket.insert(CLUSTER_VERSION.into(), version.clone().into());
        }
        if let Some(downgrade) = &self.downgrade {
            bucket.insert(DOWNGRADE.into(), json(downgrade));
        }
        bucket
    }

    fn members_bucket(&self) -> Bucket {
        self.members.iter().map(|member| (member_key(member.id), json(member))).collect()
    }

    fn meta_bucket(&self) -> Bucket {
        let mut bucket = Bucket::new();
        if let Some(configuration) = &self.configuration {
            bucket.insert(CONFIGURATION.into(), json(configuration));
        }
        bucket.insert(CONSISTENT_INDEX.into(), self.consistent_index.to_be_bytes().into());
        let compactions = [
            (FINISHED_COMPACTION, self.finished_compaction),
            (SCHEDULED_COMPACTION, self.scheduled_compaction),
        ];
        for (name, revision) in compactions {
            if let Some(main) = revision {
                bucket.insert(name.into(), Revision { main, sub: 0 }.to_key());
            }
        }
        if let Some(version) = &self.storage_version {
            bucket.insert(STORAGE_VERSION.into(), version.clone().into());
        }
        if self.term > 0 {
            bucket.insert(TERM.into(), self.term.to_be_bytes().into());
        }
        bucket
    }
}

fn member_key(id: u64) -> Vec<u8> {
    format!("{id:x}").into()
}

fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("structs with numbers and texts are valid JSON")
}

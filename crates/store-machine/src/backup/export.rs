//! Writes the content of a database as a snapshot file of etcd.

use std::io::{ErrorKind, Write};
use std::sync::Arc;

use quorate_etcd_file as etcd;
use quorate_kv::auth::{Auth, PermissionKind};
use quorate_kv::{KeptLease, KvEvent, LeaseId, RecordId, Revision};
use quorate_store::{Export, Position, Store, StoreError};
use thiserror::Error;

use super::credentials::CredentialRevisions;
use crate::alarms::AlarmKind;
use crate::error::MachineError;
use crate::guard::Guard;

/// The durable content of a database, which later changes do not affect.
///
/// Until it is dropped, the store cannot reuse the space that compaction frees.
#[derive(Debug)]
pub struct Backup {
    content: Export,
    metadata: etcd::Metadata,
    credentials: CredentialRevisions,
    leases: Vec<(LeaseId, KeptLease)>,
}

/// What the database itself does not know about its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The members. A restore replaces them.
    pub members: Vec<etcd::Member>,
    /// The version of etcd whose format the file has, such as `3.7.0`.
    pub version: String,
}

/// Why a backup cannot be made.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store has data of a later version.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// A record does not fit into the format, or the output failed.
    #[error(transparent)]
    File(#[from] etcd::Error),
}

impl Backup {
    /// Fixes the durable content of a store.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn new(store: &Arc<Store>, cluster: ClusterInfo) -> Result<Self, BackupError> {
        let content = store.export()?;
        let guard = Guard::read(&content.system())?;
        let leases = content.leases()?;
        let metadata = metadata(&content, &guard, cluster);
        Ok(Self { content, metadata, credentials: CredentialRevisions::of(guard.auth()), leases })
    }

    /// The position in the log that the backup reaches.
    pub fn position(&self) -> &Position {
        self.content.position()
    }

    /// Reads everything once, to find the length of the file.
    ///
    /// # Errors
    /// The store cannot be read, or the backup is no longer wanted.
    pub fn measure(&self, is_wanted: &dyn Fn() -> bool) -> Result<etcd::Layout, BackupError> {
        etcd::Layout::measure(|writer| self.fill(writer, is_wanted))
    }

    /// Writes the snapshot file, with its checksum at the end.
    ///
    /// # Errors
    /// The store cannot be read, or `out` fails.
    pub fn write(&self, layout: &etcd::Layout, out: &mut dyn Write) -> Result<(), BackupError> {
        layout.write_snapshot(out, |writer| self.fill(writer, &|| true))
    }

    fn fill(
        &self,
        writer: &mut etcd::Writer<'_>,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<(), BackupError> {
        let records = self.content.records().map(|record| {
            if !is_wanted() {
                return Err(etcd::Error::Write(ErrorKind::BrokenPipe.into()).into());
            }
            let (id, event) = record?;
            Ok::<_, BackupError>(key_record(id, event))
        });
        let leases = self.leases.iter().map(|(id, kept)| {
            Ok(etcd::Lease { id: id.0, ttl: kept.ttl_seconds, remaining_ttl: 0 })
        });
        writer.write_etcd(&self.metadata, records, leases)?;
        self.credentials.write(writer, &self.metadata)?;
        let items = self.content.items()?;
        if !items.is_empty() {
            writer.begin_bucket(super::REGISTRY_BUCKET)?;
        }
        Ok(items.iter().try_for_each(|(name, content)| writer.add(name, content))?)
    }
}

fn metadata(content: &Export, guard: &Guard, cluster: ClusterInfo) -> etcd::Metadata {
    let auth = guard.auth();
    let (position, state) = (content.position(), content.state());
    let compacted = (state.compact_revision >= Revision(0)).then_some(state.compact_revision.0);
    // If some records of the compaction are still there, etcd has to compact again.
    let is_compacted = state.compacted_before.main >= state.compact_revision;
    let ClusterInfo { members, version } = cluster;
    let ids = |is_learner| {
        let chosen = members.iter().filter(move |member| member.is_learner == is_learner);
        chosen.map(|member| member.id).collect()
    };
    etcd::Metadata {
        consistent_index: position.index,
        term: position.term,
        storage_version: Some(version.clone()),
        scheduled_compaction: compacted,
        finished_compaction: compacted.filter(|_| is_compacted),
        configuration: Some(etcd::Configuration {
            voters: ids(false),
            learners: ids(true),
            ..Default::default()
        }),
        cluster_version: Some(version),
        members,
        alarms: alarms(guard),
        is_auth_enabled: auth.is_enabled(),
        auth_revision: auth.revision(),
        users: users(auth),
        roles: roles(auth),
        ..Default::default()
    }
}

/// The alarms that only a client can clear. The others describe a member, and the members of a
/// restored cluster raise their own.
fn alarms(guard: &Guard) -> Vec<etcd::Alarm> {
    let lasting = guard.alarms().iter().filter(|alarm| !guard.alarms().clears_itself(*alarm));
    let alarms = lasting.map(|alarm| {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => etcd::AlarmKind::NoSpace,
            AlarmKind::Corrupt => etcd::AlarmKind::Corrupt,
        };
        etcd::Alarm { member_id: alarm.member, alarm: kind.into() }
    });
    alarms.collect()
}

fn users(auth: &Auth) -> Vec<etcd::User> {
    let users = auth.users().iter().map(|(name, user)| etcd::User {
        name: name.clone().into(),
        password: user.password().map(|hash| hash.as_str().into()).unwrap_or_default(),
        roles: user.roles().iter().cloned().collect(),
        options: Some(etcd::UserOptions { no_password: user.password().is_none() }),
    });
    users.collect()
}

fn roles(auth: &Auth) -> Vec<etcd::Role> {
    let roles = auth.roles().iter().map(|(name, role)| {
        let permissions = role.permissions().map(|permission| {
            let kind = match permission.kind {
                PermissionKind::Read => etcd::PermissionKind::Read,
                PermissionKind::Write => etcd::PermissionKind::Write,
                PermissionKind::ReadWrite => etcd::PermissionKind::ReadWrite,
            };
            let range = permission.range;
            etcd::Permission { perm_type: kind.into(), key: range.key, range_end: range.range_end }
        });
        etcd::Role { name: name.clone().into(), key_permission: permissions.collect() }
    });
    roles.collect()
}

fn key_record(id: RecordId, event: KvEvent) -> etcd::KeyRecord {
    let revision = etcd::Revision { main: id.main.0, sub: id.sub.into() };
    let is_tombstone = matches!(event, KvEvent::Delete { .. });
    let kv = match event {
        KvEvent::Put(record) => {
            let record = Arc::unwrap_or_clone(record);
            etcd::KeyValue {
                key: record.key,
                create_revision: record.create_revision.0,
                mod_revision: record.mod_revision.0,
                version: record.version,
                value: record.value,
                lease: record.lease.0,
            }
        }
        KvEvent::Delete { key, .. } => etcd::KeyValue { key: key.to_vec(), ..Default::default() },
    };
    etcd::KeyRecord { revision, is_tombstone, kv }
}

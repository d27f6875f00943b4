//! The Maintenance service. Missing: downgrades.

use std::sync::Arc;

use quorate_kv::Revision;
use quorate_kv::auth::AuthError;
use quorate_raft::NodeId;
use quorate_store_service::admission::Turns;
use quorate_store_service::members::Members;
use quorate_store_service::problems::{Notes, problems};
use quorate_store_service::{Consistency, Gate, Limit, ServiceError};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::access::Access;
use super::backup::Backups;
use super::callers::Caller;
use super::defragment::Defragmenter;
use super::delegate::delegate;
use super::downgrade;
use super::error::{ApiError, Reply, etcd_text, to_status};
use super::gate::{EtcdGate, use_users_format};
use super::hash::hash;
use crate::machine::{
    Alarm, AlarmAction, AlarmKind, Applied, Author, Command, KvMachine, USERS_LEVEL,
};
use crate::proto::etcdserverpb as wire;

/// Smallest reported size of the database. etcd's is never empty, and etcdctl divides by it.
const DB_SIZE_BYTES_MIN: i64 = 1;

/// Alarms that clients can raise. They may name any member, and each change rewrites all of them.
const ALARMS_MAX: usize = 256;

/// With this metadata, a status also lists problems that hinder no client. Other tools would take
/// them for failures.
pub const NOTES_HEADER: &str = "quorate-notes";

/// The type of the alarm LOST_WRITES, far from etcd's types. Only a request with this type lists or
/// clears that alarm, and only at the member that receives it.
pub const LOST_WRITES_TYPE: i32 = 1001;

pub(super) struct MaintenanceService {
    pub(super) gate: Arc<Gate>,
    pub(super) backups: Backups,
    pub(super) activations: Turns,
    pub(super) defragmenter: Defragmenter,
}

/// The name of an alarm in etcd's API.
pub(crate) fn alarm_name(kind: AlarmKind) -> &'static str {
    alarm_type(kind).as_str_name()
}

fn alarm_type(kind: AlarmKind) -> wire::AlarmType {
    match kind {
        AlarmKind::NoSpace => wire::AlarmType::Nospace,
        AlarmKind::Corrupt => wire::AlarmType::Corrupt,
    }
}

fn alarm_to_wire(Alarm { kind, member }: Alarm) -> wire::AlarmMember {
    wire::AlarmMember { member_id: member, alarm: alarm_type(kind).into() }
}

impl MaintenanceService {
    /// The active alarms, of one kind or all. Every user may see them; as in etcd, a verified
    /// certificate suffices.
    async fn alarms(
        &self,
        author: Author,
        kind: Option<AlarmKind>,
    ) -> Result<Vec<Alarm>, ApiError> {
        let read = move |machine: &KvMachine| {
            match machine.auth().check_requester(author.requester()) {
                Ok(_) | Err(AuthError::NotEnabled | AuthError::UserNotFound) => {}
                Err(error) => return Err(error),
            }
            let alarms = machine.alarms().iter();
            Ok(alarms.filter(|alarm| kind.is_none_or(|kind| kind == alarm.kind)).collect())
        };
        Ok(self.gate.read(Consistency::Linearizable, read).await??)
    }

    /// Raises or clears an alarm. Returns it if it is active now or was until now. Without a kind,
    /// nothing happens, as in etcd.
    async fn change_alarm(
        &self,
        author: Author,
        action: AlarmAction,
        kind: Option<AlarmKind>,
        member: u64,
    ) -> Result<Option<Alarm>, Status> {
        let who = author.clone();
        let look = move |machine: &KvMachine| {
            machine.auth().check_root(who.requester())?;
            Ok::<_, AuthError>((
                machine.format_level() >= USERS_LEVEL,
                Arc::clone(machine.alarms()),
            ))
        };
        let _turn = match action {
            AlarmAction::Activate => {
                Some(self.activations.take(&self.gate).await.map_err(to_status)?)
            }
            AlarmAction::Deactivate => None,
        };
        let (has_alarms, active) = self
            .gate
            .read(Consistency::Linearizable, look)
            .await
            .map_err(to_status)?
            .map_err(to_status)?;
        let Some(kind) = kind else { return Ok(None) };
        if !has_alarms {
            if action == AlarmAction::Deactivate {
                return Ok(None);
            }
            use_users_format(&self.gate, "alarms").await?;
        }
        let alarm = Alarm { kind, member };
        let is_new = action == AlarmAction::Activate && active.iter().all(|other| other != alarm);
        if is_new && active.iter().count() >= ALARMS_MAX {
            return Err(to_status(ServiceError::Limit(Limit::Alarms)));
        }
        match self
            .gate
            .propose(&Command::Alarm { author, action, alarm })
            .await
            .map_err(to_status)?
        {
            Applied::Alarm(alarm) => Ok(alarm),
            _ => Ok(None),
        }
    }

    /// Lists or clears this member's alarm LOST_WRITES. Returns it if it was active until now.
    fn lost_writes(&self, action: Option<AlarmAction>) -> Result<Vec<wire::AlarmMember>, Status> {
        let info = self.gate.info();
        if !info.lost_writes.is_active() {
            return Ok(Vec::new());
        }
        if action == Some(AlarmAction::Deactivate) {
            info.lost_writes.disarm().map_err(|error| {
                Status::internal(format!("quorate: cannot remove the file lost-writes: {error}"))
            })?;
        }
        Ok(vec![wire::AlarmMember { member_id: info.member_id.0, alarm: LOST_WRITES_TYPE }])
    }
}

/// The response of a method that is not implemented yet.
fn not_implemented(method: &str) -> Status {
    Status::unimplemented(format!("quorate: {method} is not implemented by this version"))
}

/// etcd's storage version, which has no patch level: "3.7.0" for "3.7.1".
pub(crate) fn storage_version(version: &str) -> String {
    match version.rsplit_once('.') {
        Some((minor, _patch)) => format!("{minor}.0"),
        None => version.to_owned(),
    }
}

impl wire::maintenance_server::Maintenance for MaintenanceService {
    type SnapshotStream = BoxStream<wire::SnapshotResponse>;

    delegate! { MaintenanceService:
        status(wire::StatusRequest) -> wire::StatusResponse;
        alarm(wire::AlarmRequest) -> wire::AlarmResponse;
        defragment(wire::DefragmentRequest) -> wire::DefragmentResponse;
        hash(wire::HashRequest) -> wire::HashResponse;
        hash_kv(wire::HashKvRequest) -> wire::HashKvResponse;
        snapshot(wire::SnapshotRequest) -> BoxStream<wire::SnapshotResponse>;
        move_leader(wire::MoveLeaderRequest) -> wire::MoveLeaderResponse;
        downgrade(wire::DowngradeRequest) -> wire::DowngradeResponse;
    }
}

impl MaintenanceService {
    /// Answers from this member alone, so that it works when no other member does.
    async fn status(&self, request: Request<wire::StatusRequest>) -> Reply<wire::StatusResponse> {
        let own = self.gate.info().member_id;
        let read = move |machine: &KvMachine| {
            let alarms: Vec<Alarm> = machine.alarms().iter().collect();
            ((machine.kv().revision(), alarms), Arc::clone(machine.store()), Members::of(machine))
        };
        let ((revision, alarms), store, members) =
            self.gate.read(Consistency::Stale, read).await.map_err(to_status)?;
        self.gate.check_access(Access::User, &Caller::of(&request).author().map_err(to_status)?)?;
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX).max(DB_SIZE_BYTES_MIN);
        let db_size_in_use = bytes(store.record_bytes());
        let db_size = bytes(store.disk_bytes());
        let status = self.gate.status();
        let info = self.gate.info();
        let has_notes = request.metadata().contains_key(NOTES_HEADER);
        let notes = if has_notes { Notes::Included } else { Notes::Omitted };
        let errors = problems(self.gate.handle(), info, &members, &alarms, notes);
        Ok(Response::new(wire::StatusResponse {
            header: self.gate.header(revision),
            version: info.emulated_version.clone(),
            db_size,
            leader: status.role.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit.0,
            raft_term: status.role.term.0,
            raft_applied_index: status.applied.0,
            errors,
            db_size_in_use,
            is_learner: members.is_learner(own),
            storage_version: storage_version(&info.emulated_version),
            db_size_quota: info.limits.quota_bytes,
            downgrade_info: Some(wire::DowngradeInfo::default()),
        }))
    }

    async fn alarm(&self, request: Request<wire::AlarmRequest>) -> Reply<wire::AlarmResponse> {
        use wire::alarm_request::AlarmAction as Action;
        let (author, request) = self.gate.admit(request).await?;
        let member = request.member_id;
        let kind = match wire::AlarmType::try_from(request.alarm) {
            Ok(wire::AlarmType::Nospace) => Some(AlarmKind::NoSpace),
            Ok(wire::AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
            Ok(wire::AlarmType::None) | Err(_) => None,
        };
        let action = match Action::try_from(request.action) {
            Ok(Action::Get) => None,
            Ok(Action::Activate) => Some(AlarmAction::Activate),
            Ok(Action::Deactivate) => Some(AlarmAction::Deactivate),
            Err(_) => return Err(ApiError::UnknownMethod.into()),
        };
        let alarms = match action {
            None => self.alarms(author, kind).await?,
            Some(action) => {
                let changed = self.change_alarm(author, action, kind, member).await?;
                changed.into_iter().collect()
            }
        };
        let alarms = match request.alarm {
            // As for any unknown type, the calls above have checked the user and changed nothing.
            LOST_WRITES_TYPE => self.lost_writes(action)?,
            _ => alarms.into_iter().map(alarm_to_wire).collect(),
        };
        let header =
            self.gate.header(self.gate.revision(Consistency::Stale).await.map_err(to_status)?);
        Ok(Response::new(wire::AlarmResponse { header, alarms }))
    }

    async fn defragment(
        &self,
        request: Request<wire::DefragmentRequest>,
    ) -> Reply<wire::DefragmentResponse> {
        self.gate.admit(request).await?;
        self.defragmenter.run(Arc::clone(&self.gate)).await?;
        Ok(Response::new(wire::DefragmentResponse::default()))
    }

    async fn hash(&self, request: Request<wire::HashRequest>) -> Reply<wire::HashResponse> {
        let (author, _) = self.gate.admit(request).await?;
        let hash = hash(&self.gate, Revision(0)).await.map_err(to_status)?;
        self.gate.check_access(Access::Root, &author)?;
        let header = self.gate.header(hash.revision);
        Ok(Response::new(wire::HashResponse { header, hash: hash.value }))
    }

    async fn hash_kv(&self, request: Request<wire::HashKvRequest>) -> Reply<wire::HashKvResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let hash = hash(&self.gate, Revision(request.revision)).await.map_err(to_status)?;
        self.gate.check_access(Access::Root, &author)?;
        Ok(Response::new(wire::HashKvResponse {
            header: self.gate.header(hash.revision),
            hash: hash.value,
            compact_revision: hash.compact_revision.0,
            hash_revision: hash.at.0,
        }))
    }

    async fn snapshot(
        &self,
        request: Request<wire::SnapshotRequest>,
    ) -> Reply<BoxStream<wire::SnapshotResponse>> {
        let (author, _) = self.gate.admit(request).await?;
        if self.gate.is_following() {
            // Not `Unavailable`, because etcd's client would repeat the request without a limit.
            return Err(Status::failed_precondition(etcd_text(quorate_kv::KvError::Following)));
        }
        Ok(Response::new(self.backups.start(Arc::clone(&self.gate), author).await?))
    }

    async fn move_leader(
        &self,
        request: Request<wire::MoveLeaderRequest>,
    ) -> Reply<wire::MoveLeaderResponse> {
        let (_, request) = self.gate.admit(request).await?;
        self.gate.move_leader(NodeId(request.target_id)).await.map_err(to_status)?;
        // etcd, too, sends no header here.
        Ok(Response::new(wire::MoveLeaderResponse { header: None }))
    }

    /// Cancelling always succeeds, as in etcd when no downgrade has begun.
    async fn downgrade(
        &self,
        request: Request<wire::DowngradeRequest>,
    ) -> Reply<wire::DowngradeResponse> {
        use wire::downgrade_request::DowngradeAction;
        let (_, request) = self.gate.admit(request).await?;
        let action = DowngradeAction::try_from(request.action);
        let action = action.map_err(|_| ApiError::UnknownMethod)?;
        let current = &self.gate.info().emulated_version;
        if action != DowngradeAction::Cancel {
            downgrade::validate(&request.version, current)?;
        }
        if action == DowngradeAction::Enable {
            return Err(not_implemented("Downgrade"));
        }
        let header = self
            .gate
            .header(self.gate.revision(Consistency::Linearizable).await.map_err(to_status)?);
        let version = downgrade::cluster_version(current);
        Ok(Response::new(wire::DowngradeResponse { header, version }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_version_has_no_patch_level() {
        assert_eq!(storage_version("3.7.1"), "3.7.0");
        assert_eq!(storage_version("odd"), "odd");
    }
}

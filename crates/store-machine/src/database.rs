//! The replicated state machine: the key-value store, users and alarms, and the attributes that
//! members publish. All but the keys are rows of the same store.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_disk::Disk;
use quorate_kv::auth::Auth;
use quorate_kv::{Command as StoreCommand, Copied, HistoryError, Kv, KvConfig, KvError, Revision};
use quorate_raft::{Configuration, EntryId, LogIndex, NodeId, Recovered, RequestId, SnapshotMeta};
use quorate_registry::{Command as RegistryCommand, Failure, Registry};
use quorate_replica::repair::Mender;
use quorate_replica::{Background, BoxedJob, Job, SnapshotSource, StateMachine};
use quorate_store::{
    Identity, LogExtent, Opened, Store, StoreConfig, StoreDone, StoreError, StoreJob, StoredKv,
};

use super::alarms::{Alarm, Alarms};
use super::author::Author;
use super::backup::RAISED_REVISION_MAX;
use super::command::{Command, MemberAttributes, Publication, UNSTARTED_LEVEL};
use super::error::MachineError;
use super::fingerprints::{Checksums, Fingerprints};
use super::guard::Guard;
use super::hooks::Hooks;
use super::mending::StoreMender;
use super::mirror;
use super::recent::RecentKeys;
use super::rows::{self, MEMBERS_ROW, Members};
use super::snapshots::{Snapshots, Staged};
use super::warming::Warming;

/// The key-value store as a replicated state machine, with the hooks of its host.
#[derive(Debug)]
pub struct Database<H = ()> {
    pub(super) stored: StoredKv,
    /// The members, as of the last entry applied.
    configuration: Configuration,
    members: Members,
    /// Whether `members` has changed since the last flush.
    members_changed: bool,
    /// Whether the format level has risen since the last flush. An earlier program refuses only a
    /// level that it finds in the store, so the next flush must not wait for its interval.
    level_has_risen: bool,
    pub(super) guard: Guard,
    registry: Registry,
    fingerprints: Fingerprints,
    snapshots: Arc<Snapshots>,
    pub(super) warming: Warming,
    recent: RecentKeys,
    done: DoneJobs,
    /// Whether the store thread has a job of `background`. Later jobs wait in `jobs`.
    job_under_way: bool,
    jobs: VecDeque<DatabaseJob>,
    /// The last finished compaction that was reported to the hooks.
    compacted: Revision,
    hooks: H,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The response of the store.
    Kv(quorate_kv::Response),
    /// The member's attributes were stored.
    MemberPublished,
    /// Users and roles were changed, or were as requested.
    Auth,
    /// The alarm, if it is active now or was until now.
    Alarm(Option<Alarm>),
    /// The response of the registry.
    Registry(quorate_registry::Outcome),
    /// The command has no result.
    Done,
    /// The results of the writes of a batch, in their order.
    Batch(Vec<Result<Self, KvError>>),
}

/// The limits of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseConfig {
    /// The part in memory.
    pub kv: KvConfig,
    /// The part on disk.
    pub store: StoreConfig,
}

/// Results of the store thread.
type DoneJobs = Arc<Mutex<Vec<StoreDone>>>;

/// Locks a mutex. A panic elsewhere leaves its value consistent, because each change here is one
/// step.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A job for the store thread.
#[derive(Debug)]
struct DatabaseJob {
    job: StoreJob,
    done: DoneJobs,
}

impl Job for DatabaseJob {
    type Error = MachineError;

    fn run(self: Box<Self>) -> Result<(), MachineError> {
        let done = self.job.run()?;
        lock(&self.done).push(done);
        Ok(())
    }
}

impl<H: Hooks> Database<H> {
    /// Opens the store in the directory `root`, or creates it. `recovered` describes its log.
    /// Returns the database, the index of the last applied entry, and warnings for the operator.
    ///
    /// # Errors
    /// The store cannot be used, or does not fit the log. Nothing was changed.
    pub fn open(
        disk: Arc<dyn Disk>,
        root: &Path,
        identity: Identity,
        recovered: &Recovered,
        config: DatabaseConfig,
    ) -> Result<(Self, LogIndex, Vec<StoreError>), MachineError> {
        let Opened { stored, warnings } = with_log_extent(recovered, |log| {
            StoredKv::open(disk, root, identity, log, config.store, config.kv)
        })?;
        let applied = LogIndex(stored.store().position().index);
        Ok((Self::load(stored, recovered)?, applied, warnings))
    }

    /// Reads everything but the keys from the store.
    pub(super) fn load(stored: StoredKv, recovered: &Recovered) -> Result<Self, MachineError> {
        let system = stored.store().system();
        let (members, guard) = (Members::read(&system)?, Guard::read(&system)?);
        let position = stored.store().position();
        let configuration = match position.index {
            0 => recovered.snapshot.configuration.clone(),
            _ => rows::snapshot_meta(&position)?.configuration,
        };
        let registry = rows::registry(stored.store().export()?.items()?)?;
        let mut database = Self {
            configuration,
            members,
            members_changed: false,
            level_has_risen: false,
            fingerprints: first_fingerprint(&stored, &registry, &guard),
            guard,
            registry,
            snapshots: Arc::new(Snapshots::new::<H>(&stored)),
            warming: Warming::default(),
            recent: RecentKeys::default(),
            done: Arc::default(),
            job_under_way: false,
            jobs: VecDeque::new(),
            compacted: Revision(-1),
            hooks: H::new(stored.kv()),
            stored,
        };
        database.show_state();
        database.note_compaction();
        Ok(database)
    }

    /// The part of the store in memory.
    pub fn kv(&self) -> &Kv {
        self.stored.kv()
    }

    /// The keys, sessions and catalog of service discovery.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The part of the store on disk.
    pub fn store(&self) -> &Arc<Store> {
        self.stored.store()
    }

    /// Prepares to give the free space in the store's file back to the disk.
    pub fn defragmentation(&self) -> quorate_store::Defragmentation {
        quorate_store::Defragmentation::of(&self.stored)
    }

    /// As [`StoredKv::checkpoint_revision`].
    pub fn checkpoint_revision(&self) -> Option<Revision> {
        self.stored.checkpoint_revision()
    }

    /// The size that a [`Quota`](super::Quota) limits: all data that can still be read, including
    /// old revisions that were not compacted. Reads no file. Members may differ for a while,
    /// because each removes compacted records in its own time.
    pub fn used_bytes(&self) -> u64 {
        self.stored.used_bytes() + self.registry.stored_bytes()
    }

    /// The members of the group, as of the last entry applied.
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// The attributes that the member published; `None` if there are none yet.
    pub fn member(&self, id: NodeId) -> Option<&MemberAttributes> {
        self.members.attributes.get(&id)
    }

    /// Whether the member has published these attributes and this format level last.
    pub fn has_published(&self, publication: &Publication) -> bool {
        let Publication { attributes, format_level, asks_for_levels: _ } = publication;
        let id = NodeId(attributes.member_id);
        let level = self.members.levels.get(&id).copied().unwrap_or(0);
        self.member(id) == Some(attributes) && level == *format_level
    }

    /// The format level of the cluster. It rises once all members support the next one, and never
    /// falls.
    pub fn format_level(&self) -> u8 {
        self.members.format_level
    }

    /// The latest level of a [`Command::RequireLevel`]. No earlier program can apply the log this far.
    pub fn required_level(&self) -> u8 {
        self.members.required_level
    }

    /// The format level as of the last finished flush. Programs below it refuse the store.
    pub fn stored_format_level(&self) -> u8 {
        Members::read(&self.store().system()).map_or(0, |members| members.format_level)
    }

    /// The attributes that the members published.
    pub fn members(&self) -> &BTreeMap<NodeId, MemberAttributes> {
        &self.members.attributes
    }

    /// The users and roles. A copy stays as it is when they change.
    pub fn auth(&self) -> &Arc<Auth> {
        self.guard.auth()
    }

    /// The active alarms. A copy stays as it is when they change.
    pub fn alarms(&self) -> &Arc<Alarms> {
        self.guard.alarms()
    }

    /// The checksums after recent entries, to compare members.
    pub fn fingerprints(&self) -> &Fingerprints {
        &self.fingerprints
    }

    /// The host's hooks.
    pub fn hooks(&self) -> &H {
        &self.hooks
    }

    /// The host's hooks, mutable, together with the store.
    pub fn hooks_and_kv(&mut self) -> (&mut H, &Kv) {
        (&mut self.hooks, self.stored.kv())
    }

    /// As [`Kv::limit_cache`]. An installed snapshot begins with the configured limit again.
    pub fn limit_cache(&mut self, bytes_max: usize) -> bool {
        self.stored.limit_cache(bytes_max)
    }

    /// The view of recently used keys, for reads on other threads.
    pub fn recent_keys(&self) -> &RecentKeys {
        &self.recent
    }

    /// Passes a state that was just loaded to the view and the hooks.
    fn show_state(&mut self) {
        self.recent.clear(self.kv().revision());
        self.hooks.registry_loaded(&self.registry);
        self.show_auth();
        self.show_alarms();
        self.show_following();
    }

    pub(super) fn show_auth(&mut self) {
        self.recent.set_guard(self.auth(), self.check_own_data().is_err());
        self.hooks.auth_changed(self.guard.auth());
    }

    fn show_alarms(&mut self) {
        self.recent.set_guard(self.auth(), self.check_own_data().is_err());
        self.hooks.alarms_changed(self.guard.alarms());
    }

    /// Applies a command of the store if its author may do that.
    pub(super) fn apply_kv(
        &mut self,
        entry: EntryId,
        author: &Author,
        command: StoreCommand,
    ) -> Result<Result<Applied, KvError>, MachineError> {
        let allowed = self.guard.check(self.stored.kv(), author, &command);
        self.run_kv(entry, allowed.and_then(|()| mirror::check(&self.registry, &command)), command)
    }

    pub(super) fn run_kv(
        &mut self,
        entry: EntryId,
        allowed: Result<(), KvError>,
        mut command: StoreCommand,
    ) -> Result<Result<Applied, KvError>, MachineError> {
        let applied = match allowed {
            Ok(()) => self.stored.apply_taking(entry.term.0, entry.index.0, &mut command),
            Err(refused) => Ok(quorate_kv::Applied { result: Err(refused), events: Vec::new() }),
        };
        let applied = applied.map_err(|error| self.failure(error))?;
        self.record_checksums(entry);
        self.hooks.applied(&mut self.stored, entry, &command, &applied);
        self.recent.publish(self.kv().revision(), &applied.events);
        Ok(applied.result.map(Applied::Kv))
    }

    fn apply_registry(
        &mut self,
        entry: EntryId,
        command: RegistryCommand,
    ) -> Result<Result<Applied, KvError>, MachineError> {
        if let Err(refused) = self.alarms().check_change(command.adds_data()) {
            return Ok(Err(refused));
        }
        if matches!(command, RegistryCommand::Mirror(_)) && self.following().is_active() {
            return Ok(Err(KvError::Following));
        }
        if let RegistryCommand::Mirror(prefix) = &command
            && self.registry.mirror() != Some(prefix)
            && mirror::is_occupied(self.kv(), prefix)
        {
            // The command has one operation, which fails.
            let outcome = Err(vec![(0, Failure::Exists)]);
            return Ok(Ok(Applied::Registry(outcome)));
        }
        // The first row changes the version of the members' row.
        self.members_changed |= self.registry.stored_bytes() == 0;
        let (outcome, changes) = self.registry.apply(entry.term.0, command);
        if let Some(update) = mirror::update(&self.registry, &changes) {
            self.run_kv(entry, Ok(()), update)?.expect("copies have distinct keys and no leases");
        } else {
            self.record_checksums(entry);
        }
        self.hooks.registry_changed(entry, &self.registry, &changes);
        Ok(Ok(Applied::Registry(outcome)))
    }

    /// Applies a [`Command::SkipRevisions`]. No alarm refuses it.
    fn skip_revisions(&mut self, entry: EntryId, count: u64) {
        self.require_level(UNSTARTED_LEVEL);
        // While the cluster follows, etcd has numbered the lost revisions, and sends them again.
        if !self.following().is_active() {
            let current = self.kv().revision();
            let raised = current.0.saturating_add_unsigned(count).min(RAISED_REVISION_MAX);
            if raised > current.0 {
                let revision = Revision(raised);
                let gap = Copied::Records { events: Vec::new(), revision, compacted: revision };
                self.stored.apply_copy(entry.index.0, gap).expect("a compacted gap can follow");
                self.recent.clear(revision);
                self.hooks.copied(self.stored.kv());
            }
        }
        // A store that has never served Consul's API gets no row.
        if self.registry.stored_bytes() > 0 {
            self.registry.skip_indexes(count);
            self.hooks.registry_loaded(&self.registry);
        }
        self.record_checksums(entry);
    }

    pub(super) fn record_checksums(&mut self, entry: EntryId) {
        let checksums = Checksums::of(self.kv(), &self.registry, &self.guard);
        self.fingerprints.record(entry.index, checksums);
    }

    fn note_compaction(&mut self) {
        let revision = self.kv().compact_revision();
        if self.kv().compaction_is_done() && revision != self.compacted {
            self.compacted = revision;
            self.hooks.compacted(revision);
        }
    }

    /// As [`history_failure`] for this store.
    pub(super) fn failure(&self, error: HistoryError) -> MachineError {
        history_failure(self.store(), error)
    }

    fn raise_format_level(&mut self) {
        if self.members.raise_format_level(&self.configuration) {
            self.members_changed = true;
            self.level_has_risen = true;
        }
    }

    fn require_level(&mut self, level: u8) {
        if self.members.require_level(level) {
            self.members_changed = true;
            self.level_has_risen = true;
        }
    }

    fn job(&self, job: StoreJob) -> DatabaseJob {
        DatabaseJob { job, done: Arc::clone(&self.done) }
    }

    /// Passes the results of finished jobs to the store.
    fn take_done(&mut self) {
        for done in std::mem::take(&mut *lock(&self.done)) {
            self.stored.done(done);
        }
    }
}

/// Calls `open` with the store's view of this log.
pub(super) fn with_log_extent<T>(log: &Recovered, open: impl FnOnce(&LogExtent<'_>) -> T) -> T {
    let Recovered { snapshot, last, terms, .. } = log;
    let term_of = |index: u64| match terms.iter().rfind(|first| first.index.0 <= index) {
        _ if index == snapshot.last.index.0 => Some(snapshot.last.term.0),
        Some(first) if index <= last.0 => Some(first.term.0),
        _ => None,
    };
    open(&LogExtent { first: snapshot.last.index.0, last: last.0, term_of: &term_of })
}

/// The fingerprints of a state that was just loaded.
fn first_fingerprint(stored: &StoredKv, registry: &Registry, guard: &Guard) -> Fingerprints {
    let index = LogIndex(stored.store().position().index);
    Fingerprints::starting_at(index, Checksums::of(stored.kv(), registry, guard))
}

/// The reason why a record cannot be read.
pub(super) fn history_failure(store: &Store, error: HistoryError) -> MachineError {
    store.failure().map_or(MachineError::History(error), MachineError::Store)
}

impl<H: Hooks> StateMachine for Database<H> {
    type Response = H::Response;
    type Error = MachineError;
    type Staged = Staged;

    fn apply(
        &mut self,
        entry: EntryId,
        request: RequestId,
        command: &[u8],
    ) -> Result<Self::Response, MachineError> {
        let result = match Command::decode(command)? {
            Command::Kv(command) => {
                let is_own = matches!(command, StoreCommand::LeaseExpire(_));
                let author = if is_own { Author::Member } else { Author::Anonymous };
                self.apply_kv(entry, &author, command)?
            }
            Command::KvAs { author, command } => self.apply_kv(entry, &author, command)?,
            Command::Batch(writes) => self.apply_batch(entry, request.member, writes)?,
            Command::Registry(command) => self.apply_registry(entry, command)?,
            Command::Follow { author, step } => self.apply_follow(entry, &author, &step)?,
            Command::PublishMember(publication) => {
                self.members.publish(publication, command);
                self.raise_format_level();
                self.members_changed = true;
                Ok(Applied::MemberPublished)
            }
            Command::Auth { .. } if self.following().is_active() => Err(KvError::Following),
            Command::Auth { author, command } => {
                let changed = self.guard.change_auth(&author, &command);
                if changed == Ok(true) {
                    self.record_checksums(entry);
                    self.show_auth();
                }
                changed.map(|_| Applied::Auth).map_err(KvError::Auth)
            }
            Command::Alarm { author, action, alarm } => {
                let changed = self.guard.change_alarm(&author, action, alarm, &self.configuration);
                if let Ok((_, true)) = changed {
                    self.show_alarms();
                }
                changed.map(|(alarm, _)| Applied::Alarm(alarm)).map_err(KvError::Auth)
            }
            Command::Token(token) => {
                let checked = self.guard.auth().check_requester(Some(&token.requester)).map(drop);
                if checked.is_ok() {
                    self.hooks.token_made(entry, token);
                }
                checked.map(|()| Applied::Auth).map_err(KvError::Auth)
            }
            Command::RequireLevel(level) => {
                self.require_level(level);
                Ok(Applied::Done)
            }
            Command::SkipRevisions(count) => {
                self.skip_revisions(entry, count);
                Ok(Applied::Done)
            }
        };
        Ok(result.into())
    }

    fn configured(&mut self, configuration: &Configuration) {
        self.configuration = configuration.clone();
        // A removed member never returns with the same ID, so its attributes are not needed.
        self.members_changed |= self.members.keep(&self.configuration);
        self.raise_format_level();
        if self.guard.keep(&self.configuration) {
            self.show_alarms();
        }
    }

    fn digest(&self) -> u64 {
        self.kv().digest()
            ^ (u64::from(self.members.digest) << 16)
            ^ self.guard.digest()
            ^ self.registry.digest()
    }

    fn take_flush(&mut self, at: &SnapshotMeta) -> Option<BoxedJob<MachineError>> {
        self.level_has_risen = false;
        let mut system: Vec<(u64, Vec<u8>)> = self.guard.take_changed().collect();
        if std::mem::take(&mut self.members_changed) || !system.is_empty() {
            let is_guarded = !self.guard.is_empty() || self.registry.stored_bytes() > 0;
            system.push((MEMBERS_ROW, self.members.encode(is_guarded)));
        }
        let job =
            self.stored.take_flush_with(rows::position(at), system, self.registry.take_flush());
        Some(Box::new(self.job(job)))
    }

    fn flushed(&mut self) {
        self.take_done();
    }

    fn is_flush_delayed(&self) -> bool {
        self.stored.is_flush_delayed()
    }

    fn mender(&self) -> Option<Arc<dyn Mender<Self>>> {
        Some(Arc::new(StoreMender(Arc::clone(self.stored.mender()?))))
    }

    fn background(&mut self) -> Result<Background<MachineError>, MachineError> {
        self.hooks.before_background(self.stored.kv());
        self.warming.pass_to(&mut self.stored);
        if !self.job_under_way
            && let Some(job) = self.jobs.pop_front()
        {
            self.job_under_way = true;
            return Ok(Background::Job(Box::new(job)));
        }
        let step = self.stored.background().map_err(|error| self.failure(error))?;
        self.note_compaction();
        match step.job {
            Some(job) => {
                let job = self.job(job);
                self.jobs.push_back(job);
                Ok(Background::More)
            }
            None if step.more || self.hooks.idle(&mut self.stored) => Ok(Background::More),
            None if step.flush || self.level_has_risen => Ok(Background::Flush),
            None => Ok(Background::Idle),
        }
    }

    fn job_done(&mut self) {
        self.job_under_way = false;
        self.take_done();
    }

    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource<Self>>> {
        Some(Arc::clone(&self.snapshots) as Arc<dyn SnapshotSource<Self>>)
    }

    fn install(&mut self, mut staged: Staged) -> Result<(), MachineError> {
        self.registry = std::mem::take(&mut staged.registry);
        let (state, configuration, members, guard) = staged.take();
        let retire = state.install(&mut self.stored);
        self.configuration = configuration;
        self.members = members;
        self.members_changed = false;
        self.level_has_risen = false;
        self.guard = guard;
        self.snapshots.replace(&self.stored);
        // Drops the jobs and results of the replaced state.
        self.done = Arc::default();
        self.job_under_way = false;
        self.jobs.clear();
        self.jobs.push_back(self.job(retire));
        self.fingerprints = first_fingerprint(&self.stored, &self.registry, &self.guard);
        self.show_state();
        self.hooks.installed(&mut self.stored);
        self.note_compaction();
        Ok(())
    }
}

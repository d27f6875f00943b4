//! Opens a store: as it is, or so that a [`Mender`] repairs its damage.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_kv::{Kv, KvConfig, MemoryHistory, Revision};

use super::{Home, Opened, StoredKv};
use crate::config::StoreConfig;
use crate::directory::{Directory, OnDamageDo, StateName, StoreFiles};
use crate::engine::Engine;
use crate::error::{Damage, Part, StoreError};
use crate::load::{Loaded, load};
use crate::lock;
use crate::mender::{Mender, Subject};
use crate::position::{Identity, PositionRow};
use crate::start::{Accept, LogExtent, LostEnd, choose};
use crate::store::{Store, Written};

/// The name of a stand-in, which has no file.
const STAND_IN: StateName = StateName { index: u64::MAX, term: u64::MAX };

/// How [`StoredKv::open_mending`] treats what it finds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MendingStart {
    /// The log has lost entries up to this one, so a state may be at any of them.
    pub lost_through: LostEnd,
    /// What the host knows about the store.
    pub trust: Trust,
}

/// What a host knows about its store before it opens it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trust {
    /// Nothing speaks against it.
    #[default]
    Full,
    /// It has damage that a start may not see. It is rebuilt before it is used.
    Damaged,
    /// Its content is wrong. Only a peer's state may replace it, and not the member's own log.
    Wrong,
}

impl StoredKv {
    /// Opens the store in `root`. Creates it if there is none and the log has all entries. The
    /// directory stays locked until everything returned from here is dropped.
    ///
    /// If a crash interrupted an install, there are two states, and the log decides between them.
    ///
    /// # Errors
    /// [`StoreError::BeyondLog`] and [`StoreError::BehindLog`] if no state fits the log, and other
    /// errors of the directory. Only the files of interrupted writers were then removed.
    ///
    /// # Panics
    /// If a limit is 0 that must be at least 1 ([`StoreConfig`], [`KvConfig`]).
    pub fn open(
        disk: Arc<dyn Disk>,
        root: &Path,
        identity: Identity,
        log: &LogExtent<'_>,
        config: StoreConfig,
        kv_config: KvConfig,
    ) -> Result<Opened, StoreError> {
        config.check();
        let (directory, listing) = Directory::open(disk, root, OnDamageDo::Fail)?;
        let home = Home { directory, identity, config, kv_config };
        let chosen = choose(&home, &listing.states, log, Accept::InLog)?;
        home.load(chosen, &listing)
    }

    /// As [`open`](Self::open), with a [`mender`](Self::mender). Damage then fails only the reads that
    /// meet it, and delays flushes.
    ///
    /// If the state is damaged or missing, and the log has all its entries, the store begins anew.
    /// Otherwise it is an empty stand-in ([`Mender::lacks_state`]), to which the host must apply
    /// nothing. The damaged files stay until a state is installed.
    ///
    /// An intact state may be ahead of the log. The host must then doubt its promises, and begin its
    /// log again after that state.
    ///
    /// # Errors
    /// As there, except for damage and [`StoreError::BehindLog`]. [`StoreError::BeyondLog`] if a state
    /// is both damaged and ahead of the log.
    ///
    /// # Panics
    /// As there.
    pub fn open_mending(
        disk: Arc<dyn Disk>,
        root: &Path,
        identity: Identity,
        log: &LogExtent<'_>,
        start: MendingStart,
        config: StoreConfig,
        kv_config: KvConfig,
    ) -> Result<Opened, StoreError> {
        config.check();
        let (directory, listing) = Directory::open(disk, root, OnDamageDo::Mend)?;
        let home = Home { directory, identity, config, kv_config };
        let lost_through = start.lost_through;
        let chosen = choose(&home, &listing.states, log, Accept::Mending { lost_through })
            .map_err(|error| without_unrecorded_state(error, &listing));
        let state = chosen.clone().ok().flatten();
        let ahead = state.as_ref().filter(|(_, it)| !log.has_held(&it.position(), lost_through));
        let beyond_log = ahead.map(|(_, store)| log.refuse(store));
        let state = state.filter(|_| start.trust != Trust::Wrong);
        let distrusted =
            StoreError::Corrupt { file: root.into(), part: Part::File, damage: Damage::Reported };
        let loaded = chosen.and_then(|chosen| match start.trust {
            Trust::Full => home.load(chosen, &listing),
            Trust::Damaged | Trust::Wrong => Err(distrusted),
        });
        let is_in_log = log.first == 0
            && state.as_ref().is_none_or(|(_, store)| store.position().index <= log.last);
        let mut opened = match loaded {
            Err(cause) if !cause.is_corrupt() && !matches!(cause, StoreError::BehindLog { .. }) => {
                return Err(cause);
            }
            // A stand-in has no position, so the host would not learn that its log is outdated.
            Err(_) if let Some(error) = beyond_log => return Err(error),
            Err(cause) if is_in_log && start.trust != Trust::Wrong => {
                drop(state);
                listing.states.iter().try_for_each(|name| home.directory.remove_state(*name))?;
                let mut opened = home.load(None, &StoreFiles::default())?;
                opened.stored.replayed_after = Some(cause);
                opened
            }
            Err(cause) => return home.stand_in(Subject::Unloaded { state, cause }, listing.states),
            Ok(opened) => opened,
        };
        let subject = Subject::InUse(opened.stored.name, Arc::clone(&opened.stored.store));
        opened.stored.mender = Some(Mender::new(home, subject));
        Ok(opened)
    }
}

/// A member without a state may have received one, and crashed before its log recorded that. Such a
/// state is still at the entry that names it. The member then lacks its state, as before.
fn without_unrecorded_state(error: StoreError, listing: &StoreFiles) -> StoreError {
    match error {
        StoreError::BeyondLog { file, index, first, .. }
            if first > 0 && listing.states.iter().any(|name| name.index == index) =>
        {
            StoreError::BehindLog { file, index: 0, first }
        }
        error => error,
    }
}

impl Home {
    /// Builds the index of the chosen state, or of a new one.
    fn load(
        &self,
        chosen: Option<(StateName, Arc<Store>)>,
        listing: &StoreFiles,
    ) -> Result<Opened, StoreError> {
        let (name, store) = chosen.map_or_else(|| self.make(), Ok)?;
        let checkpoints = listing.checkpoints.iter().filter(|(state, _)| *state == name);
        let checkpoints: Vec<Revision> = checkpoints.map(|(_, revision)| *revision).collect();
        let loaded = load(&self.directory, name, &store, &checkpoints, self.kv_config)?;
        self.directory.set_current(name);
        // The other states are removed only after this one was read completely.
        for other in listing.states.iter().filter(|other| **other != name) {
            self.directory.remove_state(*other)?;
        }
        let Loaded { kv, checkpoint, warnings } = loaded;
        self.directory.remove_checkpoints(name, checkpoint.map(|it| it.revision))?;
        let stored = StoredKv { checkpoint, ..StoredKv::new(self.clone(), name, store, kv) };
        Ok(Opened { stored, warnings })
    }

    /// Creates the first state of a member, to which nothing was applied.
    fn make(&self) -> Result<(StateName, Arc<Store>), StoreError> {
        let name = StateName { index: 0, term: 0 };
        let (incoming, file) = self.directory.begin_incoming()?;
        let path = self.directory.records(name);
        let store = self.empty(Engine::create(file, &path, self.config.cache_bytes)?)?;
        incoming.publish(name)?;
        Ok((name, store))
    }

    fn empty(&self, engine: Arc<Engine>) -> Result<Arc<Store>, StoreError> {
        let history = Arc::new(MemoryHistory::default());
        let state = Kv::new(self.kv_config, history).take_flush().state;
        let written =
            Written { row: PositionRow::new(self.identity, state), system: Default::default() };
        let store = Store::new(&self.directory, engine, written);
        store.write_first()?;
        Ok(store)
    }

    /// An empty store in memory, in place of these states.
    fn stand_in(self, subject: Subject, replaced: Vec<StateName>) -> Result<Opened, StoreError> {
        if let Subject::Unloaded { state: Some((name, _)), .. } = &subject {
            *lock(&self.directory.damaged) = Some(*name);
        }
        let file = MemoryDisk::new(0).open(Path::new("stand-in"), OpenOptions::Create)?;
        let store = self.empty(Engine::create(file, &self.directory.root, 0)?)?;
        let kv = Kv::new(self.kv_config, store.clone());
        let mender = Some(Mender::new(self.clone(), subject));
        let stored = StoredKv { mender, replaced, ..StoredKv::new(self, STAND_IN, store, kv) };
        Ok(Opened { stored, warnings: Vec::new() })
    }
}

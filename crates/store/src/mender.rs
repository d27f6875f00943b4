//! Mends a damaged store from the copies of its peers, while the store stays in use.
//!
//! 1. A read meets a damaged page, finds the range of records that it held, and sounds the alarm.
//! 2. The mender asks the peers for that range (`loan`). Reads use the patch from then on.
//! 3. The mender copies the file, with its patches, to a new one (`rebuild`). That may find further
//!    gaps. A flush that meets the damage waits until then.
//!
//! If the damage hides anything but records, or the peers have compacted what the store still
//! needs, only a whole state helps.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use crate::directory::{StagedName, StateName};
use crate::engine::Patch;
use crate::error::OnDamage;
use crate::error::StoreError;
use crate::load::load;
use crate::loan::{Loan, Question, SPANS_MAX};
use crate::lock;
use crate::rebuild::Rebuild;
use crate::store::Store;
use crate::stored_kv::{Home, StagedKv};

/// Mends the states of one directory. Calls may come from any thread.
pub struct Mender {
    home: Home,
    /// Locked only for moments, and while a rebuilt file is renamed.
    subject: Mutex<Subject>,
    /// Locked during a slice of work.
    rebuild: Mutex<Option<Rebuild>>,
    rebuilt: Mutex<Option<StagedKv>>,
}

/// The state to mend.
#[derive(Clone)]
pub(crate) enum Subject {
    InUse(StateName, Arc<Store>),
    /// A stand-in is in use. The damaged state, if it could be opened, is here.
    Unloaded {
        state: Option<(StateName, Arc<Store>)>,
        cause: StoreError,
    },
    /// A stand-in is in use, until the host installs the rebuilt state.
    Rebuilt(Arc<Store>),
}

/// The result of [`Mender::work`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mended {
    /// There is nothing to mend, or nothing any more.
    Done,
    /// There is more work.
    More,
    /// It needs a peer's answer to this question ([`Mender::lend`]).
    Needs(Vec<u8>),
    /// The peer has compacted records that this store still needs.
    Unfit,
    /// Only a snapshot helps.
    Lost,
}

impl Mender {
    pub(crate) fn new(home: Home, subject: Subject) -> Arc<Self> {
        let subject = Mutex::new(subject);
        Arc::new(Self { home, subject, rebuild: Mutex::default(), rebuilt: Mutex::default() })
    }

    pub(crate) fn installed(&self, name: StateName, store: &Arc<Store>) {
        *lock(&self.subject) = Subject::InUse(name, Arc::clone(store));
        *lock(&self.home.directory.damaged) = None;
    }

    /// Sets what to call for damage. Only the first call has an effect. `on_damage` must not own the
    /// store, or the directory stays locked.
    pub fn watch(&self, on_damage: OnDamage) {
        if let Some(alarm) = &self.home.directory.alarm {
            let _ = alarm.set(on_damage);
        }
    }

    /// Whether the store in use is an empty stand-in.
    pub fn lacks_state(&self) -> bool {
        !matches!(*lock(&self.subject), Subject::InUse(..))
    }

    /// The damage that is being mended.
    pub fn damage(&self) -> Option<StoreError> {
        match &*lock(&self.subject) {
            Subject::InUse(_, store) => store.failure().filter(StoreError::is_corrupt),
            Subject::Unloaded { cause, .. } => Some(cause.clone()),
            Subject::Rebuilt(_) => None,
        }
    }

    /// Answers the question of a peer's mender. `None` if it is malformed, or nothing is readable.
    pub fn lend(&self, question: &[u8]) -> Option<Vec<u8>> {
        let store = match lock(&self.subject).clone() {
            Subject::InUse(_, store) | Subject::Rebuilt(store) => store,
            Subject::Unloaded { state, .. } => state?.1,
        };
        Some(Loan::of(&store, &Question::decode(question).ok()?).ok()?.encode())
    }

    /// The state that was rebuilt for a stand-in.
    pub fn take_state(&self) -> Option<StagedKv> {
        lock(&self.rebuilt).take()
    }

    /// Takes a peer's answer, if there is one, and does a slice of work.
    ///
    /// # Errors
    /// Errors of the disk, for example if it has no room for a second file. The rebuild then begins
    /// again with the next call.
    pub fn work(&self, loan: Option<&[u8]>) -> Result<Mended, StoreError> {
        let mut rebuild = lock(&self.rebuild);
        let (is_damaged, subject) = (self.damage().is_some(), lock(&self.subject).clone());
        let (name, store) = match subject {
            Subject::InUse(name, store) | Subject::Unloaded { state: Some((name, store)), .. }
                if is_damaged =>
            {
                (name, store)
            }
            Subject::Unloaded { .. } => return Ok(Mended::Lost),
            Subject::InUse(..) | Subject::Rebuilt(_) => {
                *rebuild = None;
                return Ok(Mended::Done);
            }
        };
        *lock(&self.home.directory.damaged) = Some(name);
        rebuild.take_if(|rebuild| !Arc::ptr_eq(&rebuild.store, &store));
        let is_unfit = loan.is_some_and(|loan| take_loan(&store, loan).is_break());
        if let Some(need) = need(&store) {
            rebuild.take_if(|_| need == Mended::Lost);
            return Ok(if is_unfit && need != Mended::Lost { Mended::Unfit } else { need });
        }
        if rebuild.is_none() {
            *rebuild = Rebuild::begin(&store, &self.home.config)?;
        }
        // A defragmentation gives way at its next step.
        let Some(mut under_way) = rebuild.take() else { return Ok(Mended::More) };
        match under_way.step(|| self.publish(name, &store)) {
            Ok(ControlFlow::Break(())) => return self.load_if_unloaded(name, &store),
            Ok(ControlFlow::Continue(())) => *rebuild = Some(under_way),
            Err(error) if !error.is_corrupt() => return Err(error),
            Err(_) if need(&store).is_some() => *rebuild = Some(under_way),
            Err(_) => lock(&store.engine().gaps).is_hopeless = true,
        }
        Ok(Mended::More)
    }

    /// Gives the rebuilt file the name of the damaged one, unless a snapshot has replaced that.
    fn publish(&self, name: StateName, store: &Arc<Store>) -> Result<(), StoreError> {
        let directory = &self.home.directory;
        match &*lock(&self.subject) {
            Subject::InUse(_, current) if !Arc::ptr_eq(current, store) => Ok(()),
            _ => directory.rename(&directory.rebuilt_path(), &directory.records(name)),
        }
    }

    fn load_if_unloaded(&self, name: StateName, store: &Arc<Store>) -> Result<Mended, StoreError> {
        let directory = &self.home.directory;
        if !self.lacks_state() {
            return Ok(Mended::More);
        }
        let kv = match load(directory, name, store, &[], self.home.kv_config) {
            Ok(loaded) => loaded.kv,
            Err(error @ StoreError::Disk(_)) => return Err(error),
            Err(_) => {
                lock(&store.engine().gaps).is_hopeless = true;
                return Ok(Mended::Lost);
            }
        };
        let mut subject = lock(&self.subject);
        if let Subject::Unloaded { .. } = *subject
            && let Some(name) = StagedName::take(directory, name)
        {
            *lock(&self.rebuilt) = Some(StagedKv::new(name, Arc::clone(store), kv));
            *subject = Subject::Rebuilt(Arc::clone(store));
        }
        Ok(Mended::Done)
    }
}

/// What the store needs before it can be rebuilt.
fn need(store: &Store) -> Option<Mended> {
    // Not that of a delayed batch, which makes its own removals. The peers may not have flushed so far.
    let walked = store.state().compacted_before.main;
    let engine = store.engine();
    let gaps = lock(&engine.gaps);
    if gaps.is_hopeless {
        return Some(Mended::Lost);
    }
    let spans: Vec<_> = gaps.open().take(SPANS_MAX).collect();
    (!spans.is_empty()).then(|| Mended::Needs(Question { walked, spans }.encode()))
}

/// Patches the gaps that a loan covers. Breaks if it patches none, because the peer has compacted more.
fn take_loan(store: &Store, loan: &[u8]) -> ControlFlow<()> {
    let Ok(Loan { walked, removed, pieces }) = Loan::decode(loan) else {
        return ControlFlow::Continue(());
    };
    // Held, so that no flush changes the state meanwhile.
    let writing = lock(&store.writing);
    let (state, engine) = (store.next_state(&writing), store.engine());
    let own = store.state().compacted_before.main;
    let mut gaps = lock(&engine.gaps);
    let (mut is_unfit, mut has_patched) = (false, false);
    for piece in pieces {
        let is_exact = piece.is_exact && (walked >= own || piece.span.start.main > own);
        let suits = removed.suits(&piece.span, &state);
        if is_exact && suits {
            let patch = Patch { span: piece.span, removed, rows: piece.rows };
            gaps.patch(&patch.without_tombstones_before(own));
            has_patched = true;
        } else {
            gaps.keep_copies(piece.rows);
            is_unfit |= !suits;
        }
    }
    if is_unfit && !has_patched { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

impl std::fmt::Debug for Mender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mender").field("home", &self.home).finish_non_exhaustive()
    }
}

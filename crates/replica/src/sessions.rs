//! Client sessions (dissertation, section 6.3), which apply a repeated command only once.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use quorate_raft::LogIndex;

/// The ID of a session: the index of the entry that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub LogIndex);

/// Limits on what the sessions remember. They are part of the state, so all members must have the
/// same ones at the same entry: change them by a command ([`Sessions::set_limits`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// Maximum number of open sessions.
    pub sessions_max: usize,
    /// Maximum number of answers kept per session, and so of a client's commands under way.
    pub answers_max: usize,
    /// Maximum size of a kept answer, in bytes. For a longer one, only the fact is kept.
    pub answer_bytes_max: usize,
}

/// What a client sends with each command. It is part of the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionCommand {
    /// The session.
    pub session: SessionId,
    /// The command's number, counted from 0. It stays the same when the command is sent again.
    pub sequence: u64,
    /// The client has the answers to all commands below this number, and will not send them again.
    pub answered_below: u64,
}

/// Why a command did not run. This entry has no effect, now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionError {
    /// The session has expired or never existed. The outcome of its commands is unknown.
    Expired,
    /// The client has already confirmed the answer.
    Answered,
    /// An earlier entry ran the command, but the answer was too long to keep.
    AnswerNotKept,
    /// Too many commands of the client are unconfirmed. Confirm others, then send this one again.
    TooManyUnanswered,
    /// This entry has already opened a session.
    AlreadyOpened,
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "the session expired: the outcome of its commands is unknown",
            Self::Answered => "the client already confirmed the answer to this command",
            Self::AnswerNotKept => "the command was applied, but its answer was not kept",
            Self::TooManyUnanswered => "too many commands of this session have unconfirmed answers",
            Self::AlreadyOpened => "an entry can open only one session",
        })
    }
}

impl Error for SessionError {}

/// A session's data for a snapshot or a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRow {
    /// The session's ID.
    pub id: SessionId,
    /// The last entry that used it.
    pub used: LogIndex,
    /// Its client has the answers to all commands below this number.
    pub answered_below: u64,
    /// The kept answers, ordered by command number; `None` for an answer that was too long.
    pub answers: Vec<(u64, Option<Arc<[u8]>>)>,
}

/// The result of opening a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The new session.
    pub session: SessionId,
    /// The session that expired to make room.
    pub expired: Option<SessionId>,
}

/// All open sessions, which a state machine keeps beside its data.
///
/// # Why
///
/// A proposal with an unknown outcome may or may not have been committed. If the client proposes
/// the command again, it may be applied twice; if not, perhaps never. Only the state machine can
/// tell, if it remembers which commands it has applied for each client. So sessions are part of its
/// *state*: it keeps `Sessions` beside its data, changes it only by log entries, and includes it in
/// snapshots ([`rows`](Self::rows)).
///
/// ```text
///   client                               the log                      every member
///   open a session  -------------------> entry 17 ------------------> opens session 17
///   17, command 1, "x += 1"  ----------> entry 18 ------------------> runs it, keeps the answer
///     ... no answer; sends it again ---> entry 23, the same --------> returns the answer of entry 18
///   17, command 2, has answers < 2  ---> entry 24 ------------------> runs it, forgets answer 1
/// ```
///
/// # Rules
///
/// - An entry opens a session, and its index is the session's unique ID.
/// - A client numbers the commands of a session. With each it sends the number below which it has
///   all answers. Several commands may be under way, in any order.
/// - A command runs at most once. If its answer is no longer known, the result is an error and the
///   command does not run. The result is the same on every member.
/// - Memory is limited. When too many sessions are open, the least recently used one expires. Its
///   client gets [`SessionError::Expired`], and does not know the outcome of its pending commands.
///
/// Sessions never expire by time, because members' clocks differ and their states must not.
///
/// # Example
///
/// ```
/// use quorate_raft::LogIndex;
/// use quorate_replica::{SessionClient, SessionLimits, Sessions};
///
/// // The machine: a counter, and its sessions.
/// let (mut counter, mut sessions) = (0u64, Sessions::new(SessionLimits::default()));
///
/// // Entry 1 opens a session for a client.
/// let opened = sessions.open(LogIndex(1)).unwrap();
/// let mut client = SessionClient::new(opened.session);
///
/// // The client gets no answer and sends its command again: entries 2 and 3 are the same.
/// let command = client.next_command();
/// for index in [2, 3] {
///     let count = || {
///         counter += 1;
///         Ok::<_, !>(counter.to_be_bytes().into())
///     };
///     let Ok(answer) = sessions.apply(LogIndex(index), command, count);
///     assert_eq!(*answer.unwrap(), 1u64.to_be_bytes());
/// }
/// assert_eq!(counter, 1);
/// client.answered(command.sequence);
/// ```
///
/// Invariants:
/// - `by_use` holds each open session with its `used`.
/// - No session keeps an answer below its `answered_below`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sessions {
    limits: SessionLimits,
    open: BTreeMap<SessionId, Session>,
    by_use: BTreeSet<(LogIndex, SessionId)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Session {
    used: LogIndex,
    answered_below: u64,
    answers: BTreeMap<u64, Option<Arc<[u8]>>>,
}

/// 4096 sessions with up to 64 answers of 4 KiB each: at most 1 GiB.
impl Default for SessionLimits {
    fn default() -> Self {
        Self { sessions_max: 4096, answers_max: 64, answer_bytes_max: 4096 }
    }
}

impl Sessions {
    /// Starts without any sessions.
    pub fn new(limits: SessionLimits) -> Self {
        Self { limits, open: BTreeMap::new(), by_use: BTreeSet::new() }
    }

    /// Restores sessions from a snapshot's limits and rows. Rows beyond the limits are kept.
    pub fn from_rows(limits: SessionLimits, rows: impl IntoIterator<Item = SessionRow>) -> Self {
        let mut sessions = Self::new(limits);
        for SessionRow { id, used, answered_below, answers } in rows {
            let answers = answers.into_iter().filter(|(sequence, _)| *sequence >= answered_below);
            let session = Session { used, answered_below, answers: answers.collect() };
            if let Some(before) = sessions.open.insert(id, session) {
                sessions.by_use.remove(&(before.used, id));
            }
            sessions.by_use.insert((used, id));
        }
        sessions
    }

    /// All sessions, for a snapshot, in the order in which they were opened.
    pub fn rows(&self) -> impl Iterator<Item = SessionRow> + '_ {
        self.open.iter().map(|(id, session)| session.row(*id))
    }

    /// One session, for machines that store rows on disk. An entry changes the session that it
    /// names, and [`Opened::expired`].
    pub fn row(&self, id: SessionId) -> Option<SessionRow> {
        Some(self.open.get(&id)?.row(id))
    }

    /// The number of open sessions.
    pub fn count(&self) -> usize {
        self.open.len()
    }

    /// The current limits.
    pub fn limits(&self) -> SessionLimits {
        self.limits
    }

    /// Changes the limits. Returns the sessions that expire. The others keep their answers.
    pub fn set_limits(&mut self, limits: SessionLimits) -> Vec<SessionId> {
        self.limits = limits;
        let surplus = self.open.len().saturating_sub(limits.sessions_max);
        (0..surplus).filter_map(|_| self.expire_one()).collect()
    }

    /// Opens a session for the entry at `index`.
    ///
    /// # Errors
    /// The entry has already opened one, or the limit is 0.
    pub fn open(&mut self, index: LogIndex) -> Result<Opened, SessionError> {
        let session = SessionId(index);
        if self.open.contains_key(&session) {
            return Err(SessionError::AlreadyOpened);
        }
        if self.limits.sessions_max == 0 {
            return Err(SessionError::Expired);
        }
        let full = self.open.len() >= self.limits.sessions_max;
        let expired = if full { self.expire_one() } else { None };
        let new = Session { used: index, answered_below: 0, answers: BTreeMap::new() };
        self.open.insert(session, new);
        self.by_use.insert((index, session));
        Ok(Opened { session, expired })
    }

    /// The number below which the session's client has all answers; `None` if it has expired.
    pub fn answered_below(&self, session: SessionId) -> Option<u64> {
        self.open.get(&session).map(|session| session.answered_below)
    }

    /// Makes a new session count from this number instead of 0.
    pub fn count_from(&mut self, session: SessionId, first: u64) {
        self.open.entry(session).and_modify(|session| session.forget_below(first));
    }

    /// Closes a session. Returns whether it was open.
    pub fn close(&mut self, session: SessionId) -> bool {
        let Some(closed) = self.open.remove(&session) else { return false };
        self.by_use.remove(&(closed.used, session))
    }

    /// Marks a session as used by the entry at `index`, so that it does not expire.
    ///
    /// # Errors
    /// The session has expired.
    pub fn keep(&mut self, index: LogIndex, session: SessionId) -> Result<(), SessionError> {
        self.use_at(index, session).map(|_| ())
    }

    /// Applies the command of the entry at `index`. Calls `run` for a new command, and returns the
    /// kept answer for a repeated one. Entries must come in order, each once.
    ///
    /// # Errors
    /// The outer error comes from `run`, and the member must stop, as for
    /// [`StateMachine::apply`](crate::StateMachine::apply). The inner one is the answer to the
    /// client, the same on every member.
    pub fn apply<E>(
        &mut self,
        index: LogIndex,
        command: SessionCommand,
        run: impl FnOnce() -> Result<Arc<[u8]>, E>,
    ) -> Result<Result<Arc<[u8]>, SessionError>, E> {
        let SessionLimits { answers_max, answer_bytes_max, .. } = self.limits;
        let session = match self.use_at(index, command.session) {
            Ok(session) => session,
            Err(expired) => return Ok(Err(expired)),
        };
        session.forget_below(command.answered_below);
        if command.sequence < session.answered_below {
            return Ok(Err(SessionError::Answered));
        }
        if let Some(answer) = session.answers.get(&command.sequence) {
            return Ok(answer.clone().ok_or(SessionError::AnswerNotKept));
        }
        if session.answers.len() >= answers_max {
            return Ok(Err(SessionError::TooManyUnanswered));
        }
        let answer = run()?;
        let kept = (answer.len() <= answer_bytes_max).then(|| answer.clone());
        session.answers.insert(command.sequence, kept);
        Ok(Ok(answer))
    }

    fn use_at(&mut self, index: LogIndex, id: SessionId) -> Result<&mut Session, SessionError> {
        let session = self.open.get_mut(&id).ok_or(SessionError::Expired)?;
        self.by_use.remove(&(session.used, id));
        session.used = session.used.max(index);
        self.by_use.insert((session.used, id));
        Ok(session)
    }

    /// Removes the least recently used session.
    fn expire_one(&mut self) -> Option<SessionId> {
        let (_, oldest) = self.by_use.pop_first()?;
        self.open.remove(&oldest);
        Some(oldest)
    }
}

impl Session {
    fn forget_below(&mut self, answered_below: u64) {
        if answered_below > self.answered_below {
            self.answered_below = answered_below;
            self.answers = self.answers.split_off(&answered_below);
        }
    }

    fn row(&self, id: SessionId) -> SessionRow {
        let answers = self.answers.iter().map(|(sequence, answer)| (*sequence, answer.clone()));
        SessionRow {
            id,
            used: self.used,
            answered_below: self.answered_below,
            answers: answers.collect(),
        }
    }
}

/// A client's side of a session. It numbers commands and tracks their answers.
#[derive(Clone, Debug)]
pub struct SessionClient {
    session: SessionId,
    next: u64,
    unanswered: BTreeSet<u64>,
}

impl SessionClient {
    /// For a session that was just opened.
    pub fn new(session: SessionId) -> Self {
        Self { session, next: 0, unanswered: BTreeSet::new() }
    }

    /// Returns what to send with a new command, each time that command is sent.
    pub fn next_command(&mut self) -> SessionCommand {
        let sequence = self.next;
        self.next += 1;
        self.unanswered.insert(sequence);
        let answered_below = self.unanswered.first().copied().unwrap_or(sequence);
        SessionCommand { session: self.session, sequence, answered_below }
    }

    /// Records that the command with this number was answered.
    pub fn answered(&mut self, sequence: u64) {
        self.unanswered.remove(&sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    fn bytes(number: u64) -> Arc<[u8]> {
        Arc::from(number.to_be_bytes())
    }

    fn limits(sessions_max: usize, answers_max: usize) -> SessionLimits {
        SessionLimits { sessions_max, answers_max, answer_bytes_max: 8 }
    }

    /// Applies a command that returns the number of commands run so far.
    fn apply(
        sessions: &mut Sessions,
        index: u64,
        command: SessionCommand,
        runs: &mut u64,
    ) -> Result<Arc<[u8]>, SessionError> {
        let run = || {
            *runs += 1;
            Ok::<_, !>(bytes(*runs))
        };
        match sessions.apply(LogIndex(index), command, run) {
            Ok(answer) => answer,
        }
    }

    fn open(sessions: &mut Sessions, index: u64) -> Opened {
        sessions.open(LogIndex(index)).unwrap()
    }

    #[test]
    fn a_command_that_is_sent_again_is_answered_again() {
        let (mut sessions, mut runs) = (Sessions::new(limits(2, 2)), 0);
        let mut client = SessionClient::new(open(&mut sessions, 1).session);
        let (first, second) = (client.next_command(), client.next_command());
        assert_eq!(apply(&mut sessions, 2, second, &mut runs), Ok(bytes(1)));
        assert_eq!(apply(&mut sessions, 3, first, &mut runs), Ok(bytes(2)));
        assert_eq!(apply(&mut sessions, 4, second, &mut runs), Ok(bytes(1)));
        assert_eq!(apply(&mut sessions, 5, first, &mut runs), Ok(bytes(2)));
        // A third command needs room: the client must first confirm an answer.
        let third = client.next_command();
        let refused = apply(&mut sessions, 6, third, &mut runs);
        assert_eq!(refused, Err(SessionError::TooManyUnanswered));
        client.answered(0);
        let fourth = client.next_command();
        assert_eq!(fourth.answered_below, 1);
        assert_eq!(apply(&mut sessions, 7, fourth, &mut runs), Ok(bytes(3)));
        assert_eq!(apply(&mut sessions, 8, first, &mut runs), Err(SessionError::Answered));
        assert_eq!(runs, 3);
    }

    #[test]
    fn the_session_that_was_not_used_for_longest_expires() {
        let (mut sessions, mut runs) = (Sessions::new(limits(2, 2)), 0);
        let (one, two) = (open(&mut sessions, 1).session, open(&mut sessions, 2).session);
        sessions.keep(LogIndex(3), one).unwrap();
        let three = open(&mut sessions, 4);
        assert_eq!(three.expired, Some(two));
        let command = SessionClient::new(two).next_command();
        assert_eq!(apply(&mut sessions, 5, command, &mut runs), Err(SessionError::Expired));
        assert!(sessions.close(one) && !sessions.close(one));
        assert_eq!(open(&mut sessions, 6).expired, None);
        assert_eq!(sessions.set_limits(limits(1, 2)), [three.session]);
        assert_eq!((sessions.count(), runs), (1, 0));
    }

    #[test]
    fn an_answer_that_is_too_long_is_not_given_twice() {
        let mut sessions = Sessions::new(limits(1, 1));
        let command = SessionClient::new(open(&mut sessions, 1).session).next_command();
        let long: Arc<[u8]> = Arc::from([0; 9]);
        let run = || Ok::<_, !>(long.clone());
        assert_eq!(sessions.apply(LogIndex(2), command, run), Ok(Ok(long.clone())));
        let again = sessions.apply(LogIndex(3), command, || Ok::<_, !>(bytes(0)));
        assert_eq!(again, Ok(Err(SessionError::AnswerNotKept)));
    }

    /// If the machine fails, nothing was applied.
    #[test]
    fn a_machine_that_fails_leaves_no_answer() {
        let mut sessions = Sessions::new(limits(1, 1));
        let command = SessionClient::new(open(&mut sessions, 1).session).next_command();
        assert_eq!(sessions.apply(LogIndex(2), command, || Err("no disk")), Err("no disk"));
        assert_eq!(sessions.rows().next().unwrap().answers, []);
    }

    #[derive(Clone, Copy, Debug)]
    enum Entry {
        Open,
        Close(u64),
        Keep(u64),
        /// Session, command number, and the number below which the client has all answers.
        Command(u64, u64, u64),
        Limits(usize, usize),
    }

    fn entry() -> impl Strategy<Value = Entry> {
        prop_oneof![
            2 => Just(Entry::Open),
            1 => (1u64..30).prop_map(Entry::Close),
            1 => (1u64..30).prop_map(Entry::Keep),
            16 => (1u64..30, 0u64..6, 0u64..6).prop_map(|(session, sequence, below)| {
                Entry::Command(session, sequence, below)
            }),
            1 => (0usize..4, 0usize..4).prop_map(|(sessions, answers)| {
                Entry::Limits(sessions, answers)
            }),
        ]
    }

    /// A member's sessions, and how often each command ran.
    #[derive(Clone, Debug, PartialEq)]
    struct Machine {
        sessions: Sessions,
        runs: BTreeMap<(u64, u64), u64>,
    }

    impl Machine {
        fn apply(&mut self, index: u64, entry: Entry) -> Option<Result<Arc<[u8]>, SessionError>> {
            let id = |session| SessionId(LogIndex(session));
            match entry {
                Entry::Open => drop(self.sessions.open(LogIndex(index))),
                Entry::Close(session) => drop(self.sessions.close(id(session))),
                Entry::Keep(session) => drop(self.sessions.keep(LogIndex(index), id(session))),
                Entry::Limits(sessions, answers) => {
                    self.sessions.set_limits(limits(sessions, answers));
                }
                Entry::Command(session, sequence, answered_below) => {
                    let session = id(session);
                    let command = SessionCommand { session, sequence, answered_below };
                    let runs = &mut self.runs;
                    let run = || {
                        *runs.entry((session.0.0, sequence)).or_default() += 1;
                        Ok::<_, !>(bytes(index))
                    };
                    let Ok(answer) = self.sessions.apply(LogIndex(index), command, run);
                    return Some(answer);
                }
            }
            None
        }
    }

    proptest! {
        /// Whatever is repeated, reordered, closed or forgotten: no command runs twice, all answers
        /// to it are the same, and a member restored from another's rows behaves the same.
        #[test]
        fn every_command_is_run_once_at_most(
            entries in proptest::collection::vec(entry(), 1..120),
            restored_at in 0usize..120,
        ) {
            let sessions = Sessions::new(limits(3, 3));
            let mut machine = Machine { sessions, runs: BTreeMap::new() };
            let mut answers: BTreeMap<(u64, u64), Arc<[u8]>> = BTreeMap::new();
            for (at, &entry) in entries.iter().enumerate() {
                if at == restored_at {
                    let rows: Vec<_> = machine.sessions.rows().collect();
                    let restored = Sessions::from_rows(machine.sessions.limits(), rows);
                    prop_assert_eq!(&restored, &machine.sessions);
                    machine.sessions = restored;
                }
                let index = at as u64 + 1;
                let answer = machine.apply(index, entry);
                if let (Entry::Command(session, sequence, _), Some(Ok(answer))) = (entry, answer) {
                    let first = answers.entry((session, sequence)).or_insert(answer.clone());
                    prop_assert_eq!(&*first, &answer);
                }
                prop_assert!(machine.runs.values().all(|&runs| runs == 1), "{:?}", machine.runs);
                for row in machine.sessions.rows() {
                    let below = row.answered_below;
                    prop_assert!(row.answers.iter().all(|(sequence, _)| *sequence >= below));
                }
            }
        }
    }
}

//! The users and their tokens, shared by the apply thread and the tasks that answer requests.

use std::collections::HashMap;
use std::fmt;
use std::ops::DerefMut;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_kv::auth::{Auth, Requester};
use quorate_net::threads::ReadMostly;
use quorate_store_machine::{TOKEN_DIGEST_BYTES, Token};
use tokio::sync::watch;

/// Tokens that a member remembers. Beyond that, it forgets the least recently used token, and its
/// client authenticates again.
const TOKENS_MAX: usize = 100_000;

/// etcd's default of `--auth-token-ttl`.
pub(crate) const TOKEN_TTL: Duration = Duration::from_secs(300);

pub(crate) type Digest = [u8; TOKEN_DIGEST_BYTES];

/// See the module. `Debug` shows neither users nor tokens.
pub struct Accounts {
    auth: watch::Sender<Arc<Auth>>,
    /// A copy of `auth`, which every request reads.
    current: ReadMostly<Arc<Auth>>,
    tokens: ReadMostly<Tokens>,
}

struct Tokens {
    /// How long a token is valid after its last use.
    ttl: Duration,
    sessions: HashMap<Digest, Session>,
}

struct Session {
    requester: Requester,
    /// The index of the entry that made the token known.
    index: u64,
    made: Instant,
    /// Nanoseconds from `made` to the last use. Atomic, so that a use only reads the map.
    used_after_ns: AtomicU64,
}

impl Session {
    fn used(&self) -> Instant {
        self.made + Duration::from_nanos(self.used_after_ns.load(Ordering::Relaxed))
    }
}

impl Default for Accounts {
    fn default() -> Self {
        let tokens = Tokens { ttl: TOKEN_TTL, sessions: HashMap::new() };
        Self {
            auth: watch::Sender::default(),
            current: ReadMostly::default(),
            tokens: ReadMostly::new(tokens),
        }
    }
}

impl fmt::Debug for Accounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Accounts").finish_non_exhaustive()
    }
}

impl Accounts {
    /// The users and roles, as of the last command applied.
    pub fn auth(&self) -> Arc<Auth> {
        Arc::clone(&self.current.read())
    }

    /// Whether requests need a user.
    pub fn is_enabled(&self) -> bool {
        self.current.read().is_enabled()
    }

    /// Follows the users and roles. A receiver sees a change before it sees any later command.
    pub fn changes(&self) -> watch::Receiver<Arc<Auth>> {
        self.auth.subscribe()
    }

    /// Sets how long a token is valid after its last use: `--auth-token-ttl`.
    pub(crate) fn set_token_ttl(&self, ttl: Duration) {
        self.tokens().ttl = ttl;
    }

    /// The user with this token, which is valid for the whole time again.
    pub(crate) fn use_token(&self, digest: &Digest) -> Option<Requester> {
        let (tokens, now) = (self.tokens.read(), Instant::now());
        let session = tokens.sessions.get(digest)?;
        if now.duration_since(session.used()) > tokens.ttl {
            drop(tokens);
            self.tokens().sessions.remove(digest);
            return None;
        }
        let age_ns = now.duration_since(session.made).as_nanos() as u64;
        session.used_after_ns.fetch_max(age_ns, Ordering::Relaxed);
        Some(session.requester.clone())
    }

    /// The index of the entry that made a token known.
    pub(crate) fn index_of(&self, digest: &Digest) -> Option<u64> {
        self.tokens.read().sessions.get(digest).map(|session| session.index)
    }

    pub(crate) fn add_token(&self, index: u64, token: Token) {
        let Token { requester, digest } = token;
        let mut tokens = self.tokens();
        if tokens.sessions.len() >= TOKENS_MAX {
            tokens.make_room();
        }
        let session = Session { requester, index, made: Instant::now(), used_after_ns: 0.into() };
        tokens.sessions.insert(digest, session);
    }

    pub(super) fn forget_tokens(&self) {
        self.tokens().sessions.clear();
    }

    /// Forgets the tokens of users whose credentials have changed; all of them if authentication is
    /// off.
    pub(super) fn auth_changed(&self, auth: &Arc<Auth>) {
        let is_valid = |session: &Session| auth.check_requester(Some(&session.requester)).is_ok();
        self.tokens().sessions.retain(|_, session| is_valid(session));
        *self.current.write() = Arc::clone(auth);
        self.auth.send_replace(Arc::clone(auth));
    }

    fn tokens(&self) -> impl DerefMut<Target = Tokens> {
        // No method panics halfway through a change.
        self.tokens.write()
    }
}

impl Tokens {
    /// Removes the expired tokens; if there are none, the least recently used token.
    fn make_room(&mut self) {
        let (now, ttl) = (Instant::now(), self.ttl);
        self.sessions.retain(|_, session| now.duration_since(session.used()) <= ttl);
        if self.sessions.len() >= TOKENS_MAX {
            let oldest = self.sessions.iter().min_by_key(|(_, session)| session.used());
            if let Some(digest) = oldest.map(|(digest, _)| *digest) {
                self.sessions.remove(&digest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv::auth::{AuthCommand, PasswordHash};

    use super::*;

    const ROOT: &str = "root";

    fn with_root() -> Auth {
        let password = Some(PasswordHash::new("hash".to_owned()));
        let mut auth = Auth::default();
        for command in [
            AuthCommand::UserAdd { name: ROOT.to_owned(), password },
            AuthCommand::UserGrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() },
            AuthCommand::Enable,
        ] {
            auth.apply(&command).expect("a valid change");
        }
        auth
    }

    fn token(number: u8, auth: &Auth) -> Token {
        let requester = Requester { user: ROOT.to_owned(), auth_revision: auth.revision() };
        Token { requester, digest: [number; TOKEN_DIGEST_BYTES] }
    }

    #[test]
    fn a_token_ends_with_the_password_and_when_authentication_is_disabled() {
        let accounts = Accounts::default();
        let mut auth = with_root();
        let change = |auth: &mut Auth, command| {
            auth.apply(&command).expect("a valid change");
            accounts.auth_changed(&Arc::new(auth.clone()));
        };
        accounts.auth_changed(&Arc::new(auth.clone()));
        let first = token(1, &auth);
        accounts.add_token(7, first.clone());
        assert_eq!(accounts.index_of(&first.digest), Some(7));
        change(&mut auth, AuthCommand::RoleAdd { name: "other".to_owned() });
        assert_eq!(accounts.use_token(&first.digest), Some(first.requester));

        let (name, password) = (ROOT.to_owned(), PasswordHash::new("new".to_owned()));
        change(&mut auth, AuthCommand::UserChangePassword { name, password });
        assert_eq!(accounts.use_token(&first.digest), None);

        let second = token(2, &auth);
        accounts.add_token(8, second.clone());
        change(&mut auth, AuthCommand::Disable);
        change(&mut auth, AuthCommand::Enable);
        assert_eq!(accounts.use_token(&second.digest), None);
    }

    #[test]
    fn each_use_gives_a_token_its_whole_time_again_and_no_more() {
        let accounts = Accounts::default();
        let (auth, digest) = (with_root(), [1; TOKEN_DIGEST_BYTES]);
        accounts.set_token_ttl(Duration::from_secs(60));
        accounts.add_token(7, token(1, &auth));
        accounts.add_token(8, token(2, &auth));
        let is_valid_after = |seconds| {
            for session in accounts.tokens().sessions.values_mut() {
                session.made -= Duration::from_secs(seconds);
            }
            accounts.use_token(&digest).is_some()
        };
        assert!(is_valid_after(40));
        assert!(is_valid_after(40), "the first use has renewed it");
        assert_eq!(accounts.use_token(&[2; TOKEN_DIGEST_BYTES]), None, "but not the other token");
        assert!(!is_valid_after(61));
        assert!(!is_valid_after(0), "a refused use renews nothing");
    }

    #[test]
    fn an_unused_token_expires() {
        let accounts = Accounts::default();
        let auth = with_root();
        accounts.auth_changed(&Arc::new(auth.clone()));
        accounts.add_token(7, token(1, &auth));
        accounts.set_token_ttl(Duration::ZERO);
        while Instant::now() == accounts.tokens().sessions[&[1; TOKEN_DIGEST_BYTES]].made {}
        assert_eq!(accounts.use_token(&[1; TOKEN_DIGEST_BYTES]), None);
    }
}

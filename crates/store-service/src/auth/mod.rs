//! Passwords and tokens. A client sends its password once, and then a token with each request.
//!
//! # Simple tokens
//!
//! A simple token is random text. The member that checked the password replicates the token's
//! digest and its user through the log, and each member remembers it in memory
//! ([`crate::machine::Accounts`]). The alternative, a token that each member verifies with a secret
//! in the replicated data, would need no log entry. But a copy of that data, such as a backup, would
//! then suffice to sign in as any user. Digests in the log do not help a thief, and hashes of
//! passwords do not either.
//!
//! - **Expiry.** Each member counts the time since it last saw the token, with its monotonic clock.
//!   So clocks need not agree. As in etcd, a client that used only one member for a while may have to
//!   authenticate again at another. Client libraries do that by themselves.
//! - **Restarts.** A restarted member refuses earlier tokens, except those in the part of the log that
//!   it applies again. As in etcd, it counts their time anew. After a regular stop there are none.
//! - **Lagging members.** A token contains the index of its entry in the log. A member that has not
//!   applied that entry yet catches up before it refuses the token.
//! - **No quorum.** The member makes a token without the log, which no other member knows.
//! - **Changes of a user.** A token is valid only as long as the credentials that were checked. It
//!   ends when the password is changed, when the user is deleted, and when authentication is
//!   disabled, also if it is enabled again.
//!
//! # JSON web tokens
//!
//! Members with the same keys accept each other's tokens without remembering them, until they
//! expire. A token contains the revision of the users with which the password was checked, so it ends
//! with these credentials too.
//!
//! # Lost permissions
//!
//! Members check a permission again when they apply a write, and after a request has waited. So
//! watches, observers, renewals, streamed ranges, backups and the console's stream end when their
//! user loses the permission. A watch without a user ends when authentication is enabled. Setting
//! the same password again ends the user's tokens, but not its watchers.
//!
//! A member that has had no leader for an election timeout checks the password that it knows. If
//! the password has changed meanwhile, the token ends as soon as the member learns of that. A
//! member that has received a snapshot may refuse earlier simple tokens. A request on a watch or
//! keep-alive stream counts as a use of its simple token.

mod jwt;
mod passwords;
pub mod signatures;

use std::sync::Arc;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

pub use jwt::{JwtError, JwtKeys};
pub(crate) use passwords::{PasswordError, Passwords};

use crate::machine::{Digest, TOKEN_TTL};

#[derive(Clone, Debug)]
pub struct Authentication {
    /// The kind of tokens: `--auth-token`.
    pub tokens: TokenKind,
    /// The cost of new hashes of passwords: `--bcrypt-cost`.
    pub bcrypt_cost: u32,
    /// While authentication is off, answer logins with a token without rights instead of etcd's
    /// error: `--accept-logins-without-auth`.
    pub accepts_logins_while_off: bool,
}

#[derive(Clone, Debug)]
pub enum TokenKind {
    /// Random text, valid for this time after its last use: `--auth-token-ttl`.
    Simple {
        /// The time. With zero, there are no tokens, and every login fails.
        ttl: Duration,
    },
    Jwt(Arc<JwtKeys>),
}

impl Authentication {
    /// etcd's default cost.
    pub const BCRYPT_COST: u32 = 10;
}

impl Default for Authentication {
    fn default() -> Self {
        Self {
            tokens: TokenKind::Simple { ttl: TOKEN_TTL },
            bcrypt_cost: Self::BCRYPT_COST,
            accepts_logins_while_off: false,
        }
    }
}

const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// Letters of a simple token, as in etcd: more than 90 random bits.
const TOKEN_LETTERS: usize = 16;
/// Random bytes from here on are skipped, so that all letters are equally likely.
const RANDOM_BYTE_END: u8 = 208;

/// Draws the random part of a simple token. `None` if the system has no random numbers.
pub(crate) fn random_letters() -> Option<String> {
    const { assert!((RANDOM_BYTE_END as usize).is_multiple_of(LETTERS.len())) };
    let random = SystemRandom::new();
    let mut text = String::with_capacity(TOKEN_LETTERS);
    while text.len() < TOKEN_LETTERS {
        let mut byte = [0];
        random.fill(&mut byte).ok()?;
        if byte[0] < RANDOM_BYTE_END {
            text.push(char::from(LETTERS[usize::from(byte[0]) % LETTERS.len()]));
        }
    }
    Some(text)
}

/// The digest of the random part of a token.
pub(crate) fn token_digest(letters: &str) -> Digest {
    let mut bytes = Digest::default();
    bytes.copy_from_slice(digest(&SHA256, letters.as_bytes()).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_random_letters() {
        let [first, second] = [(); 2].map(|()| random_letters().expect("random numbers"));
        assert_ne!(first, second);
        assert_eq!(first.len(), TOKEN_LETTERS);
        assert!(first.bytes().all(|letter| letter.is_ascii_alphabetic()), "{first}");
    }
}

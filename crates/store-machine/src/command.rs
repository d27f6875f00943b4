//! The commands in the log. Each begins with a byte for its kind. An unknown kind stops the member.

use std::sync::Arc;

use quorate_kv::auth::{AuthCommand, Requester};
use quorate_kv::{Command as StoreCommand, PutRequest};
use quorate_registry::DecodeError;
use serde::{Deserialize, Serialize};

use super::alarms::{Alarm, AlarmAction};
use super::author::Author;
use super::batch;
use super::error::CommandError;

/// The latest format level that this build supports. A release that adds a kind of command, row or
/// peer frame raises it by one. Commit a857804 reads level 0.
///
/// Level 1 adds commands longer than [`LEVEL_0_COMMAND_BYTES_MAX`]. A new cluster starts at the
/// level of its founders. Later, members publish a level only if the cluster needs it, because a
/// cluster that uses a level cannot return to an earlier one.
pub const FORMAT_LEVEL: u8 = UNSTARTED_LEVEL;

/// The format level of users, roles and alarms.
pub const USERS_LEVEL: u8 = 2;

/// The format level of the registry.
pub const REGISTRY_LEVEL: u8 = 3;

/// The format level of a cluster that [follows](crate::follow) etcd.
pub const FOLLOW_LEVEL: u8 = 4;

/// The format level of Consul's auth methods and service mesh. It adds no command: earlier programs
/// could store this data in the registry, but would not enforce it.
pub const MESH_LEVEL: u8 = 5;

/// The format level of HTTP, routing and gateways in the service mesh. It adds no command either.
pub const HTTP_MESH_LEVEL: u8 = 6;

/// The format level from which a copy may skip an [unstarted](quorate_raft::unstarted) learner, which
/// earlier programs would promote. It adds [`Command::RequireLevel`], [`Command::SkipRevisions`] and
/// [`Command::Batch`].
pub const UNSTARTED_LEVEL: u8 = 7;

/// Maximum bytes of a command at format level 0: the longest request and its encoding.
pub const LEVEL_0_COMMAND_BYTES_MAX: usize = (10 << 20) + 4096;

/// A command for the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Changes the store. While authentication is on, this is refused, except for the end of
    /// expired leases, which only members propose.
    Kv(StoreCommand),
    /// Replaces the attributes of a member. Each member sends this after its start.
    PublishMember(Publication),
    /// Changes the store, if the author may do that.
    KvAs {
        /// The author.
        author: Author,
        /// The change.
        command: StoreCommand,
    },
    /// Changes users and roles, if the author is `root`.
    Auth {
        /// The author.
        author: Author,
        /// The change.
        command: AuthCommand,
    },
    /// Raises or clears an alarm, if the author is `root` or a member.
    Alarm {
        /// The author.
        author: Author,
        /// What to do.
        action: AlarmAction,
        /// The alarm.
        alarm: Alarm,
    },
    /// Tells all members which user has a token. The database passes it to its hooks.
    Token(Token),
    /// Changes the registry. The API that proposes it has checked the permissions.
    Registry(quorate_registry::Command),
    /// Takes a step of [following etcd](crate::follow), if the author is `root`.
    Follow {
        /// The author.
        author: Author,
        /// An encoded [`Step`](crate::follow::Step). A malformed one is refused, and stops no member.
        step: Vec<u8>,
    },
    /// Stops every program that lacks this format level. The rise of a level does not wait for a member
    /// that has never published, and such a member would notice it only at its next start.
    RequireLevel(u8),
    /// Skips this many revisions and indexes of the registry, because lost writes may have used them.
    /// A recovery by force writes it to the log of its only member, so it needs no earlier rise of the
    /// format level, and makes that rise itself.
    SkipRevisions(u64),
    /// Small writes that [share an entry](crate::batch).
    Batch(Vec<Self>),
}

/// A token of a user. Only its digest is replicated, so what is on the disks cannot be used to sign
/// in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The user, whose password was checked.
    pub requester: Requester,
    /// A digest of the token.
    pub digest: [u8; TOKEN_DIGEST_BYTES],
}

/// Length of a token's digest.
pub const TOKEN_DIGEST_BYTES: usize = 32;

/// The attributes that a member publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAttributes {
    /// The member's ID.
    pub member_id: u64,
    /// The member's name, `--name`.
    pub name: String,
    /// The URLs for clients, `--advertise-client-urls`.
    pub client_urls: Vec<String>,
}

/// What a member publishes: its attributes, and the formats that its program supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// The attributes.
    #[serde(flatten)]
    pub attributes: MemberAttributes,
    /// The latest format level that the member's program supports.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub format_level: u8,
    /// Set by a member that starts with a later level than that of the cluster. It makes earlier
    /// levels invalid, and each member publishes its own again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub asks_for_levels: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
pub(super) fn is_zero(level: &u8) -> bool {
    *level == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_false(value: &bool) -> bool {
    !value
}

pub(super) const KIND_KV: u8 = 1;
const KIND_PUBLISH_MEMBER: u8 = 2;
pub(super) const KIND_KV_AS: u8 = 3;
const KIND_AUTH: u8 = 4;
const KIND_ALARM: u8 = 5;
const KIND_TOKEN: u8 = 6;
const KIND_REGISTRY: u8 = 7;
const KIND_FOLLOW: u8 = 8;
const KIND_REQUIRE_LEVEL: u8 = 9;
const KIND_SKIP_REVISIONS: u8 = 10;
pub(super) const KIND_BATCH: u8 = 11;
/// Kinds are only added, so this is also the version of the format.
const KIND_MAX: u8 = KIND_BATCH;

const ACTIVATE: u8 = 1;
const DEACTIVATE: u8 = 2;

impl Command {
    /// The format level that the cluster must have before this command may be proposed. Members
    /// that do not support it would stop.
    pub fn format_level(&self) -> u8 {
        match self {
            Self::Kv(
                StoreCommand::Put(_)
                | StoreCommand::DeleteRange(_)
                | StoreCommand::Txn(_)
                | StoreCommand::Compact(_)
                | StoreCommand::LeaseGrant(_)
                | StoreCommand::LeaseRevoke(_)
                | StoreCommand::LeaseExpire(_),
            )
            | Self::PublishMember(_) => 0,
            Self::KvAs { .. } | Self::Auth { .. } | Self::Alarm { .. } | Self::Token(_) => {
                USERS_LEVEL
            }
            Self::Registry(_) => REGISTRY_LEVEL,
            Self::Follow { .. } => FOLLOW_LEVEL,
            Self::RequireLevel(level) => UNSTARTED_LEVEL.max(*level),
            Self::SkipRevisions(_) | Self::Batch(_) => UNSTARTED_LEVEL,
        }
    }

    /// Encodes the command for the log.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Kv(command) => {
                let mut bytes = vec![KIND_KV];
                command.encode(&mut bytes);
                bytes
            }
            Self::PublishMember(publication) => {
                let mut bytes = vec![KIND_PUBLISH_MEMBER];
                serde_json::to_writer(&mut bytes, publication)
                    .expect("strings and numbers always have a JSON form, and a Vec takes it");
                bytes
            }
            Self::KvAs { author, command } => {
                let mut bytes = vec![KIND_KV_AS];
                author.encode(&mut bytes);
                command.encode(&mut bytes);
                bytes
            }
            Self::Auth { author, command } => {
                let mut bytes = vec![KIND_AUTH];
                author.encode(&mut bytes);
                command.encode(&mut bytes);
                bytes
            }
            Self::Alarm { author, action, alarm } => {
                let mut bytes = vec![KIND_ALARM];
                author.encode(&mut bytes);
                bytes.push(match action {
                    AlarmAction::Activate => ACTIVATE,
                    AlarmAction::Deactivate => DEACTIVATE,
                });
                bytes.extend(alarm.encode());
                bytes
            }
            Self::Registry(command) => [vec![KIND_REGISTRY], command.encode()].concat(),
            Self::Follow { author, step } => {
                let mut bytes = vec![KIND_FOLLOW];
                author.encode(&mut bytes);
                bytes.extend_from_slice(step);
                bytes
            }
            Self::Token(Token { requester, digest }) => {
                let mut bytes = vec![KIND_TOKEN];
                requester.encode(&mut bytes);
                bytes.extend(digest);
                bytes
            }
            Self::RequireLevel(level) => vec![KIND_REQUIRE_LEVEL, *level],
            Self::SkipRevisions(count) => {
                [&[KIND_SKIP_REVISIONS][..], &count.to_le_bytes()].concat()
            }
            Self::Batch(writes) => {
                batch::join(&Vec::from_iter(writes.iter().map(|it| it.encode().into())))
            }
        }
    }

    /// Encodes a put of `value` as [`Command::Kv`], or with an author as [`Command::KvAs`]. It copies
    /// `value` once, and ignores the value in `put`.
    pub fn encode_put(author: Option<&Author>, put: &PutRequest, value: &[u8]) -> Arc<[u8]> {
        let Some(author) = author else { return put.encode_with_value(&[KIND_KV], value) };
        let mut prefix = vec![KIND_KV_AS];
        author.encode(&mut prefix);
        put.encode_with_value(&prefix, value)
    }

    /// Decodes a command from the log.
    ///
    /// # Errors
    /// The command has a kind or version of a later build, or is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.split_first() {
            Some((&KIND_KV, command)) => {
                StoreCommand::decode(command).map(Self::Kv).map_err(kv_command_error)
            }
            Some((&KIND_PUBLISH_MEMBER, json)) => serde_json::from_slice(json)
                .map(Self::PublishMember)
                .map_err(|_| CommandError::Malformed),
            Some((&KIND_KV_AS, bytes)) => {
                let (author, command) = Author::decode(bytes)?;
                let command = StoreCommand::decode(command).map_err(kv_command_error)?;
                Ok(Self::KvAs { author, command })
            }
            Some((&KIND_AUTH, bytes)) => {
                let (author, command) = Author::decode(bytes)?;
                let command = AuthCommand::decode(command).map_err(kv_command_error)?;
                Ok(Self::Auth { author, command })
            }
            Some((&KIND_ALARM, bytes)) => {
                let (author, bytes) = Author::decode(bytes)?;
                let (action, alarm) = match bytes.split_first() {
                    Some((&ACTIVATE, alarm)) => (AlarmAction::Activate, alarm),
                    Some((&DEACTIVATE, alarm)) => (AlarmAction::Deactivate, alarm),
                    _ => return Err(CommandError::Malformed),
                };
                let alarm = Alarm::decode(alarm).ok_or(CommandError::Malformed)?;
                Ok(Self::Alarm { author, action, alarm })
            }
            Some((&KIND_TOKEN, bytes)) => {
                let malformed = |_| CommandError::Malformed;
                let (requester, digest) = Requester::decode(bytes).map_err(malformed)?;
                let digest = digest.try_into().map_err(|_| CommandError::Malformed)?;
                Ok(Self::Token(Token { requester, digest }))
            }
            Some((&KIND_REGISTRY, bytes)) => match quorate_registry::Command::decode(bytes) {
                Ok(command) => Ok(Self::Registry(command)),
                Err(DecodeError::Newer { found, known }) => {
                    Err(CommandError::Newer { found, known })
                }
                Err(DecodeError::Malformed) => Err(CommandError::Malformed),
            },
            Some((&KIND_FOLLOW, bytes)) => {
                let (author, step) = Author::decode(bytes)?;
                Ok(Self::Follow { author, step: step.to_vec() })
            }
            Some((&KIND_REQUIRE_LEVEL, &[found])) if found > FORMAT_LEVEL => {
                Err(CommandError::Newer { found, known: FORMAT_LEVEL })
            }
            Some((&KIND_REQUIRE_LEVEL, &[level])) => Ok(Self::RequireLevel(level)),
            Some((&KIND_SKIP_REVISIONS, bytes)) => {
                let count = bytes.try_into().map_err(|_| CommandError::Malformed)?;
                Ok(Self::SkipRevisions(u64::from_le_bytes(count)))
            }
            Some((&KIND_BATCH, writes)) => batch::decode(writes).map(Self::Batch),
            Some((&kind, _)) if kind > KIND_MAX => {
                Err(CommandError::Newer { found: kind, known: KIND_MAX })
            }
            Some(_) | None => Err(CommandError::Malformed),
        }
    }
}

/// An unknown version means that a later build wrote the command. All other errors mean damage.
fn kv_command_error(error: quorate_kv::DecodeError) -> CommandError {
    match error {
        quorate_kv::DecodeError::UnknownVersion { version } => {
            CommandError::Newer { found: version, known: quorate_kv::COMMAND_VERSION }
        }
        _ => CommandError::Malformed,
    }
}

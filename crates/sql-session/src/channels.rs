//! A session's LISTEN, UNLISTEN and NOTIFY. All three take effect at the commit.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_feed::{Listener, Notifier};
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_store::Notification;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

/// PostgreSQL's limits.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7999;
/// The memory for the commands of one transaction.
const PENDING_BYTES_MAX: usize = 16 << 20;
/// For each session.
const CHANNELS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Channels {
    /// As of the last commit, oldest first.
    names: Vec<Arc<str>>,
    /// Present while there are channels, or a commit is adding some.
    pub(crate) listener: Option<Listener>,
    /// Why a notification could not be sent. The session ends with it, and sends no later one.
    pub(crate) loss: Option<SqlError>,
    /// The commands of the open transaction.
    pending: Vec<Command>,
    pending_memory: Reservation,
    /// The notifications among them.
    distinct: BTreeSet<Arc<Notification>>,
}

/// The session that sends a notification.
#[derive(Clone, Copy)]
pub(crate) struct Sender {
    pub(crate) database: Oid,
    pub(crate) process_id: i32,
}

enum Command {
    Listen(Arc<str>),
    /// `None` leaves all channels.
    Unlisten(Option<Arc<str>>),
    Notify(Arc<Notification>),
}

impl Command {
    fn memory_size(&self) -> usize {
        let content_bytes = match self {
            Self::Notify(notification) => notification.memory_size(),
            Self::Listen(_) | Self::Unlisten(_) => CHANNEL_BYTES_MAX,
        };
        size_of::<Self>() + content_bytes
    }
}

impl Channels {
    fn push(&mut self, command: Command, share: &Share) -> Result<()> {
        // A transaction sends equal notifications only once.
        if let Command::Notify(notification) = &command
            && !self.distinct.insert(Arc::clone(notification))
        {
            return Ok(());
        }
        let bytes = self.pending_memory.bytes() + command.memory_size();
        self.pending.push(command);
        if bytes > PENDING_BYTES_MAX {
            let message = "too many notifications in one transaction";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_detail(format!("They can take at most {PENDING_BYTES_MAX} bytes.")));
        }
        let _may_rest = share.may_rest();
        self.pending_memory.resize(bytes, share)
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Forgets all but the first commands, and any channel that a failed commit has added.
    pub(crate) fn truncate(&mut self, count: usize, share: &Share) {
        let mut concerns_channels = false;
        if count < self.pending.len() {
            let kept = self.pending[..count].iter().map(Command::memory_size);
            self.pending_memory.record(kept.sum(), share);
        }
        for command in self.pending.split_off(count) {
            match command {
                Command::Notify(notification) => drop(self.distinct.remove(&notification)),
                Command::Listen(_) | Command::Unlisten(_) => concerns_channels = true,
            }
        }
        self.pending.shrink_to(2 * count);
        self.listener.take_if(|_| self.names.is_empty());
        if let Some(listener) = self.listener.as_ref().filter(|_| concerns_channels) {
            listener.keep_only(&self.names.iter().map(|name| &**name).collect());
        }
    }

    pub(crate) fn notifications(&self) -> Vec<&Notification> {
        let all = self.pending.iter();
        let notifications = all.filter_map(|command| match command {
            Command::Notify(notification) => Some(&**notification),
            Command::Listen(_) | Command::Unlisten(_) => None,
        });
        notifications.collect()
    }

    fn names_after_commit(&self) -> Vec<Arc<str>> {
        let mut names = self.names.clone();
        let mut kept = BTreeSet::from_iter(&self.names);
        for command in &self.pending {
            match command {
                Command::Listen(name) => names.extend(kept.insert(name).then(|| name.clone())),
                Command::Unlisten(Some(name)) => drop(kept.remove(name)),
                Command::Unlisten(None) => kept.clear(),
                Command::Notify(_) => {}
            }
        }
        // A channel that was left and joined again has its later place.
        names.reverse();
        names.retain(|name| kept.remove(name));
        names.reverse();
        names
    }

    pub(crate) fn listen(&mut self, channel: &str, share: &Share) -> Result<()> {
        self.push(Command::Listen(channel.into()), share)
    }

    pub(crate) fn unlisten(&mut self, channel: Option<&str>, share: &Share) -> Result<()> {
        self.push(Command::Unlisten(channel.map(Into::into)), share)
    }

    pub(crate) fn notify(
        &mut self,
        sender: Sender,
        channel: &str,
        payload: &str,
        share: &Share,
    ) -> Result<()> {
        match (channel.len(), payload.len()) {
            (0, _) => Err(SqlError::invalid_parameter("channel name cannot be empty")),
            (..=CHANNEL_BYTES_MAX, ..=PAYLOAD_BYTES_MAX) => {
                let notification = Notification {
                    database: sender.database,
                    process_id: sender.process_id,
                    channel: channel.into(),
                    payload: payload.into(),
                };
                self.push(Command::Notify(Arc::new(notification)), share)
            }
            (..=CHANNEL_BYTES_MAX, _) => {
                Err(SqlError::invalid_parameter("payload string too long"))
            }
            _ => Err(SqlError::invalid_parameter("channel name too long")),
        }
    }

    /// The result of `pg_listening_channels`.
    pub(crate) fn listening(&self) -> Value {
        Value::array(self.names.iter().map(|name| Value::text(&**name)).collect())
    }

    /// Comes before the commit, so that the session receives the notifications of that commit too.
    pub(crate) async fn join(&mut self, notifier: &Notifier, database: Oid) -> Result<()> {
        let names = self.names_after_commit();
        if names.len() > CHANNELS_MAX {
            let message = format!("a session can listen on at most {CHANNELS_MAX} channels");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let known = BTreeSet::from_iter(&self.names);
        let added =
            Vec::from_iter(names.iter().filter(|name| !known.contains(name)).map(|name| &**name));
        if added.is_empty() {
            return Ok(());
        }
        let open = || notifier.listener(database);
        self.listener.get_or_insert_with(open).listen(&added).await
    }

    /// Follows the commit. Clients expect their own notifications before the next prompt.
    pub(crate) async fn settle(&mut self, notifier: &Notifier, share: &Share) {
        self.names = self.names_after_commit();
        let notified = BTreeSet::from_iter(
            self.distinct.iter().map(|notification| notification.channel.as_str()),
        );
        let hears_itself = self.names.iter().any(|name| notified.contains(&**name));
        if !notified.is_empty() {
            notifier.announce();
        }
        self.truncate(0, share);
        if hears_itself && let Some(listener) = &self.listener {
            listener.catch_up().await;
        }
    }
}

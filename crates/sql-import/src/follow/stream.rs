//! The connection that reads the slot.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_sql_client::messages::copy::CopyData;
use quorate_sql_client::{Backend, Frontend};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::side::Session;
use crate::slot::{self, Position};
use crate::{ImportError, Result};

/// The previous reader's process ends shortly after its connection.
const RELEASE_POLL: Duration = Duration::from_millis(20);
const RELEASE_POLLS_MAX: u32 = 250;
/// PostgreSQL ends a stream that is silent for `wal_sender_timeout`, but the copy can take longer.
const HEARTBEAT: Duration = Duration::from_millis(500);

pub(super) struct Stream(Arc<Mutex<Sender>>);

struct Sender {
    session: Session,
    confirmed: Position,
}

/// Whether a status asks PostgreSQL for its position.
#[derive(Clone, Copy)]
enum Reply {
    Unwanted = 0,
    Wanted = 1,
}

impl Stream {
    pub(super) async fn open(mut sender: Session, name: &str, start: Position) -> Result<Self> {
        if let Some(setting) = sender.column(slot::SYNCHRONOUS).await?.pop() {
            return Err(ImportError::Refused(format!(
                "with {setting}, commits would wait for the import. {}",
                slot::NAME_STANDBYS
            )));
        }
        // PostgreSQL would silently start at a later position that the slot has confirmed.
        let sql = format!(
            "SELECT active, CASE WHEN slot_name IS NULL THEN 'is gone' \
               WHEN wal_status = 'lost' THEN 'has lost its part of the log' END, \
               confirmed_flush_lsn > '{start}' \
             FROM (SELECT) one LEFT JOIN pg_replication_slots ON slot_name = '{name}'"
        );
        for _ in 0..RELEASE_POLLS_MAX {
            match sender.row(&sql).await? {
                [_, problem, _] if !problem.is_empty() => {
                    return Err(ImportError::SlotLost(problem));
                }
                [.., is_ahead] if is_ahead == "t" => {
                    return Err(ImportError::Differs("the slot is ahead of the copy".into()));
                }
                [is_active, ..] if is_active == "t" => sleep(RELEASE_POLL).await,
                _ => break,
            }
        }
        let options = format!("proto_version '1', publication_names '{name}'");
        sender
            .start_copy(&format!("START_REPLICATION SLOT {name} LOGICAL {start} ({options})"))
            .await?;
        let sender = Arc::new(Mutex::new(Sender { session: sender, confirmed: start }));
        tokio::spawn(beat(Arc::downgrade(&sender)));
        Ok(Self(sender))
    }

    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<Bytes> {
        let mut sender = self.0.lock().await;
        loop {
            match sender.session.receive().await? {
                Backend::CopyData(message) => return Ok(message.data),
                Backend::CopyDone(_) | Backend::CommandComplete(_) => {
                    return Err(ImportError::Disturbed("PostgreSQL has ended the stream".into()));
                }
                _ => {}
            }
        }
    }

    /// Lets the source discard its log before this position, and asks for a keepalive.
    pub(super) async fn confirm(&mut self, position: Position) -> Result<()> {
        let mut sender = self.0.lock().await;
        sender.confirmed = position;
        sender.queue_status(Reply::Wanted)
    }
}

impl Sender {
    fn queue_status(&mut self, reply: Reply) -> Result<()> {
        let Position(position) = self.confirmed;
        let (written, flushed, applied, time) = (position, position, position, 0);
        let mut status = BytesMut::from("r");
        for number in [written, flushed, applied, time] {
            status.put_u64(number);
        }
        status.put_u8(reply as u8);
        self.session.send(&Frontend::CopyData(CopyData::new(status.freeze())))
    }
}

/// Ends with the stream. The next read reports a failure.
async fn beat(sender: Weak<Mutex<Sender>>) -> Option<()> {
    loop {
        sleep(HEARTBEAT).await;
        let sender = sender.upgrade()?;
        // A waiting read holds the lock, until PostgreSQL asks for a status.
        let mut sender = sender.lock().await;
        sender.queue_status(Reply::Unwanted).ok()?;
        sender.session.flush().await.ok()?;
    }
}

//! The connection that reads the slot.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_sql_client::messages::copy::CopyData;
use quorate_sql_client::{Backend, Frontend};
use tokio::time::sleep;

use crate::side::Session;
use crate::slot::{self, Position};
use crate::{Import, ImportError, Result};

/// The previous reader's process ends shortly after its connection.
const RELEASE_POLL: Duration = Duration::from_millis(20);
const RELEASE_POLLS_MAX: u32 = 250;

pub(super) struct Stream(Session);

impl Stream {
    pub(super) async fn open(import: &Import<'_>, name: &str, start: Position) -> Result<Self> {
        let mut sender = slot::open_sender(import).await?;
        // PostgreSQL would silently start at a later position that the slot has confirmed.
        let sql = format!(
            "SELECT active, CASE WHEN slot_name IS NULL THEN 'is gone' \
               WHEN wal_status = 'lost' THEN 'has lost its part of the log' \
               WHEN confirmed_flush_lsn > '{start}' THEN 'is ahead of the copy' END \
             FROM (SELECT) one LEFT JOIN pg_replication_slots ON slot_name = '{name}'"
        );
        for _ in 0..RELEASE_POLLS_MAX {
            match sender.row(&sql).await? {
                [_, problem] if !problem.is_empty() => return Err(ImportError::SlotLost(problem)),
                [is_active, _] if is_active == "t" => sleep(RELEASE_POLL).await,
                _ => break,
            }
        }
        let options = format!("proto_version '1', publication_names '{name}'");
        sender
            .start_copy(&format!("START_REPLICATION SLOT {name} LOGICAL {start} ({options})"))
            .await?;
        Ok(Self(sender))
    }

    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<Bytes> {
        loop {
            match self.0.receive().await? {
                Backend::CopyData(message) => return Ok(message.data),
                Backend::CopyDone(_) | Backend::CommandComplete(_) => {
                    return Err(ImportError::Disturbed("PostgreSQL has ended the stream".into()));
                }
                _ => {}
            }
        }
    }

    /// Lets the source discard its log before this position, and asks for a keepalive.
    pub(super) fn confirm(&mut self, position: Position) -> Result<()> {
        let (written, flushed, applied, time) = (position.0, position.0, position.0, 0);
        let mut status = BytesMut::from("r");
        for number in [written, flushed, applied, time] {
            status.put_u64(number);
        }
        status.put_u8(1);
        self.0.send(&Frontend::CopyData(CopyData::new(status.freeze())))
    }
}

//! Released names that the main path no longer uses.

use crate::command::{Command, DecodeError, decode, encode};
use crate::restore::{PART_BYTES_MAX, Snapshot, is_restorable};
use crate::rows::Row;

impl Snapshot {
    /// Decodes a snapshot. Accepts any bytes.
    ///
    /// # Errors
    /// See [`DecodeError`].
    #[doc(hidden)]
    #[deprecated(note = "holds all rows in memory: use `Snapshot::read_commands`")]
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let rows: Vec<(String, Row)> = decode(bytes)?;
        if rows.iter().all(|(name, _)| is_restorable(name)) {
            Ok(Self(rows))
        } else {
            Err(DecodeError::Malformed)
        }
    }

    /// The commands that restore it, in order. `id` must be unique.
    #[doc(hidden)]
    #[deprecated(note = "holds all rows in memory: use `Snapshot::read_commands`")]
    pub fn into_commands(self, id: &str) -> Vec<Command> {
        let last = Command::Restore { restore: id.to_owned(), rows: self.0.len() as u64 };
        let (mut commands, mut bytes) = (Vec::new(), 0);
        for row in self.0 {
            let row_bytes = encode(&row).len();
            bytes += row_bytes;
            match commands.last_mut() {
                Some(Command::Stage { rows, .. }) if bytes <= PART_BYTES_MAX => rows.push(row),
                _ => {
                    commands.push(Command::Stage { restore: id.to_owned(), rows: vec![row] });
                    bytes = row_bytes;
                }
            }
        }
        commands.push(last);
        commands
    }
}

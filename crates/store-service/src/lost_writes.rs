//! The alarm LOST_WRITES: this member keeps acknowledged writes that its cluster has lost.
//!
//! Three volumes are restored from snapshots that were taken seconds apart. m1 and m2 start first,
//! elect a leader, and take new writes. Then m3 starts from the latest snapshot, with committed entries
//! that the others lack. It sets its data aside, notes that in a file, and joins them.
//!
//! An operator must learn of that. But to stop writes would protect nothing, because the others have
//! taken some already. So this alarm refuses no request, and unlike etcd's alarms it is not in the log:
//!
//! - It lasts as long as m3's file, which only an operator removes.
//! - Only m3 reports it: in its metrics, in the notes of its status, and to a client that asks for this
//!   very alarm. So etcd's tools and the health probes, which take any alarm for a failure, see none.

use std::io;
use std::path::PathBuf;

/// The alarm's name.
pub const LOST_WRITES: &str = "LOST_WRITES";

/// The alarm of one member. The default is not active.
#[derive(Clone, Debug, Default)]
pub struct LostWritesAlarm {
    /// The file that the member found at its start.
    file: Option<PathBuf>,
}

impl LostWritesAlarm {
    /// An alarm that is active while this file exists.
    pub fn while_exists(file: PathBuf) -> Self {
        Self { file: Some(file) }
    }

    /// Whether an operator has yet to disarm it. A failing disk does not end it.
    pub fn is_active(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.try_exists().unwrap_or(true))
    }

    /// Ends the alarm, and leaves the data where it is. A power cut can bring the alarm back.
    pub fn disarm(&self) -> io::Result<()> {
        match self.file.as_ref().map(std::fs::remove_file) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

//! The files of the log. Like Quorate's, they are zeroed before use, so that a sync changes no metadata.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;

/// Both sizes are Quorate's defaults.
const SEGMENT_BYTES: usize = 16 << 20;
const ZEROING_STEP_BYTES: usize = 1 << 20;

pub(crate) struct Segments {
    current: File,
    used_bytes: usize,
    /// A thread keeps the next file ready, so that no write waits for the zeros.
    prepared: Receiver<io::Result<File>>,
}

impl Segments {
    /// Fails if the directory exists, because this program cannot recover a log.
    pub(crate) fn create(directory: &Path) -> io::Result<Self> {
        fs::create_dir(directory)?;
        let current = zeroed_segment(directory, 0)?;
        let (sender, prepared) = mpsc::sync_channel(0);
        let directory = directory.to_owned();
        thread::spawn(move || {
            (1..).try_for_each(|number| sender.send(zeroed_segment(&directory, number)))
        });
        Ok(Self { current, used_bytes: 0, prepared })
    }

    /// Returns when the batch is on the disk. A batch that exceeds a segment extends its file.
    pub(crate) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        if self.used_bytes + batch.len() > SEGMENT_BYTES {
            self.current = self.prepared.recv().map_err(io::Error::other)??;
            self.used_bytes = 0;
        }
        self.current.write_all_at(batch, self.used_bytes as u64)?;
        self.used_bytes += batch.len();
        self.current.sync_data()
    }
}

fn zeroed_segment(directory: &Path, number: u64) -> io::Result<File> {
    let mut file = File::create_new(directory.join(format!("{number:08}.log")))?;
    let zeros = vec![0; ZEROING_STEP_BYTES];
    for _ in 0..SEGMENT_BYTES / ZEROING_STEP_BYTES {
        file.write_all(&zeros)?;
        // One large sync at the end would hold up the syncs of the log.
        file.sync_data()?;
    }
    File::open(directory)?.sync_all()?;
    Ok(file)
}

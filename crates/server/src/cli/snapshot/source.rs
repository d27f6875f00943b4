//! Opens a snapshot in a file, on standard input or in a pipe. Its readers must be able to seek.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IsTerminal as _, Read, Seek, SeekFrom};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::SystemTime;

/// In place of a file, standard input or output.
pub(in crate::cli) const STANDARD_STREAM: &str = "-";

/// The name of a source in messages.
pub(super) fn name(source: &Path) -> &Path {
    if source == STANDARD_STREAM { Path::new("standard input") } else { source }
}

/// Opens the source. A stream is first copied to a file without a name: near `target` if that is
/// possible, because the temporary directory may be small.
pub(super) fn open(source: &Path, target: Option<&Path>) -> io::Result<File> {
    let mut file = match source == STANDARD_STREAM {
        true => File::from(io::stdin().as_fd().try_clone_to_owned()?),
        false => File::open(source)?,
    };
    if file.is_terminal() {
        return Err(io::Error::other("it is a terminal: add `< FILE`, or name the file"));
    }
    if file.metadata()?.is_file() && file.stream_position()? == 0 {
        return Ok(file);
    }
    let near = target.into_iter().flat_map(Path::ancestors).take(2).find_map(|it| unnamed(it).ok());
    let mut copy = near.map_or_else(|| unnamed(&std::env::temp_dir()), Ok)?;
    io::copy(&mut file, &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

fn unnamed(directory: &Path) -> io::Result<File> {
    let unique = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let path = directory.join(format!(".quorate-snapshot-{}-{unique}", std::process::id()));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
    let in_directory = |error: io::Error| {
        let text = format!("cannot keep a copy in {}: {error}; set TMPDIR", directory.display());
        io::Error::new(error.kind(), text)
    };
    file.and_then(|file| fs::remove_file(&path).map(|()| file)).map_err(in_directory)
}

/// Reads a file without moving the position that its other readers share.
pub(super) struct SecondReader<'a> {
    file: &'a File,
    position: u64,
}

impl<'a> SecondReader<'a> {
    pub(super) fn new(file: &'a File) -> Self {
        Self { file, position: 0 }
    }
}

impl Read for SecondReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for SecondReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.file.metadata()?.len().checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

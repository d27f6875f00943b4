//! Opens a snapshot in a file, a pipe or a bucket, and decrypts it. Its readers must be able to seek.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IsTerminal as _, Read, Seek, SeekFrom, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use quorate_archive::{
    Archive, ENCRYPTION_MARK, KeyError, KeyFile, Location, PATIENCE, environment,
};

use crate::cli::complain;

const NOTICE_INTERVAL: Duration = Duration::from_secs(5);
/// In place of a file, standard input or output.
pub(in crate::cli) const STANDARD_STREAM: &str = "-";

/// The name of a source in messages.
pub(super) fn name(source: &Path) -> &Path {
    if source == STANDARD_STREAM { Path::new("standard input") } else { source }
}

/// Opens the source. Unless it is a plain file, it is first copied to a file without a name.
pub(super) fn open(
    source: &Path,
    target: Option<&Path>,
    key_file: Option<&Path>,
) -> io::Result<File> {
    let file = match source.to_str().filter(|text| text.starts_with("s3://")) {
        // The caller may be inside a runtime, which cannot run another.
        Some(url) => std::thread::scope(|scope| scope.spawn(|| download(url, target)).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
        None => open_local(source, target)?,
    };
    let mut beginning = [0; ENCRYPTION_MARK.len()];
    if file.read_exact_at(&mut beginning, 0).is_err() || beginning != ENCRYPTION_MARK {
        return Ok(file);
    }
    let keys = key_file.ok_or(KeyError::Missing).and_then(KeyFile::read);
    copy_of(keys.and_then(|keys| keys.decrypt(file)).map_err(io::Error::other)?, target)
}

fn download(url: &str, target: Option<&Path>) -> io::Result<File> {
    let mut location = url.parse().map_err(io::Error::other)?;
    let name = match &mut location {
        Location::S3 { prefix, .. } if !prefix.is_empty() => std::mem::take(prefix),
        _ => return Err(io::Error::other("expected s3://BUCKET/PREFIX/FILE")),
    };
    let archive = Archive::new(&location, &environment()).map_err(io::Error::other)?;
    let (archive, mut copy, mut written) =
        (archive.with_patience(PATIENCE), scratch(target)?, Ok(()));
    let fetch = async {
        let mut reading = pin!(archive.read(&name, |bytes| {
            if written.is_ok() {
                written = copy.write_all(bytes);
            }
        }));
        loop {
            match tokio::time::timeout(NOTICE_INTERVAL, &mut reading).await {
                Ok(outcome) => return outcome.map_err(io::Error::other),
                Err(_) if archive.is_retrying() => complain("snapshot", "retrying a request to S3"),
                Err(_) => {}
            }
        }
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(fetch)?;
    written.and_then(|()| copy.rewind())?;
    Ok(copy)
}

fn open_local(source: &Path, target: Option<&Path>) -> io::Result<File> {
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
    copy_of(file, target)
}

fn copy_of(mut content: impl Read, target: Option<&Path>) -> io::Result<File> {
    let mut copy = scratch(target)?;
    io::copy(&mut content, &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

/// Near `target` if that is possible, because the temporary directory may be small.
fn scratch(target: Option<&Path>) -> io::Result<File> {
    let near = target.into_iter().flat_map(Path::ancestors).take(2).find_map(|it| unnamed(it).ok());
    near.map_or_else(|| unnamed(&std::env::temp_dir()), Ok)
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

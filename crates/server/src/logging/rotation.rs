//! Consul's `log_file`: a file that is renamed when it is large or old, so that a new one begins.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_consul::Settings;

pub(crate) struct Rotation {
    path: PathBuf,
    bytes_max: u64,
    age_max: Duration,
    /// Of the earlier files.
    files_max: usize,
}

impl Rotation {
    pub(crate) fn of(settings: &Settings) -> Self {
        let path = PathBuf::from(&settings.log_file);
        Self {
            path: if settings.log_file.ends_with('/') || path.is_dir() {
                path.join("consul.log")
            } else {
                path
            },
            bytes_max: Some(settings.log_rotate_bytes)
                .filter(|&bytes| bytes > 0)
                .unwrap_or(u64::MAX),
            age_max: settings.log_rotate_duration(),
            files_max: match settings.log_rotate_max_files {
                0 => usize::MAX,
                count => count.try_into().unwrap_or(0),
            },
        }
    }

    fn begin(&self) -> io::Result<Current> {
        let file = OpenOptions::new().append(true).create(true).mode(0o640).open(&self.path)?;
        let about = file.metadata()?;
        Ok(Current {
            file,
            bytes: about.len(),
            began: about.created().unwrap_or_else(|_| SystemTime::now()),
        })
    }

    /// Renames `NAME.log` to `NAME-NANOSECONDS.log`, and removes the oldest such files.
    fn rotate(&self) -> io::Result<Current> {
        let stem = format!("{}-", self.path.file_stem().unwrap_or_default().display());
        let ending =
            format!(".{}", self.path.extension().map_or("log".into(), |it| it.to_string_lossy()));
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        // Another tool may have moved it already.
        let _ = fs::rename(&self.path, self.path.with_file_name(format!("{stem}{now}{ending}")));
        let number =
            |name: &str| name.strip_prefix(&stem)?.strip_suffix(&ending)?.parse::<u128>().ok();
        let entries = fs::read_dir(self.path.with_file_name("."))?.flatten();
        let mut earlier = Vec::from_iter(
            entries.filter_map(|it| Some((number(it.file_name().to_str()?)?, it.path()))),
        );
        earlier.sort();
        for (_, path) in earlier.iter().rev().skip(self.files_max) {
            let _ = fs::remove_file(path);
        }
        self.begin()
    }
}

struct Current {
    file: File,
    bytes: u64,
    began: SystemTime,
}

pub(super) struct RotatingFile {
    rotation: Rotation,
    current: Mutex<Current>,
}

impl RotatingFile {
    pub(super) fn open(rotation: Rotation) -> io::Result<Self> {
        Ok(Self { current: Mutex::new(rotation.begin()?), rotation })
    }
}

impl Write for &RotatingFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.bytes >= self.rotation.bytes_max
            || current.began.elapsed().is_ok_and(|age| age >= self.rotation.age_max)
        {
            *current = self.rotation.rotate()?;
        }
        current.bytes += line.len() as u64;
        current.file.write_all(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn only_the_latest_files_of_this_log_stay() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("a-notes.log"), "other").unwrap();
    let rotation =
        Rotation { path: path("a.log"), bytes_max: 2, age_max: Duration::MAX, files_max: 1 };
    let file = RotatingFile::open(rotation).unwrap();
    "123456".bytes().for_each(|line| (&file).write_all(&[line]).unwrap());
    let contents = fs::read_dir(directory.path())
        .unwrap()
        .map(|it| fs::read_to_string(it.unwrap().path()).unwrap());
    assert_eq!(
        std::collections::BTreeSet::from_iter(contents),
        ["34", "56", "other"].map(String::from).into()
    );
}

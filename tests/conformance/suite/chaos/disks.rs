//! Disks that fill up or stall, and changes to the files of a member.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_disk::Space;
use tokio::io::AsyncReadExt as _;
use tokio::process::Child;

const DISK_BYTES: u64 = 1 << 30;

/// An ext4 file system in a file, mounted until this is dropped.
pub(super) struct Disk(PathBuf);

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

impl Disk {
    /// `None` without the permission or the programs.
    pub(super) fn mount(path: PathBuf) -> Option<Self> {
        let image = path.with_extension("image");
        fs::create_dir_all(&path).expect("a directory");
        File::create(&image).and_then(|file| file.set_len(DISK_BYTES)).expect("an image");
        let is_mounted = succeeds(Command::new("mkfs.ext4").args(["-m", "0"]).arg(&image))
            && succeeds(Command::new("mount").args(["-o", "loop"]).args([&image, &path]));
        is_mounted.then(|| Self(path))
    }

    /// The mount point. Any other directory would fill or freeze the machine's own disk.
    fn root(&self) -> &Path {
        let device = |path: &Path| path.metadata().expect("it exists").dev();
        assert_ne!(device(&self.0), device(&self.0.join("..")), "the disk is not mounted");
        &self.0
    }

    /// Blocks all writes until the result is dropped, or this program ends in any way.
    pub(super) async fn freeze(&self) -> Child {
        let mut shell = tokio::process::Command::new("sh");
        shell.args([
            "-c",
            r#"trap '' PIPE; fsfreeze -f "$0" || exit; echo; read _; fsfreeze -u "$0""#,
        ]);
        shell.arg(self.root()).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = shell.spawn().expect("a shell");
        child.stdout.as_mut().expect("it is piped").read_u8().await.expect("it is frozen");
        child
    }

    pub(super) fn fill_up_to(&self, free_bytes: u64) {
        let filler = self.root().join("filler");
        let taken = filler.metadata().map_or(0, |file| file.len());
        let bytes = taken + Space::of(&self.0).expect("a file system").free - free_bytes;
        // It fails at the last blocks, and keeps the others.
        succeeds(Command::new("fallocate").args(["-l", &bytes.to_string()]).arg(filler));
    }

    pub(super) fn make_room(&self) {
        fs::remove_file(self.root().join("filler")).expect("removed");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Lazy, because the members end a moment later.
        succeeds(Command::new("umount").arg("-l").arg(&self.0));
    }
}

pub(crate) async fn copy_directory(from: &Path, to: &Path) {
    let status = tokio::process::Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status();
    assert!(status.await.expect("cp exists").success());
}

/// Changes a byte in every sector with this text, in the files of a directory.
pub(crate) async fn damage(directory: &Path, text: &str) {
    let (entries, text) = (fs::read_dir(directory), text.as_bytes().to_vec());
    let open = |entry: fs::DirEntry| File::options().read(true).write(true).open(entry.path());
    // The member may remove files meanwhile.
    let files: Vec<File> = entries.into_iter().flatten().flatten().flat_map(open).collect();
    let work = move || {
        for mut file in files {
            let mut bytes = Vec::new();
            std::io::Read::read_to_end(&mut file, &mut bytes).expect("read");
            for (number, sector) in bytes.chunks(512).enumerate() {
                if sector.contains(&text[0])
                    && let Some(at) = sector.windows(text.len()).position(|found| found == text)
                {
                    file.write_all_at(b"?", (number * 512 + at) as u64).expect("written");
                }
            }
        }
    };
    tokio::task::spawn_blocking(work).await.expect("it does not panic");
}

/// Sets the last written sector of a log to zero.
pub(crate) fn zero_last_sector(log: &Path) {
    let paths = fs::read_dir(log).expect("a directory").map(|it| it.expect("an entry").path());
    let last = paths.filter(|it| it.extension().is_some_and(|it| it == "segment")).max();
    let last = last.expect("a segment");
    let bytes = fs::read(&last).expect("it is readable");
    let sector = bytes.chunks(512).rposition(|sector| *sector != [0; 512]).expect("a header");
    let file = File::options().write(true).open(last).expect("it is writable");
    file.write_all_at(&[0; 512], sector as u64 * 512).expect("written");
}

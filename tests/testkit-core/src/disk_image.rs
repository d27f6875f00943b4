//! Copies of a data directory, as operators make them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The content of a data directory at one moment.
pub struct DiskImage {
    original: PathBuf,
    image: PathBuf,
    /// Has a link to each file of a member's log, which keeps its identity.
    links: PathBuf,
}

impl DiskImage {
    /// Keeps the image beside the directory, whose process must be stopped or paused.
    pub fn take(directory: &Path) -> Self {
        let (original, image) = (directory.to_owned(), directory.with_extension("image"));
        let _ = fs::remove_dir_all(&image);
        copy_content(&original, &image);
        // A process replaces its mark, and never changes it. So a link keeps content and identity.
        if fs::remove_file(image.join("mark")).is_ok() {
            fs::hard_link(original.join("mark"), image.join("mark")).expect("a link");
        }
        let links = directory.with_extension("links");
        let _ = fs::remove_dir_all(&links);
        fs::create_dir(&links).expect("a directory");
        link_files(&original.join("log"), &links);
        Self { original, image, links }
    }

    /// Replaces a directory by new files, as `cp` does.
    pub fn copy_to(&self, directory: &Path) {
        let _ = fs::remove_dir_all(directory);
        copy_content(&self.image, directory);
    }

    /// Resets the original without evidence, as the snapshot of a virtual machine does.
    pub fn roll_back(self) {
        let log = self.original.join("log");
        let entries = [&self.original, &log].map(|path| fs::read_dir(path).expect("a directory"));
        for path in entries.into_iter().flatten().map(|entry| entry.expect("an entry").path()) {
            if path != log {
                fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).expect("removed");
            }
        }
        // An image from before the first start with a mark has none.
        let _ = fs::rename(self.image.join("mark"), self.original.join("mark"));
        // The copy overwrites these files in place.
        link_files(&self.links, &log);
        copy_content(&self.image, &self.original);
    }
}

impl Drop for DiskImage {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.image);
        let _ = fs::remove_dir_all(&self.links);
    }
}

fn link_files(from: &Path, to: &Path) {
    for file in fs::read_dir(from).into_iter().flatten().flatten() {
        fs::hard_link(file.path(), to.join(file.file_name())).expect("a link");
    }
}

fn copy_content(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-Rp").arg(from.join(".")).arg(to).status();
    assert!(status.expect("cp runs").success(), "cannot copy {}", from.display());
}

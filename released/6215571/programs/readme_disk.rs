use std::path::Path;

use quorate_disk::{Disk, DiskError, MemoryDisk, OpenOptions};

/// Replaces a file, so that a crash leaves the old text or the new one.
fn save(disk: &dyn Disk, text: &[u8]) -> Result<(), DiskError> {
    let directory = Path::new("data");
    disk.create_directory(directory)?;
    let file = disk.open(&directory.join("note.new"), OpenOptions::Create)?;
    file.set_length(0)?;
    file.write_at(0, text)?;
    file.sync()?;
    disk.rename(&directory.join("note.new"), &directory.join("note"))?;
    disk.sync_directory(directory)
}

fn main() -> Result<(), DiskError> {
    // Each seed loses other parts of what was not synced.
    for seed in 0..100 {
        let disk = MemoryDisk::new(seed);
        save(&disk, b"old")?;
        disk.fail_sync(seed % 2);
        save(&disk, b"new").expect_err("a sync fails");
        disk.crash();

        let mut text = [0; 3];
        let file = disk.open(Path::new("data/note"), OpenOptions::ReadOnly)?;
        file.read_at(0, &mut text)?;
        assert!(text == *b"old" || text == *b"new");
    }
    Ok(())
}

use std::path::Path;

use quorate_etcd_file::{DataDirectory, Error};

fn main() -> Result<(), Error> {
    let mut directory = DataDirectory::open(Path::new("default.etcd"), None)?;
    for record in directory.database().key_records()? {
        let record = record?;
        println!("{}: {}", record.revision.main, record.kv.key.escape_ascii());
    }
    // The database lags behind the log.
    for entry in directory.entries()? {
        println!("{:?}", entry?.change);
    }
    Ok(())
}

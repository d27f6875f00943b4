//! The way back in for the holder of a node's files.
//!
//! The command draws a secret, and writes its SCRAM verifier into the data directory. The node then
//! accepts that secret from its own machine. The secret exists only in the command's memory, so neither
//! a copy of the directory nor a file that a killed command has left opens anything.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_net::socket::owner::own_user;
use quorate_sql_schema::Catalog;
use quorate_sql_scram::{ITERATIONS, Verifier};
use quorate_sql_session::Login;

use crate::authentication::FIRST_USER;

const FILE: &str = "rescue";
const FILE_BYTES_MAX: u64 = 1024;
/// The node must be able to read a file that root has written.
const MODE: u32 = 0o644;
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// Opens one node until it is dropped, or a later key replaces it.
pub struct RescueKey {
    /// The password for the login.
    pub secret: String,
    path: PathBuf,
    verifier: String,
}

impl RescueKey {
    /// The startup parameter that asks for a rescue.
    pub const PARAMETER: &str = "quorate.rescue";

    /// Writes a new key into a data directory.
    pub fn create(directory: &Path) -> io::Result<Self> {
        let secret = format!("{:x}", Bytes::from_owner(rand::random::<[u8; 32]>()));
        let verifier =
            Verifier::derive(&secret, &rand::random::<[u8; 16]>(), ITERATIONS).to_string();
        let path = directory.join(FILE);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = File::options().write(true).create_new(true).mode(MODE).open(&path)?;
        file.set_permissions(Permissions::from_mode(MODE))?;
        file.write_all(verifier.as_bytes())?;
        Ok(Self { secret, path, verifier })
    }
}

impl Drop for RescueKey {
    fn drop(&mut self) {
        if fs::read_to_string(&self.path).is_ok_and(|stored| stored == self.verifier) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// The key that this login must prove, if it may use one.
pub(crate) fn verifier(directory: &Path, login: &Login) -> Option<Verifier> {
    let (client, server) = (login.client?.ip(), login.server?.ip());
    let is_local = client == server || client.to_canonical().is_loopback();
    if !is_local || login.user != FIRST_USER {
        return None;
    }
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let file = File::options().read(true).custom_flags(flags).open(directory.join(FILE)).ok()?;
    // Some volumes let every user create files.
    let metadata = file.metadata().ok()?;
    if ![0, own_user()].contains(&metadata.uid()) || metadata.mode() & WRITABLE_BY_OTHERS != 0 {
        return None;
    }
    Verifier::parse(&io::read_to_string(file.take(FILE_BYTES_MAX)).ok()?)
}

/// Follows the proof.
pub(crate) fn prepare(login: &mut Login, catalog: &Catalog) {
    // The default database may have been dropped.
    if login.database == FIRST_USER
        && catalog.database_named(FIRST_USER).is_none()
        && let Some(other) = catalog.databases().next()
    {
        login.database.clone_from(&other.name);
    }
    login.settings.push(("log_statement".into(), "all".into()));
    tracing::warn!(database = ?login.database, "rescue: a holder of the data directory logs in as postgres");
}

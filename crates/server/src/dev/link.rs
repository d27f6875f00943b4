//! The address and token of a running playground. They are stored in the data directory, where only
//! their owner can read them, so that the command line can press the playground's buttons.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::DevError;
use super::state::io_error;

const LINK_FILE: &str = "playground.json";

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PlaygroundLink {
    pub(super) port: u16,
    pub(super) token: String,
}

impl PlaygroundLink {
    /// Draws a new token.
    pub(super) fn new(port: u16) -> io::Result<Self> {
        let mut random = [0; 16];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        Ok(Self { port, token: format!("{:032x}", u128::from_le_bytes(random)) })
    }

    /// The token is in the fragment, which browsers never send.
    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/#token={}", self.port, self.token)
    }

    /// Takes the same time wherever the tokens differ.
    pub(super) fn accepts(&self, token: &[u8]) -> bool {
        let difference = self.token.bytes().zip(token).fold(0, |all, (own, it)| all | (own ^ it));
        token.len() == self.token.len() && difference == 0
    }

    pub(super) fn store(&self, directory: &Path) -> Result<(), DevError> {
        Self::remove(directory);
        let path = directory.join(LINK_FILE);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let written = file.and_then(|mut file| file.write_all(&serde_json::to_vec(self)?));
        written.map_err(|error| io_error(&path, error))
    }

    pub(super) fn load(directory: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(directory.join(LINK_FILE)).ok()?).ok()
    }

    pub(super) fn remove(directory: &Path) {
        // A file that remains has a token that no playground accepts.
        let _ = fs::remove_file(directory.join(LINK_FILE));
    }
}

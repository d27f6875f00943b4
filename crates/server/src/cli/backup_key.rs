//! `quorate backup-key`: makes a key for encrypted backups.

use std::path::PathBuf;

use clap::Args;
use quorate_archive::{KeyError, KeyFile, KeyKind};

use super::say;

#[derive(Debug, Args)]
pub(super) struct KeyArguments {
    /// New file for the secret key, in the format of age.
    file: PathBuf,
    /// Make a post-quantum key. Its public key has about 2,000 characters.
    #[arg(long)]
    post_quantum: bool,
}

pub(super) fn run(arguments: &KeyArguments) -> Result<(), KeyError> {
    let kind = if arguments.post_quantum { KeyKind::PostQuantum } else { KeyKind::X25519 };
    say(format_args!("{}\n", KeyFile::create(&arguments.file, kind)?.recipients()));
    Ok(())
}

//! Hints for users who type a command of etcdctl that `quorate` does not have.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, Error};

/// Adds a hint to the error for an unknown command, if etcdctl has this command.
pub(super) fn add_hint(error: &mut Error) {
    let Some(ContextValue::String(command)) = error.get(ContextKind::InvalidSubcommand) else {
        return;
    };
    let Some(hint) = hint(command) else { return };
    // A command with a similar name would mislead.
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(hint)]));
}

fn hint(command: &str) -> Option<&'static str> {
    Some(match command {
        "health" => "use 'quorate endpoint health'",
        "ls" => "use 'quorate get PREFIX --prefix --keys-only'",
        "downgrade" => {
            "not supported; members can return to an earlier version while one of them still runs it"
        }
        _ => return None,
    })
}

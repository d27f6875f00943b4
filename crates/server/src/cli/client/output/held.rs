//! Prints locks and elections.

use quorate_api::proto::v3electionpb::LeaderResponse;
use quorate_client::{Held, Result};

use super::{Output, bytes_json, key_value_json, key_value_line, line};

impl Output {
    /// Prints a lock, or a leadership with its proposal.
    pub(crate) fn held(&self, held: &Held, proposal: Option<&[u8]>) -> Result<()> {
        let key = &held.key[..];
        let text = || match proposal {
            None => line(&[key]),
            Some(proposal) => line(&[key, proposal]),
        };
        let json = || {
            let mut object = match proposal {
                None => bytes_json(&[("key", key)]),
                Some(proposal) => bytes_json(&[("key", key), ("value", proposal)]),
            };
            object["create_revision"] = held.revision.into();
            object
        };
        self.print(text, json)
    }

    /// Prints the leader of an election. Returns false if standard output is closed.
    pub(crate) fn elected(&self, response: &LeaderResponse) -> Result<bool> {
        let Some(kv) = &response.kv else { return Ok(true) };
        self.write(|| key_value_line(kv), || key_value_json(kv))
            .map(|written| written.is_continue())
    }
}

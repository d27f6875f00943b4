//! What a backup's nodes must agree on: its location and its keys. Also their name in the ledger.
//!
//! ```text
//! s3://BUCKET/PREFIX?endpoint=URL, a zero byte, a hash of the recipients
//! s3://BUCKET/PREFIX      in entries that format level 1 has left
//! ```
//!
//! So other recipients begin a new chain, and one key restores a whole chain.

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_sql_store::BackupSettings;
use serde::{Deserialize, Serialize};

use crate::format::{Name, checksum};
use crate::ledger::{Base, Ledger};
use crate::parse_location;

const BEFORE_KEYS: char = '\0';

/// It has no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetAddress {
    /// With its options.
    pub(crate) location: String,
    /// Public keys. Empty for plain backups.
    pub(crate) recipients: String,
}

impl TargetAddress {
    pub(crate) fn of_schedule(settings: &BackupSettings) -> Option<Self> {
        Some(Self { location: settings.location.clone()?, recipients: settings.recipients.clone() })
    }

    /// Whether both name one location, with whichever keys.
    pub(crate) fn has_place_of(&self, other: &Self) -> bool {
        without_keys(&self.ledger_name()) == without_keys(&other.ledger_name())
    }

    pub(crate) fn ledger_name(&self) -> String {
        let Ok(location) = parse_location(&self.location) else { return String::new() };
        let endpoint =
            location.endpoint().map(|url| format!("?endpoint={url}")).unwrap_or_default();
        let keys = Bytes::copy_from_slice(&checksum(self.recipients.as_bytes())[..8]);
        format!("{location}{endpoint}{BEFORE_KEYS}{keys:x}")
    }
}

/// The location, without its options.
impl std::fmt::Display for TargetAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        parse_location(&self.location).map_or(Ok(()), |location| location.fmt(f))
    }
}

impl Ledger {
    /// An entry of level 1 may belong to another endpoint, which then lacks its files.
    pub(crate) fn base(&self, address: &TargetAddress) -> Option<&Base> {
        let named = |name: String| self.bases.iter().find(|base| base.location == name);
        let is_plain = address.recipients.is_empty();
        named(address.ledger_name()).or_else(|| named(address.to_string()).filter(|_| is_plain))
    }

    /// The last backup at this location, with whichever keys.
    pub(crate) fn last_backup(&self, address: &TargetAddress) -> Option<Name> {
        let name = address.ledger_name();
        Some(self.bases.iter().find(|base| base.place() == without_keys(&name))?.name)
    }

    /// Its position.
    pub(crate) fn last_written(&self, address: &TargetAddress) -> Option<Timestamp> {
        self.last_backup(address).map(|name| name.at)
    }
}

impl Base {
    /// Its name in the ledger, without the keys.
    pub(crate) fn place(&self) -> &str {
        without_keys(&self.location)
    }

    /// A chain from level 1 continues under its new name.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        self.place() == other.place() || self.name.chain == other.name.chain
    }
}

fn without_keys(ledger_name: &str) -> &str {
    ledger_name.split_once(BEFORE_KEYS).map_or(ledger_name, |(place, _)| place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{Name, Series};

    #[test]
    fn a_released_entry_continues_and_each_endpoint_and_key_gets_its_own_chain() {
        let addresses = [("a", ""), ("b", ""), ("a", "age1")].map(|(host, keys)| TargetAddress {
            location: format!("s3://b/p?endpoint=http://{host}"),
            recipients: keys.into(),
        });
        let mut ledger = Ledger::default();
        let mut record = |location, chain| {
            let (series, chain) = (Series { cluster: 1, number: 1 }, Timestamp(chain));
            let name = Name { series, at: chain, chain };
            ledger.set_base(Base { location, name, bytes: 0, unix_ms: 0 });
            addresses.each_ref().map(|address| Some(ledger.base(address)?.name.chain.0))
        };
        let name = |index: usize| addresses[index].ledger_name();
        assert_eq!(record("s3://b/p".into(), 1), [Some(1), Some(1), None]);
        assert_eq!(record(name(0), 1), [Some(1), None, None]);
        assert_eq!(record(name(1), 2), [Some(1), Some(2), None]);
        assert_eq!(record(name(2), 3), [None, Some(2), Some(3)]);
    }
}

//! `server_rejoin_age_max`: keeps a server from starting after a long absence. Unlike in Consul, there
//! is no limit by default.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_consul_catalog::formats::{GoDuration, json};
use serde::{Deserialize, Serialize};

use super::{Settings, SettingsError, invalid};

const SETTING: &str = "server_rejoin_age_max";
/// Consul's name, because operators' scripts delete this file.
const FILE: &str = "server_metadata.json";
const VERSION: u32 = 1;
/// As in Consul.
const AGE_MIN: GoDuration = GoDuration::seconds(6 * 3600);
/// Interval at which a server records that it runs.
pub(crate) const RECORD_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Deserialize, Serialize)]
struct LastSeen {
    /// A file that Consul has left lacks this, and does not count: it tells when Consul ran.
    version: u32,
    last_seen_unix: i64,
}

impl Settings {
    fn rejoin_age_max(&self) -> Option<GoDuration> {
        Some(self.server_rejoin_age_max).filter(|age| self.server && !age.is_zero())
    }

    pub(super) fn check_rejoin_age_max(&self) -> Result<(), SettingsError> {
        match self.rejoin_age_max() {
            Some(age) if age.0 < AGE_MIN.0 => {
                Err(invalid(SETTING, format!("use at least {AGE_MIN}")))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a server that has not run for too long. A missing or damaged file refuses nothing.
    pub(crate) fn check_rejoin_age(&self, directory: &Path, now: i64) -> Result<(), SettingsError> {
        let Some(age_max) = self.rejoin_age_max() else { return Ok(()) };
        let path = directory.join(FILE);
        let stored = serde_json::from_slice(&fs::read(&path).unwrap_or_default());
        let Ok(LastSeen { version: VERSION, last_seen_unix }) = stored else { return Ok(()) };
        let age = GoDuration::seconds(now.saturating_sub(last_seen_unix).try_into().unwrap_or(0));
        if age.0 <= age_max.0 {
            return Ok(());
        }
        let problem = format!(
            "this server last ran {age} ago, and the limit is {age_max}. If it still belongs to \
             the cluster, delete {} and start it again",
            path.display()
        );
        Err(invalid(SETTING, problem))
    }

    /// Records that this server runs. Blocks.
    pub(crate) fn record_last_seen(&self, directory: &Path, now: i64) -> io::Result<()> {
        let path = directory.join(FILE);
        // An existing file stays current, in case the setting returns.
        if self.rejoin_age_max().is_none() && !path.exists() {
            return Ok(());
        }
        let new = path.with_extension("new");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(
            json::encode(&LastSeen { version: VERSION, last_seen_unix: now }).as_bytes(),
        )?;
        file.sync_all()?;
        fs::rename(new, path)
    }
}

#[test]
fn a_mistaken_age_stops_the_start() {
    let load = |value: &str| {
        let source = super::Source::Text(format!("server = true, {SETTING} = {value}"));
        Settings::load(&[source]).map(|it| it.rejoin_age_max()).map_err(|it| it.to_string())
    };
    assert_eq!(load(r#""7h""#), Ok(Some(GoDuration::seconds(7 * 3600))));
    assert_eq!(load(r#""1s""#).unwrap_err(), "server_rejoin_age_max: use at least 6h0m0s");
    assert!(load(r#""7d""#).unwrap_err().contains(r#"invalid duration "7d""#));
}

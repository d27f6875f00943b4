//! Offers the program's rules of time zones to the cluster, and logs the result.

use std::time::Duration;

use quorate_sql_store::{Store, ZoneAdoption, is_refusal_of_zones};
use quorate_sql_types::datetime::zone_rules::bundled_release;

/// The pause after a failed attempt doubles between these, because each attempt blocks tables.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(600);

pub(crate) async fn adopt_bundled_zones(store: Store) {
    let (release, mut pause) = (bundled_release(), PAUSE_MIN);
    loop {
        tokio::time::sleep(pause).await;
        let error = match Box::pin(store.adopt_bundled_zones()).await {
            Ok(ZoneAdoption::Postponed) => continue,
            Ok(ZoneAdoption::Unneeded) => return,
            Ok(ZoneAdoption::Adopted { rebuilt }) => {
                return tracing::info!(release, ?rebuilt, "adopted new rules of time zones");
            }
            Err(error) => error,
        };
        let detail = error.detail.as_deref().unwrap_or_default();
        if is_refusal_of_zones(&error) {
            return tracing::error!(
                release,
                detail,
                "the cluster keeps its old rules of time zones: {}; change those rows, and restart a node",
                error.message
            );
        }
        tracing::info!(release, "the new rules of time zones must wait: {}", error.message);
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

//! Shows in a proxy's health what its Envoy keeps rejecting.

use std::sync::Arc;
use std::time::Duration;

use quorate_consul_agent::Agent;
use tokio::sync::watch;
use tokio::time::timeout;

/// A shorter rejection is only logged. It is usual while a port changes hands, or a certificate is
/// written before its key.
const GRACE: Duration = Duration::from_secs(15);

/// The check ends with the rejection, or with this future.
pub(super) async fn show(
    agent: &Arc<Agent>,
    proxy_id: &str,
    mut rejections: watch::Receiver<Option<String>>,
) -> ! {
    while rejections.has_changed().is_ok() && rejections.wait_for(Option::is_some).await.is_ok() {
        if timeout(GRACE, rejections.wait_for(Option::is_none)).await.is_ok() {
            continue;
        }
        let mut _shown;
        while let Some(summary) = latest(&mut rejections) {
            _shown = agent.show_rejection(proxy_id, &summary);
            if rejections.changed().await.is_err() {
                break;
            }
        }
    }
    std::future::pending().await
}

/// A function, so that the borrow ends before the caller waits.
fn latest(rejections: &mut watch::Receiver<Option<String>>) -> Option<String> {
    rejections.borrow_and_update().clone()
}

//! With `auto_encrypt`, has the mesh's authority sign the certificate of the agent's own ports.
//!
//! The ports open with a self-signed certificate, and reload its file when that changes. The key
//! stays, so they never see a certificate with the wrong key.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_consul_authority::{LeafKey, Signed};
use quorate_consul_catalog::formats::Base64;
use quorate_consul_catalog::refusal::Refusal;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::leaves::Held;
use crate::consul::{Consul, TokenKind};
use crate::messages::{AgentSigningRequest, Message};
use crate::remote::client::Client;

/// Below the data directory, where `quorate_net::tls::with_own_certificate` keeps them.
const CERT_FILE: &str = "fixtures/client/cert.pem";
const KEY_FILE: &str = "fixtures/client/key.pem";
/// The pause after a failure doubles from the first to the second.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);

impl Consul {
    /// Ends at once unless a port has such a certificate.
    pub(crate) async fn renew_agent_certificate(self: &Arc<Self>, client: &Client) {
        let key_file = self.memory.path.with_file_name(KEY_FILE);
        if !self.settings().uses_auto_encrypt() || !key_file.exists() {
            return;
        }
        let (mut roots, mut pause) = (None, RETRY_PAUSE_MIN);
        loop {
            match self.replace_agent_certificate(client).await {
                Ok(held) => {
                    pause = RETRY_PAUSE_MIN;
                    tokio::select! {
                        () = held.until_old() => {}
                        () = self.until_rotated(&mut roots, &held.signed.root_id) => {}
                    }
                }
                Err(error) => {
                    // The first attempts precede the link to a server. A lasting cause is logged once.
                    if pause == RETRY_PAUSE_MAX / 2 {
                        tracing::warn!(%error, "auto_encrypt has no new certificate; retrying");
                    }
                    sleep(pause).await;
                    pause = RETRY_PAUSE_MAX.min(pause * 2);
                }
            }
        }
    }

    async fn replace_agent_certificate(&self, client: &Client) -> Result<Held, Refusal> {
        let [key_file, cert_file] =
            [KEY_FILE, CERT_FILE].map(|name| self.memory.path.with_file_name(name));
        let key = on_disk(move || fs::read_to_string(key_file)).await?;
        let request = AgentSigningRequest {
            node: self.node_name().to_owned(),
            public_key: Base64(LeafKey::from_pem(&key).map_err(Refusal::failed)?.public().to_vec()),
            hosts: self.settings().auto_encrypt_hosts(),
            token: self.token(TokenKind::Agent),
        };
        let signed: Signed = client.ask(&Message::SignAgent(request)).await?;
        let chain = signed.chain().to_owned();
        on_disk(move || replace(&cert_file, &chain)).await?;
        tracing::info!("the mesh's authority has signed the certificate of this agent's ports");
        Ok(Held::new(signed))
    }
}

async fn on_disk<T: Send + 'static>(
    job: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    spawn_blocking(job).await.map_err(Refusal::failed)?.map_err(Refusal::failed)
}

/// After a crash, the file has either content.
fn replace(path: &Path, content: &str) -> io::Result<()> {
    let unfinished = path.with_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}

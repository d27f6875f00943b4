//! Finds out whether the peers in the flags are members of etcd. The usual way to replace etcd's hosts
//! is to add members, which cannot work here.

use std::time::Duration;

use quorate_node::socket::Socket;
use quorate_node::tls::Stream;
use quorate_node::transport::{Links, RosterError};
use quorate_node::url::Url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::joining::JoinError;

const PATIENCE: Duration = Duration::from_millis(500);
/// The longest answer that is read.
const ANSWER_BYTES_MAX: u64 = 4096;
/// etcd answers this on its peer ports too. A member of ours closes the connection.
const REQUEST: &[u8] = b"GET /version HTTP/1.0\r\n\r\n";
const VERSION_FIELD: &str = "\"etcdserver\":\"";

/// Fails if etcd listens at one of the URLs that gave no member list.
pub(super) async fn check(failures: &[(Url, RosterError)], links: &Links) -> Result<(), JoinError> {
    for (url, error) in failures {
        if !matches!(error, RosterError::Dial(_) | RosterError::Unknown)
            && let Ok(Some(version)) = timeout(PATIENCE, etcd_version(url, links)).await
        {
            return Err(JoinError::Etcd { url: url.clone(), version });
        }
    }
    Ok(())
}

async fn etcd_version(url: &Url, links: &Links) -> Option<String> {
    let socket = Socket::connect(url).await.ok()?;
    let mut stream = match links.tls.as_ref().filter(|_| url.is_secure()) {
        Some(tls) => tls.connect(url.host(), socket).await.ok()?,
        None => Stream::Plain(socket),
    };
    stream.write_all(REQUEST).await.ok()?;
    let mut answer = Vec::new();
    // What has arrived counts, however the connection ends.
    let _ = stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await;
    let answer = String::from_utf8_lossy(&answer);
    let (_, version) = answer.split_once(VERSION_FIELD)?;
    Some(version.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect())
}

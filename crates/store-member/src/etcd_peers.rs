//! Finds out whether the peers in the flags are members of etcd. The usual way to replace etcd's hosts
//! is to add members, which cannot work here.

use std::time::Duration;

use quorate_net::socket::Socket;
use quorate_net::tls::Stream;
use quorate_net::transport::{Links, RosterError};
use quorate_net::url::Url;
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
        if !matches!(error, RosterError::Dial(_) | RosterError::Unknown | RosterError::OldRelease)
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
    // etcd may keep the connection open for seconds after its answer, so do not wait for the end.
    let (mut stream, mut answer) = (stream.take(ANSWER_BYTES_MAX), Vec::new());
    while stream.read_buf(&mut answer).await.ok()? > 0 {
        if let Some(version) = version_in(&String::from_utf8_lossy(&answer)) {
            return Some(version);
        }
    }
    None
}

/// The version, once all of it has arrived.
fn version_in(answer: &str) -> Option<String> {
    let (version, _) = answer.split_once(VERSION_FIELD)?.1.split_once('"')?;
    Some(version.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn etcd_is_recognised_although_it_keeps_the_connection_open() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = Url::new("127.0.0.1", listener.local_addr().expect("bound").port());
        let etcd = async {
            let (mut socket, _) = listener.accept().await.expect("a caller");
            let answer = b"HTTP/1.0 200 OK\r\n\r\n{\"etcdserver\":\"3.7.4\"}";
            socket.write_all(answer).await.expect("sent");
            socket
        };
        let (failures, links) = ([(url, RosterError::Late)], Links::default());
        let (_still_open, found) = tokio::join!(etcd, check(&failures, &links));
        assert!(matches!(found, Err(JoinError::Etcd { version, .. }) if version == "3.7.4"));
    }

    #[test]
    fn a_version_that_is_cut_off_is_not_reported() {
        assert_eq!(version_in("{\"etcdserver\":\"3.5.2"), None);
        assert_eq!(version_in("{\"etcdserver\":\"3.5.21\""), Some("3.5.21".to_owned()));
    }
}

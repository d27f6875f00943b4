//! Finds out whether this process's own user, or root, holds the other end of a connection. Every
//! user of a machine reaches loopback, so the address proves nothing.
//!
//! Only Linux names the owner of a TCP socket. On other systems, every check of TCP fails.

#[cfg(target_os = "linux")]
mod linux;

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use tokio::time::timeout;

use super::Socket;

/// Whether this system names the owners of TCP sockets.
pub const IS_SUPPORTED: bool = cfg!(target_os = "linux");

const ROOT: u32 = 0;
/// The default of `kernel.overflowuid`.
const OVERFLOW_USER: u32 = 65534;
/// No event reports that a server has accepted. The pause between looks doubles within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(32);
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why the other end of a connection is not trusted.
#[derive(Debug, thiserror::Error)]
pub enum Stranger {
    #[error("the other end belongs to another user of this machine (ID {0})")]
    User(u32),
    #[error("the other end may belong to a user outside this user namespace")]
    Unmapped,
    /// It is closed, not yet accepted, or on another machine.
    #[error("no process of this machine holds the other end")]
    Absent,
    #[error("the system does not name the user of the other end ({0})")]
    Unknown(io::Error),
}

impl Stranger {
    /// Whether another connection would get the same verdict.
    pub fn is_lasting(&self) -> bool {
        use io::ErrorKind::{NotFound, PermissionDenied, Unsupported};
        match self {
            Self::User(_) | Self::Unmapped => true,
            Self::Absent => false,
            Self::Unknown(error) => {
                matches!(error.kind(), Unsupported | NotFound | PermissionDenied)
            }
        }
    }
}

/// Names the other end of a connection, so that only a request that needs trust pays for the check.
#[derive(Clone, Copy, Debug)]
pub struct OtherEnd(Kind);

#[derive(Clone, Copy, Debug)]
enum Kind {
    #[cfg(target_os = "linux")]
    Tcp(linux::Connection),
    Unix {
        user: u32,
    },
}

impl OtherEnd {
    /// Looks nothing up yet.
    ///
    /// # Errors
    /// The connection is reset, or this system names no owners.
    pub fn of(socket: &Socket) -> Result<Self, Stranger> {
        let kind = match socket {
            #[cfg(target_os = "linux")]
            Socket::Tcp(stream) => linux::Connection::of(stream).map(Kind::Tcp),
            #[cfg(not(target_os = "linux"))]
            Socket::Tcp(_) => Err(io::ErrorKind::Unsupported.into()),
            Socket::Unix(stream) => stream.peer_cred().map(|it| Kind::Unix { user: it.uid() }),
        };
        kind.map(Self).map_err(|error| match error.kind() {
            io::ErrorKind::NotConnected => Stranger::Absent,
            _ => Stranger::Unknown(error),
        })
    }

    /// Looks its user up.
    ///
    /// # Errors
    /// That is not known to be this process's user or root.
    pub async fn check(self) -> Result<(), Stranger> {
        let user = match self.0 {
            #[cfg(target_os = "linux")]
            Kind::Tcp(connection) => {
                connection.holder().await.map_err(Stranger::Unknown)?.ok_or(Stranger::Absent)?
            }
            Kind::Unix { user } => user,
        };
        match user {
            ROOT => Ok(()),
            user if user != own_user() => Err(Stranger::User(user)),
            user if IS_SUPPORTED && stands_for_unmapped_users(user) => Err(Stranger::Unmapped),
            _ => Ok(()),
        }
    }
}

/// The effective user of this process.
pub fn own_user() -> u32 {
    // SAFETY: the call only returns a number.
    unsafe { libc::geteuid() }
}

/// Checks the client of an accepted connection.
///
/// # Errors
/// The client is not known to be this process's user or root.
pub async fn check(socket: &Socket) -> Result<(), Stranger> {
    OtherEnd::of(socket)?.check().await
}

/// Checks the server of a connection on which nothing was sent yet. Waits until the server accepts,
/// because only then does its end have an owner. The listener would not do: it can change hands.
///
/// # Errors
/// The server is not known to be this process's user or root.
pub async fn check_server(socket: &Socket) -> Result<(), Stranger> {
    let accepted = async {
        let mut pause = PAUSE_MIN;
        loop {
            match check(socket).await {
                Err(Stranger::Absent) => {}
                verdict => return verdict,
            }
            // The server has spoken or closed, so a later look shows no more.
            if timeout(pause, socket.peek()).await.is_ok() {
                return check(socket).await;
            }
            pause = PAUSE_MAX.min(2 * pause);
        }
    };
    timeout(ACCEPT_WAIT_MAX, accepted).await.unwrap_or(Err(Stranger::Absent))
}

/// A user namespace shows all users that it does not map under one ID, which can be our own.
fn stands_for_unmapped_users(user: u32) -> bool {
    let overflow = fs::read_to_string("/proc/sys/kernel/overflowuid").ok();
    user == overflow.and_then(|text| text.trim().parse().ok()).unwrap_or(OVERFLOW_USER)
        && match fs::read_to_string("/proc/self/uid_map") {
            Ok(map) => !maps_all_users(&map),
            // Only a kernel without user namespaces lacks this one file.
            Err(error) => {
                error.kind() != io::ErrorKind::NotFound || !Path::new("/proc/self").exists()
            }
        }
}

/// Each line has the first ID inside, the first ID outside, and a count.
fn maps_all_users(map: &str) -> bool {
    let counts = map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    counts.sum::<u64>() == u64::from(u32::MAX)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::fchown;

    use tokio::net::{TcpListener, TcpStream, UnixStream};

    use super::*;

    const GUEST: u32 = 4321;

    /// The client's and the server's end. `None` if the machine lacks the address.
    pub(super) async fn pair(listening: &str, dialled: &str) -> Option<(TcpStream, TcpStream)> {
        let listener = TcpListener::bind((listening, 0)).await.ok()?;
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect((dialled, port)).await.ok()?;
        Some((client, listener.accept().await.unwrap().0))
    }

    pub(super) const ADDRESSES: [(&str, &str); 5] = [
        ("127.0.0.1", "127.0.0.1"),
        ("127.0.0.2", "127.0.0.2"),
        ("::1", "::1"),
        ("127.0.0.1", "::ffff:127.0.0.1"),
        ("::ffff:127.0.0.1", "127.0.0.1"),
    ];

    #[tokio::test]
    async fn only_the_own_user_and_root_are_trusted() {
        for (listening, dialled) in ADDRESSES {
            let Some((client, server)) = pair(listening, dialled).await else { continue };
            let server = Socket::Tcp(server);
            check(&server).await.unwrap();
            // Only root can give a socket away.
            if fchown(&client, Some(GUEST), None).is_ok() {
                assert!(matches!(check(&server).await, Err(Stranger::User(GUEST))), "{dialled}");
            }
        }
        let (near, _far) = UnixStream::pair().unwrap();
        check(&near.into()).await.unwrap();
    }

    /// Linux shows root as the owner of a closed socket.
    #[tokio::test]
    async fn a_client_that_has_closed_is_not_trusted() {
        let (client, server) = pair("127.0.0.1", "127.0.0.1").await.unwrap();
        let server = Socket::Tcp(server);
        drop(client);
        assert_eq!(server.peek().await.unwrap(), None);
        assert!(matches!(check(&server).await, Err(Stranger::Absent)));
    }

    #[tokio::test]
    async fn a_server_is_trusted_once_it_has_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let client = Socket::Tcp(TcpStream::connect(address).await.unwrap());
        assert!(matches!(check(&client).await, Err(Stranger::Absent)));
        let (verdict, accepted) = tokio::join!(check_server(&client), listener.accept());
        verdict.unwrap();
        drop(accepted);
        assert_eq!(client.peek().await.unwrap(), None);
        assert!(matches!(check_server(&client).await, Err(Stranger::Absent)));
    }

    #[test]
    fn only_a_full_map_leaves_no_user_out() {
        assert!(maps_all_users("         0          0 4294967295\n"));
        assert!(!maps_all_users("0 1000 1\n1 100000 65536\n"));
        assert!(!maps_all_users(""));
    }
}

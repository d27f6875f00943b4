//! Looks a TCP socket up by its two addresses. `sock_diag(7)` takes the same time however many
//! sockets the machine has. Kernels and sandboxes without it, such as gVisor, get a scan of `/proc/net`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
const ANSWER_BYTES_MAX: usize = 1024;
/// Offsets in an answer: `nlmsghdr`, and then `nlmsgerr` or `inet_diag_msg`.
const KIND_AT: usize = 4;
const ERROR_AT: usize = 16;
const STATE_AT: usize = 17;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;
/// Also finds a socket that is bound to this device.
const LOOPBACK_DEVICE: u32 = 1;
/// ESTABLISHED, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT. A listener or a connecting socket can have the
/// address of a client that has gone.
const CONNECTED: [u8; 4] = [1, 4, 5, 8];
/// A scan can skip lines while other sockets close, so a miss is repeated.
const SCANS_MAX: usize = 4;
/// The pool's other threads stay free for the disk.
const SCANNING_THREADS_MAX: usize = 1;

/// The addresses of a socket, as its owner sees them.
#[derive(Clone, Copy, Debug)]
struct Ends {
    local: SocketAddr,
    remote: SocketAddr,
}

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    state: u8,
    user: u32,
    /// 0 if no process holds the socket. Its user can then show as root.
    inode: u64,
}

/// Identifies a connection without keeping it open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    other: Ends,
    own_inode: u64,
}

impl Connection {
    pub(super) fn of(stream: &TcpStream) -> io::Result<Self> {
        let mut status = MaybeUninit::<libc::stat64>::uninit();
        // SAFETY: the descriptor is open, and the buffer has the type that the call fills.
        if unsafe { libc::fstat64(stream.as_raw_fd(), status.as_mut_ptr()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the call has succeeded.
        let own_inode = unsafe { status.assume_init() }.st_ino;
        Ok(Self { other: Ends::opposite(stream)?, own_inode })
    }

    /// The user whose process holds the other end.
    pub(super) async fn holder(self) -> io::Result<Option<u32>> {
        let Some(mut user) = self.other_user().await? else { return Ok(None) };
        // The kernel reads user and inode one after the other. If the socket is accepted in between,
        // it seems that root holds it.
        if user == super::ROOT {
            let Some(confirmed) = self.other_user().await? else { return Ok(None) };
            user = confirmed;
        }
        // After a reset, the addresses may belong to a newer connection of another user.
        let own = find(Ends { local: self.other.remote, remote: self.other.local }).await?;
        Ok(own.is_some_and(|own| own.inode == self.own_inode).then_some(user))
    }

    async fn other_user(self) -> io::Result<Option<u32>> {
        let entry = find(self.other).await?;
        Ok(entry.filter(|it| it.inode != 0 && CONNECTED.contains(&it.state)).map(|it| it.user))
    }
}

async fn find(ends: Ends) -> io::Result<Option<Entry>> {
    // A kernel without the module for TCP finds no socket, so a miss counts only after a hit.
    static HAS_FOUND: AtomicBool = AtomicBool::new(false);
    match ask_kernel(ends) {
        Ok(Some(entry)) => {
            HAS_FOUND.store(true, Relaxed);
            Ok(Some(entry))
        }
        answer if HAS_FOUND.load(Relaxed) => answer,
        _ => scan_in_pool(ends).await,
    }
}

async fn scan_in_pool(ends: Ends) -> io::Result<Option<Entry>> {
    static TURNS: Semaphore = Semaphore::const_new(SCANNING_THREADS_MAX);
    let turn = TURNS.acquire().await.expect("it is never closed");
    spawn_blocking(move || {
        let _turn = turn;
        (0..SCANS_MAX).find_map(|_| scan_tables(ends).transpose()).transpose()
    })
    .await?
}

impl Ends {
    fn opposite(stream: &TcpStream) -> io::Result<Self> {
        // The two ends may differ in whether they map IPv4 into IPv6.
        let canonical = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
        Ok(Self { local: canonical(stream.peer_addr()?), remote: canonical(stream.local_addr()?) })
    }

    fn request(self) -> Vec<u8> {
        let family = if self.local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
        let padded = |address: SocketAddr| match address.ip() {
            IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
            IpAddr::V6(ip) => ip.octets(),
        };
        let (sequence_and_sender, all_states, no_cookie) = ([0; 8], [0xff; 4], [0xff; 8]);
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
            &sequence_and_sender,
            &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
            &all_states,
            &self.local.port().to_be_bytes(),
            &self.remote.port().to_be_bytes(),
            &padded(self.local),
            &padded(self.remote),
            &LOOPBACK_DEVICE.to_ne_bytes(),
            &no_cookie,
        ]
        .concat()
    }
}

fn ask_kernel(ends: Ends) -> io::Result<Option<Entry>> {
    // The kernel answers during the write, so the read never has to wait.
    let kind = libc::SOCK_DGRAM | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
    // SAFETY: the call takes only numbers.
    let descriptor = unsafe { libc::socket(libc::AF_NETLINK, kind, libc::NETLINK_SOCK_DIAG) };
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor is open, and has no other owner.
    let mut kernel = unsafe { File::from_raw_fd(descriptor) };
    kernel.write_all(&ends.request())?;
    let mut buffer = [0; ANSWER_BYTES_MAX];
    let length = kernel.read(&mut buffer)?;
    let answer = &buffer[..length];
    if u16::from_ne_bytes(field(answer, KIND_AT)?) != SOCK_DIAG_BY_FAMILY {
        return match i32::from_ne_bytes(field(answer, ERROR_AT)?).saturating_neg() {
            libc::ENOENT => Ok(None),
            code => Err(io::Error::from_raw_os_error(code)),
        };
    }
    Ok(Some(Entry {
        state: u8::from_ne_bytes(field(answer, STATE_AT)?),
        user: u32::from_ne_bytes(field(answer, USER_AT)?),
        inode: u32::from_ne_bytes(field(answer, INODE_AT)?).into(),
    }))
}

fn field<const N: usize>(answer: &[u8], offset: usize) -> io::Result<[u8; N]> {
    let bytes = answer.get(offset..).and_then(<[u8]>::first_chunk).copied();
    bytes.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn scan_tables(ends: Ends) -> io::Result<Option<Entry>> {
    if let Some(entry) = scan(File::open("/proc/net/tcp")?, ends)? {
        return Ok(Some(entry));
    }
    match File::open("/proc/net/tcp6") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        table => scan(table?, ends),
    }
}

fn scan(table: File, ends: Ends) -> io::Result<Option<Entry>> {
    let mut lines = BufReader::new(table).lines();
    lines.find_map(|line| line.map(|line| entry_of(&line, ends)).transpose()).transpose()
}

/// `None` for the heading, and for the line of another socket.
fn entry_of(line: &str, ends: Ends) -> Option<Entry> {
    let fields = Vec::from_iter(line.split_whitespace());
    let &[_, local, remote, state, _, _, _, user, _, inode] = fields.first_chunk()?;
    if address_of(local)? != ends.local || address_of(remote)? != ends.remote {
        return None;
    }
    let state = u8::from_str_radix(state, 16).ok()?;
    Some(Entry { state, user: user.parse().ok()?, inode: inode.parse().ok()? })
}

/// The tables show an IP address as words of 32 bits in the machine's byte order.
fn address_of(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::super::tests::{ADDRESSES, pair};
    use super::*;

    #[tokio::test]
    async fn the_tables_agree_with_the_kernel() {
        for (listening, dialled) in ADDRESSES {
            let Some((client, server)) = pair(listening, dialled).await else { continue };
            let ends = Ends::opposite(&server).unwrap();
            let scanned = scan_in_pool(ends).await.unwrap().expect(dialled);
            assert_eq!(scanned.inode, Connection::of(&client).unwrap().own_inode);
            assert!(scanned.inode != 0 && CONNECTED.contains(&scanned.state), "{scanned:?}");
            if let Ok(Some(entry)) = ask_kernel(ends) {
                assert_eq!(entry, scanned);
            }
        }
    }

    #[tokio::test]
    async fn a_later_connection_from_the_same_port_does_not_vouch_for_an_earlier_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connect = async |from| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.bind(from).unwrap();
            let client = socket.connect(listener.local_addr().unwrap()).await.unwrap();
            (client, listener.accept().await.unwrap().0)
        };
        let (first, earlier) = connect(SocketAddr::from(([127, 0, 0, 3], 0))).await;
        let from = first.local_addr().unwrap();
        let noted = Connection::of(&earlier).unwrap();
        first.set_zero_linger().unwrap();
        drop(first);
        earlier.peek(&mut [0]).await.unwrap_err();
        let (_second, later) = connect(from).await;
        assert_eq!(noted.holder().await.unwrap(), None);
        assert!(Connection::of(&later).unwrap().holder().await.unwrap().is_some());
    }
}

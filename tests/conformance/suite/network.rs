//! Networks for tests that need fixed ports, which another program may use at the same time.

use std::net::TcpListener;

use testkit::process::{FixedPorts, skipped};

/// A network where the ports of a test are free.
pub(crate) struct Network {
    /// Held while the test uses the machine's network.
    _turn: Option<FixedPorts>,
}

impl Network {
    /// Moves this thread and its child processes to a new network, if the system allows it.
    /// Otherwise waits until no other test uses fixed ports of the machine's network.
    pub(crate) async fn enter() -> Self {
        if is_isolated() {
            return Self { _turn: None };
        }
        let turn = tokio::task::spawn_blocking(FixedPorts::lock).await;
        Self { _turn: Some(turn.expect("the lock can be taken")) }
    }

    /// Like [`Self::enter`]. Returns `None` if a port is in use: then the test must be skipped.
    pub(crate) async fn with_ports(ports: &[u16]) -> Option<Self> {
        let network = Self::enter().await;
        let taken = ports.iter().find(|&&port| TcpListener::bind(("127.0.0.1", port)).is_err());
        if let Some(port) = taken {
            skipped(&format!("port {port} is in use, and only root has a network of its own"));
            return None;
        }
        Some(network)
    }
}

/// Tries to move this thread to a new network, which has only a loopback interface.
#[cfg(target_os = "linux")]
fn is_isolated() -> bool {
    // SAFETY: the call has no memory effects, and changes only the network of this thread.
    if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
        return false;
    }
    // SAFETY: the request is a plain structure, for which zeros are valid. The name ends with a
    // zero. The call reads the request while the socket is open.
    let started = unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[0] = b'l' as libc::c_char;
        request.ifr_name[1] = b'o' as libc::c_char;
        request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
        let socket = libc::socket(libc::AF_INET, libc::SOCK_DGRAM, 0);
        let started = libc::ioctl(socket, libc::SIOCSIFFLAGS, &request);
        libc::close(socket);
        started
    };
    assert_eq!(started, 0, "the loopback interface of a new network can be started");
    true
}

#[cfg(not(target_os = "linux"))]
fn is_isolated() -> bool {
    false
}

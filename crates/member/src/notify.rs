//! Notifies systemd that the member is ready, for units of `Type=notify` (`sd_notify(3)`).

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
const READY: &[u8] = b"READY=1\n";

/// Reports that the member is ready. Does nothing without a service manager.
pub(super) fn ready() {
    let Some(socket) = env::var_os(SOCKET_VARIABLE).filter(|socket| !socket.is_empty()) else {
        return;
    };
    if let Err(error) = send(socket.as_bytes()) {
        tracing::warn!(%error, "cannot notify the service manager that the member is ready");
    }
}

fn send(socket: &[u8]) -> io::Result<()> {
    let datagrams = UnixDatagram::unbound()?;
    datagrams.connect_addr(&address(socket)?)?;
    datagrams.send(READY)?;
    Ok(())
}

/// The address of a socket: a path or, on Linux, an abstract name after an `@`.
fn address(socket: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(OsStr::from_bytes(socket))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_manager_is_notified_on_a_path_or_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let name = format!("@quorate-test-{}", std::process::id()).into_bytes();
        for socket in [path.as_os_str().as_bytes(), &name] {
            let manager = UnixDatagram::bind_addr(&address(socket).unwrap()).unwrap();
            send(socket).unwrap();
            let mut received = [0; 64];
            let length = manager.recv(&mut received).unwrap();
            assert_eq!(&received[..length], READY);
        }
        assert!(send(b"/nowhere/at/all").is_err());
    }
}

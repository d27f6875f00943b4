//! Passes connections on to a member, and ends each with an invalid frame. A member does not count
//! a connection that merely closes as a failure, even if its peer was killed.

use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

/// Its length exceeds every limit.
const INVALID_FRAME: [u8; 64] = [0xff; 64];

/// Returns the address of a relay to `member`. It runs until xtask exits.
pub(super) fn start(member: SocketAddr) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for peer in listener.incoming().map_while(Result::ok) {
            // After an error, the peer connects again.
            thread::spawn(move || relay(peer, member));
        }
    });
    Ok(address)
}

fn relay(mut peer: TcpStream, member: SocketAddr) -> io::Result<()> {
    let mut member = TcpStream::connect(member)?;
    let (mut answers, mut back) = (member.try_clone()?, peer.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut answers, &mut back);
        back.shutdown(Shutdown::Both)
    });
    let _ = io::copy(&mut peer, &mut member);
    member.write_all(&INVALID_FRAME)?;
    member.shutdown(Shutdown::Write)
}

//! Ports that stay free until a test uses them, and while its server restarts.
//!
//! A process reserves blocks of ports with file locks, which end with it. An address of its own
//! for each cluster would be simpler, but macOS has only 127.0.0.1, and certificates name that.

use std::collections::VecDeque;
use std::fs::{self, File, Permissions};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Below the ports that Linux and macOS choose for outgoing connections and for port 0, and below
/// those in the data of `released/`.
const PORTS: Range<u16> = 10_000..23_000;
const BLOCK_PORTS: u16 = 100;
/// Enough for any suite. A run of hours then uses its oldest block again.
const HELD_BLOCKS_MAX: usize = 40;
/// Not below `TMPDIR`, which can differ between programs that share the ports.
const LOCK_DIRECTORY: &str = "/tmp/quorate-test-ports";

/// A port of 127.0.0.1, for TCP and UDP, that no other test gets.
pub fn free_port() -> u16 {
    static POOL: Mutex<Pool> = Mutex::new(Pool::new());
    POOL.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// 127.0.0.1 with a [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// The right to use ports that a test cannot choose, such as 2379. One test on the machine has it.
pub struct FixedPorts {
    _lock: File,
}

impl FixedPorts {
    /// Blocks until it is this test's turn.
    pub fn lock() -> Self {
        let file = lock_file("fixed");
        file.lock().expect("the file system has locks");
        Self { _lock: file }
    }
}

struct Pool {
    /// The oldest comes first.
    blocks: VecDeque<Block>,
    unused: Vec<u16>,
}

impl Pool {
    const fn new() -> Self {
        Self { blocks: VecDeque::new(), unused: Vec::new() }
    }

    fn take(&mut self) -> u16 {
        for _ in 0..HELD_BLOCKS_MAX {
            if let Some(port) = self.unused.pop() {
                return port;
            }
            let new = if self.blocks.len() < HELD_BLOCKS_MAX { Block::reserve() } else { None };
            let Some(block) = new.or_else(|| self.blocks.pop_front()) else { break };
            self.unused = block.unbound_ports();
            self.blocks.push_back(block);
        }
        panic!("no port in {PORTS:?} is free");
    }
}

struct Block {
    first: u16,
    _lock: File,
}

impl Block {
    fn reserve() -> Option<Self> {
        let firsts = PORTS.step_by(BLOCK_PORTS.into());
        let count = firsts.len();
        // Runs begin at different blocks, since servers of a killed run may still dial its ports.
        firsts.cycle().skip(std::process::id() as usize % count).take(count).find_map(|first| {
            let file = lock_file(&first.to_string());
            file.try_lock().is_ok().then_some(Self { first, _lock: file })
        })
    }

    /// Leaves out the ports of programs that know nothing of the locks.
    fn unbound_ports(&self) -> Vec<u16> {
        let is_unbound = |&port: &u16| {
            let address = (Ipv4Addr::LOCALHOST, port);
            TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
        };
        (self.first..self.first + BLOCK_PORTS).filter(is_unbound).collect()
    }
}

/// All users share the files. The right to read one is enough to lock it.
fn lock_file(name: &str) -> File {
    let path = Path::new(LOCK_DIRECTORY).join(name);
    if fs::create_dir(LOCK_DIRECTORY).is_ok() {
        fs::set_permissions(LOCK_DIRECTORY, Permissions::from_mode(0o1777)).expect("it is ours");
    }
    if let Ok(file) = File::create_new(&path) {
        file.set_permissions(Permissions::from_mode(0o644)).expect("it is ours");
    }
    File::open(&path).unwrap_or_else(|error| panic!("cannot open {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A lock belongs to an open file, so two pools act like two processes.
    #[test]
    fn no_port_is_given_twice() {
        let mut pools = [Pool::new(), Pool::new()];
        let mut given = BTreeSet::new();
        for _ in 0..=BLOCK_PORTS {
            assert!(pools.iter_mut().all(|pool| given.insert(pool.take())));
        }
    }

    #[test]
    fn bound_ports_are_left_out() {
        let block = Block::reserve().expect("a block");
        let ports = block.unbound_ports();
        let _tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, ports[0])).expect("it is free");
        let _udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, ports[1])).expect("it is free");
        assert!(block.unbound_ports().iter().all(|port| !ports[..2].contains(port)));
    }
}

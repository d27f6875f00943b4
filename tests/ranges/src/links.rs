//! Proxies in front of the nodes' peer ports. A cut link holds all bytes back and closes nothing,
//! like a network that drops packets. Needs Linux, whose `/proc` says which process has dialled.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct Links {
    /// The process of each node.
    pub(crate) processes: Vec<u32>,
    /// The directions, from one node to another, that carry nothing.
    pub(crate) cut: BTreeSet<(usize, usize)>,
}

/// Passes all connections on to the address of node `to`.
pub(crate) async fn proxy(
    listener: TcpListener,
    to: usize,
    address: String,
    links: watch::Receiver<Links>,
) {
    while let Ok((near, dialer)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(&address).await else { continue };
        let own_port = listener.local_addr().expect("it is bound").port();
        // No link of another program, such as `init`, is ever cut.
        let from = owner(dialer.port(), own_port, &links.borrow().processes).unwrap_or(to);
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        tokio::spawn(forward(near_in, far_out, (from, to), links.clone()));
        tokio::spawn(forward(far_in, near_out, (to, from), links.clone()));
    }
}

async fn forward(
    mut input: OwnedReadHalf,
    mut output: OwnedWriteHalf,
    direction: (usize, usize),
    mut links: watch::Receiver<Links>,
) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = input.read(&mut buffer).await.unwrap_or(0);
        let is_open = links.wait_for(|links| !links.cut.contains(&direction)).await.is_ok();
        if !is_open || length == 0 || output.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}

/// Which of the processes has the connection between these ports.
fn owner(from_port: u16, to_port: u16, processes: &[u32]) -> Option<usize> {
    const INODE_COLUMN: usize = 9;
    let table = fs::read_to_string("/proc/net/tcp").expect("partitions need Linux");
    let ends = format!(":{from_port:04X} 0100007F:{to_port:04X} ");
    let inode =
        table.lines().find(|line| line.contains(&ends))?.split_whitespace().nth(INODE_COLUMN)?;
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    processes.iter().position(|process| {
        let mut files = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == socket))
    })
}

//! The least work that a replicated command needs, without Raft. A batch is one frame to each peer and
//! three synced writes, and each client is woken once.
//!
//! The first peer leads, and waits for both followers, so only the processor time is a bound. Nothing
//! survives a failure.

use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;
use std::{iter, thread};

use tokio::sync::mpsc;

use crate::clients::{BATCH_COMMANDS_MAX, Proposer, Waiting};
use crate::segments::Segments;
use crate::{Command, Failure, Total};

const LENGTH_BYTES: usize = size_of::<u32>();
/// One system call reads a frame of short commands.
const READ_BUFFER_BYTES: usize = 128 << 10;
/// Together, how long the leader waits for a follower to start.
const CONNECT_ATTEMPTS_MAX: usize = 300;
const CONNECT_PAUSE: Duration = Duration::from_millis(100);

/// Returns the leader's proposer, or `None` on a follower.
pub(crate) fn start<C: Command>(
    directory: &Path,
    address: &str,
    peers: &[String],
) -> Result<Option<Proposer<C>>, Failure> {
    let (leader, followers) = peers.split_first().ok_or("there are no peers")?;
    let segments = Segments::create(directory)?;
    if leader != address {
        let listener = TcpListener::bind(address)?;
        thread::spawn(move || follow(&listener, segments));
        return Ok(None);
    }
    let followers = followers.iter().map(|it| connect(it)).collect::<io::Result<Vec<_>>>()?;
    let (sender, queue) = mpsc::channel(BATCH_COMMANDS_MAX);
    thread::spawn(move || lead(queue, &followers, segments));
    Ok(Some(Proposer::Batching(sender)))
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let attempt = || TcpStream::connect(address).inspect_err(|_| thread::sleep(CONNECT_PAUSE)).ok();
    let stream = iter::repeat_with(attempt).take(CONNECT_ATTEMPTS_MAX).flatten().next();
    let stream = stream.ok_or_else(|| io::Error::other(format!("{address} does not listen")))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn lead<C: Command>(
    mut queue: mpsc::Receiver<Waiting<C>>,
    followers: &[TcpStream],
    mut segments: Segments,
) -> io::Result<()> {
    let (mut waiting, mut frame, mut total) = (Vec::new(), Vec::new(), 0);
    while queue.blocking_recv_many(&mut waiting, BATCH_COMMANDS_MAX) > 0 {
        frame.clear();
        let bytes: usize = waiting.iter().map(|(command, _)| command.as_ref().len()).sum();
        frame.extend((bytes as u32).to_le_bytes());
        waiting.iter().for_each(|(command, _)| frame.extend(command.as_ref()));
        followers.iter().try_for_each(|mut follower| follower.write_all(&frame))?;
        segments.append(&frame)?;
        followers.iter().try_for_each(|mut follower| follower.read_exact(&mut [0]))?;
        for (command, answer) in waiting.drain(..) {
            total += command.as_ref().len() as Total;
            // A client is gone only after another one has failed the measurement.
            let _ = answer.send(total);
        }
    }
    Ok(())
}

fn follow(listener: &TcpListener, mut segments: Segments) -> io::Result<()> {
    let (leader, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    let mut input = BufReader::with_capacity(READ_BUFFER_BYTES, &leader);
    let (mut length, mut commands) = ([0; LENGTH_BYTES], Vec::new());
    loop {
        input.read_exact(&mut length)?;
        commands.resize(u32::from_le_bytes(length) as usize, 0);
        input.read_exact(&mut commands)?;
        segments.append(&commands)?;
        (&leader).write_all(&[0])?;
    }
}

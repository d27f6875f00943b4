//! Passes the connections of peers to a node, and delays or holds their bytes as the model says.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::socket::{Socket, owner};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::ports::address;
use super::{Database, Model, PROBE_PAUSE};
use crate::dev::model::Wanted;

const CHUNK_BYTES: usize = 32 << 10;
/// Beyond this many chunks on their way, the sender waits.
const CHUNKS_MAX: usize = 1024;

/// The positions of the nodes at both ends of a connection.
#[derive(Clone, Copy)]
struct Link(usize, usize);

impl Link {
    fn is_cut(self, model: &Model) -> bool {
        model.nodes[self.0].side != model.nodes[self.1].side
    }

    fn is_dead(self, model: &Model) -> bool {
        [self.0, self.1].iter().any(|&node| model.nodes[node].wanted == Wanted::Stopped)
    }

    fn delay(self, model: &Model) -> Duration {
        Duration::from_millis(model.nodes[self.0].delay_ms.max(model.nodes[self.1].delay_ms))
    }
}

pub(super) async fn serve(database: Arc<Database>, node: usize, listener: TcpListener) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((caller, _)) => drop(connections.spawn(relay(Arc::clone(&database), node, caller))),
            Err(_) => sleep(PROBE_PAUSE).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn relay(database: Arc<Database>, node: usize, caller: TcpStream) -> io::Result<()> {
    let mut caller = admit(caller).await?;
    let mut greeting = Vec::with_capacity(CHUNK_BYTES);
    caller.read_buf(&mut greeting).await?;
    let link = database.read(|model| sender_of(&greeting, model)).map(|from| Link(from, node));
    if link.is_some_and(|link| database.read(|model| link.is_cut(model))) {
        return tokio::io::copy(&mut caller, &mut tokio::io::sink()).await.map(drop);
    }
    let inner = database.read(|model| address(model.nodes[node].ports.inner));
    let mut called = dial(&inner).await?;
    caller.send_at_once()?;
    called.send_at_once()?;
    let Some(link) = link else {
        called.write_all(&greeting).await?;
        return tokio::io::copy_bidirectional(&mut caller, &mut called).await.map(drop);
    };
    let (from_caller, to_caller) = tokio::io::split(caller);
    let (from_called, to_called) = tokio::io::split(called);
    tokio::select! {
        biased;
        // Delayed messages die with their node, as in a power cut.
        () = database.until(|model| link.is_dead(model)) => Ok(()),
        ended = pass(&database, link, greeting.as_slice().chain(from_caller), to_called) => ended,
        ended = pass(&database, link, from_called, to_caller) => ended,
    }
}

/// The nodes see only this process, so it checks the users of both ends for them.
async fn admit(caller: TcpStream) -> io::Result<Socket> {
    let caller = Socket::from(caller);
    if owner::IS_SUPPORTED {
        owner::check(&caller).await.map_err(io::Error::other)?;
    }
    Ok(caller)
}

/// Any user can take the port of a stopped node.
async fn dial(address: &str) -> io::Result<Socket> {
    let called = Socket::from(TcpStream::connect(address).await?);
    if owner::IS_SUPPORTED {
        owner::check_server(&called).await.map_err(io::Error::other)?;
    }
    Ok(called)
}

/// A node sends its greeting in one write. It names its own address before any other, after a byte
/// with its length. A command such as `quorate sql doctor` names none.
fn sender_of(greeting: &[u8], model: &Model) -> Option<usize> {
    let found = model.nodes.iter().enumerate().filter_map(|(position, node)| {
        let address = address(node.ports.peer);
        let is_it = |bytes: &[u8]| {
            usize::from(bytes[0]) == address.len() && &bytes[1..] == address.as_bytes()
        };
        Some((greeting.windows(1 + address.len()).position(is_it)?, position))
    });
    found.min().map(|(_, position)| position)
}

async fn pass(
    database: &Database,
    link: Link,
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let (chunks, mut on_their_way) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + database.read(|model| link.delay(model));
            chunks.send((due, buffer[..count].to_vec())).await.map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    let write = async {
        while let Some((due, chunk)) = on_their_way.recv().await {
            // A timer would round up to the next millisecond.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            database.until(|model| !link.is_cut(model)).await;
            to.write_all(&chunk).await?;
        }
        io::Result::Ok(())
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::fchown;

    use super::*;

    #[tokio::test]
    async fn neither_end_may_belong_to_another_user() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        for user in [None, Some(4321)] {
            let caller = TcpStream::connect(&address).await.unwrap();
            // Only root can give a socket away.
            let is_given = user.is_some() && fchown(&caller, user, None).is_ok();
            let admitted = admit(listener.accept().await.unwrap().0).await;
            let node = async {
                let (accepted, _) = listener.accept().await.unwrap();
                let _ = fchown(&accepted, user, None);
                accepted
            };
            let (dialled, _node) = tokio::join!(dial(&address), node);
            for end in [admitted, dialled] {
                let refusal = end.err().map(|error| error.to_string().contains("another user"));
                assert_eq!(refusal, is_given.then_some(true));
            }
        }
    }
}

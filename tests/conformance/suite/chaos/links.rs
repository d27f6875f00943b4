//! A proxy before the peer port of each member. It disturbs each direction between two members
//! separately, and works for Quorate and for etcd.

use std::io;
use std::time::Duration;

use quorate_fuzz::Random;
use testkit::cluster::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{MEMBERS, hold};

const DELAY: Duration = Duration::from_millis(100);
const THROTTLED_BYTES_PER_SECOND: u32 = 20_000;

/// What happens to the bytes of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    #[default]
    Healthy,
    /// They wait, as TCP repeats lost packets.
    Cut,
    /// They vanish from the stream.
    Losing,
    Delayed,
    Throttled,
    /// One piece in ten has a flipped bit.
    Corrupting,
}

#[derive(Default)]
struct State {
    ids: [u64; MEMBERS.len()],
    /// By sender and receiver.
    conditions: [[Condition; MEMBERS.len()]; MEMBERS.len()],
}

impl State {
    /// The other member that a connection names first: in Quorate's handshake, or in etcd's headers.
    fn caller(&self, first: &[u8], callee: usize) -> Option<usize> {
        let names = |id: &[u8]| first.windows(id.len()).any(|found| found == id);
        MEMBERS.into_iter().filter(|&member| member != callee).find(|&member| {
            let id = self.ids[member];
            id != 0 && (names(&id.to_le_bytes()) || names(format!("{id:x}").as_bytes()))
        })
    }
}

#[derive(Default)]
pub(super) struct Links {
    state: watch::Sender<State>,
    proxies: JoinSet<()>,
}

impl Links {
    /// Call this before the members start.
    pub(super) async fn stand_between(&mut self, cluster: &mut Cluster) {
        for member in MEMBERS {
            let listener =
                TcpListener::bind(cluster.peer_address(member)).await.expect("it is free");
            let (port, state) = (cluster.hide_peer_port(member), self.state.subscribe());
            self.proxies.spawn(async move {
                loop {
                    let (stream, _) = listener.accept().await.expect("a connection");
                    tokio::spawn(connect(stream, member, port, state.clone()));
                }
            });
        }
    }

    pub(super) async fn learn_ids(&self, cluster: &Cluster) {
        for member in MEMBERS {
            let id = cluster.id(member).await;
            self.state.send_modify(|state| state.ids[member] = id);
        }
    }

    /// Sets the condition of the links that are chosen by sender and receiver.
    pub(super) fn set(&self, condition: Condition, is_chosen: impl Fn(usize, usize) -> bool) {
        self.state.send_modify(|state| {
            for from in MEMBERS {
                for to in MEMBERS.into_iter().filter(|&to| is_chosen(from, to)) {
                    state.conditions[from][to] = condition;
                }
            }
        });
    }

    pub(super) fn heal(&self) {
        self.set(Condition::Healthy, |_, _| true);
    }
}

async fn connect(
    mut near: TcpStream,
    callee: usize,
    port: u16,
    state: watch::Receiver<State>,
) -> io::Result<()> {
    let mut far = TcpStream::connect(("127.0.0.1", port)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (mut first, seed) = ([0; 512], near.peer_addr()?.port().into());
    near.peek(&mut first).await?;
    let caller = |state: &State| state.caller(&first, callee);
    let forth = |state: &State| caller(state).map(|caller| state.conditions[caller][callee]);
    let back = |state: &State| caller(state).map(|caller| state.conditions[callee][caller]);
    let (near, far) = (near.split(), far.split());
    tokio::select! {
        ended = forward(near.0, far.1, state.clone(), forth, seed) => ended,
        ended = forward(far.0, near.1, state, back, seed) => ended,
    }
}

async fn forward(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut state: watch::Receiver<State>,
    condition: impl Fn(&State) -> Option<Condition>,
    seed: u64,
) -> io::Result<()> {
    let (mut buffer, mut random) = (vec![0; 8192], Random::new(seed));
    loop {
        let read = from.read(&mut buffer).await;
        // The end of a connection does not cross a cut either.
        let open = state
            .wait_for(|state| condition(state) != Some(Condition::Cut))
            .await
            .map(|state| condition(&state));
        let bytes = &mut buffer[..read?];
        match open.map_err(io::Error::other)? {
            _ if bytes.is_empty() => return Ok(()),
            Some(Condition::Losing) => continue,
            Some(Condition::Delayed) => hold(DELAY).await,
            Some(Condition::Throttled) => {
                hold(Duration::from_secs(bytes.len() as u64) / THROTTLED_BYTES_PER_SECOND).await;
            }
            Some(Condition::Corrupting) if random.below(10) == 0 => {
                bytes[random.below(bytes.len())] ^= 1 << random.below(8);
            }
            _ => {}
        }
        to.write_all(bytes).await?;
    }
}

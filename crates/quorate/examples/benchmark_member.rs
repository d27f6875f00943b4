//! One member for `cargo xtask versus-hashicorp`, `versus-openraft` and `versus-dragonboat`. It reads lines of the form
//! `CLIENTS MILLISECONDS [WORD...]`. A leader then proposes commands, and prints the commits a second and
//! their median latency in microseconds. Any other member prints `skipped`.
//!
//! The word `follower` gives that work to a follower. With `submit`, one task stands for all clients.
//! With `--large` before the arguments, a command has 1 KiB instead of 16 bytes. With `--groups N`, it is a
//! host. The first peer then leads all groups, and each client goes through them in turn.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::{Bytes, Config, Host, Member, Snapshot, StateMachine};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

type Failure = Box<dyn std::error::Error>;

trait Payload: Serialize + DeserializeOwned + Send + Sync + 'static {
    const BYTES: usize;
    const SAMPLE: Self;
}

impl Payload for u128 {
    const BYTES: usize = 16;
    const SAMPLE: Self = Self::MAX;
}

impl Payload for Bytes {
    const BYTES: usize = 1024;
    const SAMPLE: Self = Self::from_static(&[0; Self::BYTES]);
}

/// Adds up the lengths of all commands.
struct Total<C>(usize, PhantomData<C>);

impl<C: Payload> StateMachine for Total<C> {
    type Command = C;
    type Response = usize;

    fn apply(&mut self, _: C) -> usize {
        self.0 += C::BYTES;
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|total| self.0 = total)
    }
}

/// Returns the latencies of all commands that the clients begin until the end.
async fn propose<C: Payload>(
    members: &Arc<[Member<Total<C>>]>,
    clients: usize,
    end: Instant,
) -> Vec<Duration> {
    let mut running = JoinSet::new();
    for client in 0..clients {
        let members = Arc::clone(members);
        running.spawn(async move {
            let (mut latencies, command) = (Vec::new(), C::SAMPLE);
            while let Some(began) = Some(Instant::now()).filter(|now| *now < end) {
                let member = &members[(client + latencies.len()) % members.len()];
                member.propose(&command).await.expect("the leader stays");
                latencies.push(began.elapsed());
            }
            latencies
        });
    }
    running.join_all().await.concat()
}

/// The same for one task that keeps this many commands in flight.
async fn submit<C: Payload>(
    member: &Member<Total<C>>,
    window: usize,
    end: Instant,
) -> Vec<Duration> {
    let (mut latencies, mut in_flight, command) = (Vec::new(), VecDeque::new(), C::SAMPLE);
    let mut now = Instant::now();
    loop {
        while now < end && in_flight.len() < window {
            in_flight.push_back((now, member.submit(&command).await.expect("there is room")));
        }
        let Some((began, pending)) = in_flight.pop_front() else { return latencies };
        pending.await.expect("the leader stays");
        now = Instant::now();
        latencies.push(now - began);
    }
}

fn config(arguments: &[String]) -> Result<Config, Failure> {
    let [directory, address, peers @ ..] = arguments else {
        return Err(
            "usage: benchmark_member [--large | --groups N] DIRECTORY ADDRESS PEER...".into()
        );
    };
    Ok(Config::new(directory, address, peers))
}

async fn run_member<C: Payload>(arguments: &[String]) -> Result<(), Failure> {
    let member = Member::start(config(arguments)?, || Total::<C>(0, PhantomData)).await?;
    serve(Arc::new([member])).await
}

async fn run_host(groups: usize, arguments: &[String]) -> Result<(), Failure> {
    let host = Host::start(config(arguments)?, |_| Total::<u128>(0, PhantomData)).await?;
    let (peers, mut creations) = (&arguments[2..], JoinSet::new());
    for name in (0..groups).filter(|_| host.address() == peers[0]).map(|it| it.to_string()) {
        let (host, peers) = (host.clone(), peers.to_vec());
        creations.spawn(async move {
            host.create_group(&name, peers).await?;
            let member = host.member(&name).await?;
            member.read(|_| ()).await?;
            member.transfer_leadership(host.address()).await.map(|()| member)
        });
    }
    serve(creations.join_all().await.into_iter().collect::<Result<_, _>>()?).await
}

async fn serve<C: Payload>(members: Arc<[Member<Total<C>>]>) -> Result<(), Failure> {
    for line in io::stdin().lines() {
        let line = line?;
        let [clients, milliseconds, words @ ..] = &Vec::from_iter(line.split(' '))[..] else {
            return Err("expected two numbers".into());
        };
        let leads = |member: &Member<_>| member.group().leader.map(|it| it == member.address());
        let fits = |member| leads(member) == Some(!words.contains(&"follower"));
        if members.is_empty() || !members.iter().all(fits) {
            println!("skipped");
            continue;
        }
        let (began, clients) = (Instant::now(), clients.parse()?);
        let end = began + Duration::from_millis(milliseconds.parse()?);
        let mut latencies = if words.contains(&"submit") {
            submit(&members[0], clients, end).await
        } else {
            propose(&members, clients, end).await
        };
        let rate = latencies.len() as f64 / began.elapsed().as_secs_f64();
        let middle = latencies.len() / 2;
        println!("{rate} {}", latencies.select_nth_unstable(middle).1.as_micros());
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [flag, arguments @ ..] if flag == "--large" => run_member::<Bytes>(arguments).await,
        [flag, groups, arguments @ ..] if flag == "--groups" => {
            run_host(groups.parse()?, arguments).await
        }
        arguments => run_member::<u128>(arguments).await,
    }
}

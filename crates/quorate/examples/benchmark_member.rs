//! One member for `cargo xtask versus-hashicorp` and `versus-openraft`. For each line
//! `CLIENTS MILLISECONDS`, a leader proposes commands, and prints the commits a second and their median
//! latency in microseconds. Any other member prints `follower`.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use quorate::{Bytes, Config, Member, Snapshot, StateMachine};
use tokio::task::JoinSet;

static COMMAND: Bytes = Bytes::from_static(&[0; 16]);

/// Adds up the lengths of all commands.
#[derive(Default)]
struct Total(usize);

impl StateMachine for Total {
    type Command = Bytes;
    type Response = usize;

    fn apply(&mut self, command: Bytes) -> usize {
        self.0 += command.len();
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|total| self.0 = total)
    }
}

/// Returns the latencies of all commands that the clients finish in this time.
async fn load(member: &Member<Total>, clients: u64, duration: Duration) -> Vec<Duration> {
    let (end, mut running) = (Instant::now() + duration, JoinSet::new());
    for _ in 0..clients {
        let member = member.clone();
        running.spawn(async move {
            let mut latencies = Vec::new();
            while let Some(began) = Some(Instant::now()).filter(|now| *now < end) {
                member.propose(&COMMAND).await.expect("the leader stays");
                latencies.push(began.elapsed());
            }
            latencies
        });
    }
    running.join_all().await.concat()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, peers @ ..] = &arguments[..] else {
        return Err("usage: benchmark_member DIRECTORY ADDRESS PEER...".into());
    };
    let member = Member::start(Config::new(directory, address, peers), Total::default).await?;
    for line in io::stdin().lines() {
        let line = line?;
        let (clients, milliseconds) = line.split_once(' ').ok_or("expected two numbers")?;
        if member.group().leader.as_ref() != Some(address) {
            println!("follower");
            continue;
        }
        let (began, duration) = (Instant::now(), Duration::from_millis(milliseconds.parse()?));
        let mut latencies = load(&member, clients.parse()?, duration).await;
        let rate = latencies.len() as f64 / began.elapsed().as_secs_f64();
        latencies.sort_unstable();
        println!("{rate} {}", latencies[latencies.len() / 2].as_micros());
    }
    Ok(())
}

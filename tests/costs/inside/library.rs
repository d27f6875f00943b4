//! A member of the library that takes orders from one client.
//!
//! An order is one byte. `w` writes a command, and returns the number of all commands. `m` returns
//! the length of the metrics, and then their text. Numbers have four bytes.

use std::io::{self, Read};

use anyhow::{Result, bail};
use quorate::{Bytes, Config, Member, Snapshot, StateMachine};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

static COMMAND: Bytes = Bytes::from_static(&[0; 16]);

#[tokio::main(worker_threads = 2)]
pub(crate) async fn run() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(2));
    let [directory, client_address, peer_address, peers @ ..] = &arguments[..] else {
        bail!("expected: library DIRECTORY CLIENT_ADDRESS PEER_ADDRESS PEER...");
    };
    let config = Config::new(directory, peer_address, peers);
    let member = Member::start(config, CommandCount::default).await?;
    tokio::spawn(serve(member, TcpListener::bind(client_address).await?)).await?
}

async fn serve(member: Member<CommandCount>, listener: TcpListener) -> Result<()> {
    let (mut client, _) = listener.accept().await?;
    client.set_nodelay(true)?;
    loop {
        match client.read_u8().await? {
            b'w' => client.write_u32(member.propose(&COMMAND).await?).await?,
            b'm' => {
                let page = member.metrics();
                client.write_u32(page.len() as u32).await?;
                client.write_all(page.as_bytes()).await?;
            }
            order => bail!("unknown order {order}"),
        }
    }
}

#[derive(Default)]
struct CommandCount(u32);

impl StateMachine for CommandCount {
    type Command = Bytes;
    type Response = u32;

    fn apply(&mut self, _command: Bytes) -> u32 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|count| self.0 = count)
    }
}

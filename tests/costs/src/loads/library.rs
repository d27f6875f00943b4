//! Writes on the leader of a group of the library. `inside/library.rs` has the other side.

use anyhow::{Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::metrics::Pages;
use super::{Client, MEMBERS, REST, free_addresses};
use crate::case::Case;
use crate::counts::Counts;
use crate::rig::{Rig, Role};

pub(crate) struct Library {
    members: Vec<TcpStream>,
    leader: usize,
    writes: u32,
}

impl Library {
    pub(crate) async fn start(rig: &mut Rig<'_>) -> Result<Self> {
        let addresses = free_addresses(MEMBERS);
        let peers = free_addresses(MEMBERS);
        for (index, (address, peer)) in addresses.iter().zip(&peers).enumerate() {
            let arguments = format!("library m{index} {address} {peer} {}", peers.join(" "));
            rig.spawn(Role::Server, &rig.programs.library_member, &arguments)?;
        }
        let mut members = Vec::new();
        for address in &addresses {
            members.push(
                rig.retry("a member", async || Ok(TcpStream::connect(address).await?)).await?,
            );
        }
        let leader =
            rig.retry("a leader", async || fetch_pages(rig, &mut members).await?.leader()).await?;
        rig.pass(REST)?;
        Ok(Self { members, leader, writes: 0 })
    }
}

impl Client for Library {
    async fn operate(&mut self, rig: &Rig<'_>, _case: Case) -> Result<()> {
        let applied = order(rig, &mut self.members[self.leader], b'w').await?;
        self.writes += 1;
        ensure!(applied == self.writes, "{applied} of {} writes were applied", self.writes);
        Ok(())
    }

    async fn counters(&mut self, rig: &Rig<'_>) -> Result<Counts> {
        fetch_pages(rig, &mut self.members).await?.counters_of_members(rig)
    }
}

async fn fetch_pages(rig: &Rig<'_>, members: &mut [TcpStream]) -> Result<Pages> {
    let mut pages = Vec::new();
    for member in members {
        let mut page = vec![0; order(rig, member, b'm').await? as usize];
        rig.complete(member.read_exact(&mut page)).await??;
        pages.push(String::from_utf8(page)?);
    }
    Ok(Pages(pages))
}

async fn order(rig: &Rig<'_>, member: &mut TcpStream, letter: u8) -> Result<u32> {
    member.write_u8(letter).await?;
    Ok(rig.complete(member.read_u32()).await??)
}

//! Puts and gets on the leader of the store, through etcd's gRPC API.

use anyhow::{Result, ensure};
use testkit::cluster::proto::etcdserverpb::RangeRequest;
use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::Channel;

use super::metrics::Pages;
use super::{Client, MEMBERS, REST, free_addresses};
use crate::case::{Case, Load};
use crate::counts::Counts;
use crate::rig::{Rig, Role};

const VALUE_BYTES: usize = 256;

pub(crate) struct Store {
    addresses: Vec<String>,
    leader: KvClient<Channel>,
    puts: u32,
    gets: u32,
}

impl Store {
    pub(crate) async fn start(rig: &mut Rig<'_>) -> Result<Self> {
        let addresses = free_addresses(MEMBERS);
        let peers = free_addresses(MEMBERS);
        let members =
            peers.iter().enumerate().map(|(index, peer)| format!("m{index}=http://{peer}"));
        let members = Vec::from_iter(members).join(",");
        for (index, (address, peer)) in addresses.iter().zip(&peers).enumerate() {
            let arguments = format!(
                "server --name m{index} --data-dir m{index} --client-threads 2
                 --listen-client-urls http://{address} --advertise-client-urls http://{address}
                 --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer}
                 --initial-cluster {members}"
            );
            rig.spawn(Role::Server, &rig.programs.quorate, &arguments)?;
        }
        let leader =
            rig.retry("a leader", async || Pages::fetch(rig, &addresses).await?.leader()).await?;
        rig.pass(REST)?;
        let leader =
            rig.complete(KvClient::connect(format!("http://{}", addresses[leader]))).await??;
        Ok(Self { addresses, leader, puts: 0, gets: 0 })
    }
}

impl Client for Store {
    async fn operate(&mut self, rig: &Rig<'_>, case: Case) -> Result<()> {
        if case.load == Load::Put {
            let request = testkit::cluster::put(key(self.puts), "v".repeat(VALUE_BYTES));
            rig.complete(self.leader.put(request)).await??;
            self.puts += 1;
        } else {
            let request =
                RangeRequest { key: key(self.gets % self.puts).into(), ..Default::default() };
            let answer = rig.complete(self.leader.range(request)).await??;
            ensure!(answer.get_ref().kvs.len() == 1, "a key is missing");
            self.gets += 1;
        }
        Ok(())
    }

    async fn counters(&mut self, rig: &Rig<'_>) -> Result<Counts> {
        Pages::fetch(rig, &self.addresses).await?.counters_of_members(rig)
    }
}

fn key(number: u32) -> String {
    format!("{number:08}")
}

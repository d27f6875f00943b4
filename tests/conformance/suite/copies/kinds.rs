//! Three processes of any kind behind one interface, so that all kinds pass the same restores.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use testkit::database::{Node, Program, Setting};
use testkit::http_client::try_ask;
use testkit::process::{assert_ended, free_address, program, quorate, run, until};
use testkit::server::Server;
use tokio::time::timeout;

use super::machine::{self, Machine};

/// A node without a quorum can keep a statement waiting. The callers then ask again.
const ATTEMPT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Etcd,
    Consul,
    Library,
    Database,
}

pub(super) enum Process {
    /// A member of etcd, or a server of Consul.
    Store(Machine),
    Library(Service),
    Database(Node),
}

/// The library's example `http_service`.
pub(super) struct Service {
    server: Server,
    address: String,
    http: String,
    peers: [String; 3],
}

impl Process {
    /// Starts a cluster, and waits until each of its processes has written the key `early`.
    pub(super) async fn found(processes: &mut [Self; 3]) {
        processes.iter_mut().for_each(Self::start);
        match &processes[0] {
            Self::Store(machine) => {
                machine.server.until_logged("voters=3 learners=0 joint=false recorded=3").await;
            }
            Self::Library(_) => {}
            Self::Database(node) => {
                assert_ended(&node.init(&[]).await, 0, "is founded");
                let create = "CREATE TABLE IF NOT EXISTS keys (id text PRIMARY KEY, value text)";
                until("the table", async || query(node, create).await.is_some()).await;
            }
        }
        for process in processes {
            process.write("early", 0).await;
        }
    }

    /// Three processes that list each other, without data.
    pub(super) fn three(kind: Kind) -> [Self; 3] {
        match kind {
            Kind::Etcd => Machine::three(machine::Kind::Etcd).map(Self::Store),
            Kind::Consul => Machine::three(machine::Kind::Consul).map(Self::Store),
            Kind::Library => Service::three().map(Self::Library),
            Kind::Database => Node::group(&Program {
                path: testkit::program_path().to_owned(),
                prefix: &["sql"],
                client_address: Setting::Flag("--sql-address"),
            })
            .map(|mut node| {
                // The machine's disk may be nearly full.
                node.flags.push("--disk-reserve=0".to_owned());
                Self::Database(node)
            }),
        }
    }

    pub(super) fn server(&self) -> &Server {
        match self {
            Self::Store(machine) => &machine.server,
            Self::Library(service) => &service.server,
            Self::Database(node) => node,
        }
    }

    pub(super) fn start(&mut self) {
        match self {
            Self::Store(machine) => machine.start(),
            Self::Library(Service { server, address, http, peers }) => {
                let mut command = program(&testkit::built_program("examples/http_service"));
                server.spawn(command.arg(server.directory()).args([address, http]).args(peers));
            }
            Self::Database(node) => node.start(),
        }
    }

    pub(super) fn kill(&mut self) {
        match self {
            Self::Store(machine) => machine.server.kill(),
            Self::Library(service) => service.server.kill(),
            Self::Database(node) => node.kill(),
        }
    }

    /// Repeats a write until it is acknowledged.
    pub(super) async fn write(&self, key: &str, value_bytes: usize) {
        let (what, value) = (format!("a write of {key}"), "x".repeat(value_bytes));
        match self {
            Self::Store(machine) => machine.write_value(key, &value).await,
            Self::Library(service) => {
                let put = async || matches!(service.ask("PUT", key, &value).await, Some(201 | 204));
                until(&what, put).await;
            }
            Self::Database(node) => {
                let upsert = format!(
                    "INSERT INTO keys VALUES ('{key}', repeat('x', {value_bytes})) \
                     ON CONFLICT (id) DO UPDATE SET value = excluded.value"
                );
                until(&what, async || query(node, &upsert).await.is_some()).await;
            }
        }
    }

    /// The result of a linearizable read, if it has one.
    pub(super) async fn look_for(&self, key: &str) -> Option<bool> {
        match self {
            Self::Store(machine) => machine.look_for(key).await,
            Self::Library(service) => match service.ask("GET", key, "").await? {
                200 => Some(true),
                404 => Some(false),
                _ => None,
            },
            Self::Database(node) => {
                let rows = query(node, &format!("SELECT id FROM keys WHERE id = '{key}'")).await?;
                Some(!rows.trim().is_empty())
            }
        }
    }

    /// The first result of a linearizable read.
    pub(super) async fn has(&self, key: &str) -> bool {
        let mut found = None;
        until(&format!("a read of {key}"), async || {
            found = self.look_for(key).await;
            found.is_some()
        })
        .await;
        found == Some(true)
    }

    /// Waits until its log names the one command that lets it serve without an absent process.
    pub(super) async fn until_it_names_vouch(&self) {
        let command = match self {
            Self::Library(_) => "call quorate::vouch",
            Self::Store(_) | Self::Database(_) => super::VOUCH,
        };
        self.server().until_logged(command).await;
    }

    /// `quorate::vouch` leaves the same file as this command.
    pub(super) async fn vouch(&self) {
        let mut command = quorate();
        command.args(["copy", "vouch", "--data-dir"]).arg(self.server().data_directory());
        assert_ended(&run(command).await, 0, "");
    }
}

/// The output of a statement that has succeeded.
async fn query(node: &Node, statement: &str) -> Option<String> {
    let url = format!("postgres://postgres@{}/postgres", node.client_address());
    let command = node.program.command(&["shell", &url, "-At", "-c", statement]);
    let ended = timeout(ATTEMPT, run(command)).await.ok()?;
    (ended.status == Some(0)).then_some(ended.stdout)
}

impl Service {
    fn three() -> [Self; 3] {
        let peers = [(); 3].map(|()| free_address());
        // The example keeps its data under this name, beside its certificates.
        let services = peers.clone().map(|address| Self {
            server: Server::new("data"),
            address,
            http: free_address(),
            peers: peers.clone(),
        });
        write_certificates(services.each_ref().map(|service| service.server.directory()));
        services
    }

    /// The status of the answer.
    async fn ask(&self, method: &str, key: &str, value: &str) -> Option<u16> {
        Some(try_ask(&self.http, method, &format!("/keys/{key}"), &[], value).await.ok()?.status)
    }
}

fn write_certificates(directories: [&Path; 3]) {
    let new_key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, new_key()).unwrap();
    for directory in directories {
        let (member, key) = (CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(), new_key());
        let member = member.signed_by(&key, &authority).unwrap();
        fs::write(directory.join("ca.pem"), authority.pem()).unwrap();
        fs::write(directory.join("member.pem"), member.pem()).unwrap();
        fs::write(directory.join("member.key"), key.serialize_pem()).unwrap();
    }
}

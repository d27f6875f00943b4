//! The members of a development cluster: their names and ports. They are chosen once and stored,
//! because the members' IDs are derived from them.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::Path;

use quorate_net::random_u64;
use serde::{Deserialize, Serialize};

use super::DevError;
use super::state::{io_error, replace};

pub(super) const LOCK_FILE: &str = quorate_store_service::doctor::DEV_LOCK_FILE;
const LAYOUT_FILE: &str = "cluster.json";
const FORMAT: u32 = 1;
/// More members would only make a cluster slower.
pub(super) const MEMBERS_MAX: usize = 9;
const MEMBERS_DEFAULT: usize = 3;
/// The first member uses etcd's ports, 2379 for clients and 2380 for peers; the others use the next
/// ones.
const FIRST_PORT: u16 = 2379;
const FIRST_CONSUL_PORTS: ConsulPorts = ConsulPorts { http: 8500, dns: 8600 };

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Layout {
    format: u32,
    /// Distinguishes this cluster from earlier ones on the same ports.
    token: String,
    pub(super) members: Vec<DevMember>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DevMember {
    pub(super) name: String,
    client_port: u16,
    peer_port: u16,
    /// Chosen anew at each start.
    #[serde(skip)]
    consul: Option<ConsulPorts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ConsulPorts {
    http: u16,
    dns: u16,
}

impl DevMember {
    pub(super) fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    pub(super) fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }
}

impl Layout {
    /// Reads the layout from the directory, or chooses a new one and writes it.
    pub(super) fn load_or_create(
        directory: &Path,
        members: Option<usize>,
    ) -> Result<Self, DevError> {
        let path = directory.join(LAYOUT_FILE);
        match fs::read(&path) {
            Ok(bytes) => {
                let layout: Self = serde_json::from_slice(&bytes)
                    .map_err(|error| DevError::Damaged { path: path.clone(), error })?;
                if layout.format > FORMAT {
                    return Err(DevError::Newer { path, found: layout.format, known: FORMAT });
                }
                let found = layout.members.len();
                if members.is_some_and(|members| members != found) {
                    return Err(DevError::OtherMembers { directory: directory.to_owned(), found });
                }
                layout.check_ports()?;
                Ok(layout)
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // An interrupted removal can leave data that belongs to no cluster.
                clear(directory)?;
                let layout = Self::choose(members.unwrap_or(MEMBERS_DEFAULT), FIRST_PORT..)?;
                let text = serde_json::to_vec_pretty(&layout)
                    .map_err(|error| DevError::Damaged { path: path.clone(), error })?;
                replace(&path, &text)?;
                Ok(layout)
            }
            Err(error) => Err(io_error(&path, error)),
        }
    }

    /// Takes the preferred ports where they are free.
    pub(super) fn choose(
        members: usize,
        mut preferred: impl Iterator<Item = u16>,
    ) -> std::io::Result<Self> {
        // Keeps the ports bound until all are chosen, so that no port is chosen twice.
        let mut held = Vec::new();
        let mut choose = || {
            let preferred = preferred.next().and_then(|port| listen(port).ok());
            let listener = preferred.map_or_else(|| listen(0), Ok)?;
            let port = listener.local_addr()?.port();
            held.push(listener);
            Ok::<_, std::io::Error>(port)
        };
        let mut chosen = Vec::new();
        for number in 1..=members.min(MEMBERS_MAX) {
            let (client_port, peer_port) = (choose()?, choose()?);
            chosen.push(DevMember {
                name: format!("m{number}"),
                client_port,
                peer_port,
                consul: None,
            });
        }
        let token = format!("quorate-dev-{:016x}", random_u64());
        Ok(Self { format: FORMAT, token, members: chosen })
    }

    /// Gives each member ports for Consul's API: the usual ones where they are free.
    pub(super) fn add_consul(&mut self) -> std::io::Result<()> {
        let mut held = Vec::new();
        let mut choose = |port| {
            let is_free = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
            held.push(listen(if is_free { port } else { 0 }).or_else(|_| listen(0))?);
            held[held.len() - 1].local_addr().map(|address| address.port())
        };
        for (number, member) in (0..).zip(&mut self.members) {
            let ConsulPorts { http, dns } = FIRST_CONSUL_PORTS;
            member.consul =
                Some(ConsulPorts { http: choose(http + number)?, dns: choose(dns + number)? });
        }
        Ok(())
    }

    fn check_ports(&self) -> Result<(), DevError> {
        for member in &self.members {
            for port in [member.client_port, member.peer_port] {
                if listen(port).is_err() {
                    return Err(DevError::PortTaken { port, name: member.name.clone() });
                }
            }
        }
        Ok(())
    }

    /// The same cluster with only its first members.
    pub(super) fn first(&self, members: usize) -> Self {
        Self { members: self.members[..members].to_vec(), ..self.clone() }
    }

    /// The flags of the member at this position.
    pub(super) fn flags(&self, directory: &Path, member: usize) -> Vec<String> {
        let member = &self.members[member];
        let cluster: Vec<String> =
            self.members.iter().map(|m| format!("{}={}", m.name, m.peer_url())).collect();
        let consul = member.consul.iter().flat_map(|ConsulPorts { http, dns }| {
            [
                format!("--consul-http-addr=127.0.0.1:{http}"),
                format!("--consul-dns-addr=127.0.0.1:{dns}"),
            ]
        });
        let flags = [
            format!("--name={}", member.name),
            format!("--data-dir={}", directory.join(&member.name).display()),
            format!("--listen-peer-urls={}", member.peer_url()),
            format!("--initial-advertise-peer-urls={}", member.peer_url()),
            format!("--listen-client-urls={}", member.client_url()),
            format!("--advertise-client-urls={}", member.client_url()),
            format!("--initial-cluster={}", cluster.join(",")),
            format!("--initial-cluster-token={}", self.token),
            "--log-format=console".to_owned(),
        ];
        flags.into_iter().chain(consul).collect()
    }

    /// The comma-separated client addresses of the members.
    pub(super) fn endpoints(&self) -> String {
        let endpoints: Vec<String> =
            self.members.iter().map(|m| format!("127.0.0.1:{}", m.client_port)).collect();
        endpoints.join(",")
    }

    /// The link to the first member's console.
    pub(super) fn console(&self) -> String {
        let member = self.members.first();
        member.map(|member| format!("{}/console", member.client_url())).unwrap_or_default()
    }

    /// A message for each member that does not listen on the usual port.
    pub(super) fn moved_ports(&self) -> Vec<String> {
        let wanted = (FIRST_PORT..).step_by(2);
        let moved = wanted.zip(&self.members).filter(|(port, member)| *port != member.client_port);
        moved
            .map(|(port, DevMember { name, client_port, .. })| {
                format!(
                    "port {port} was in use when the cluster was created, so {name} listens on \
                     {client_port}"
                )
            })
            .collect()
    }

    /// The message when all members are ready, with the process ID of each. `recorded` says whether
    /// client commands find the cluster without `--endpoints`.
    pub(super) fn welcome(
        &self,
        directory: &Path,
        processes: &BTreeMap<String, u32>,
        recorded: bool,
        playground: &str,
    ) -> String {
        let mut program = std::env::args().next().unwrap_or_else(|| "quorate".to_owned());
        if !recorded {
            program.push_str(&format!(" --endpoints={}", self.endpoints()));
        }
        let mut text = String::from("\nThe cluster is up:\n\n");
        for member in &self.members {
            let log = directory.join(log_name(&member.name));
            let (name, port) = (&member.name, member.client_port);
            let process = processes.get(name).copied().unwrap_or_default();
            text.push_str(&format!(
                "  {name}  http://127.0.0.1:{port}  process {process}  log {}\n",
                log.display()
            ));
        }
        let console = self.console();
        text.push_str(&format!(
            "\nOpen these links in a browser:\n\n  \
             playground  {playground}\n  \
             console     {console}\n"
        ));
        if let Some(ConsulPorts { http, dns }) = self.members.first().and_then(|it| it.consul) {
            text.push_str(&format!(
                "  services    http://127.0.0.1:{http}/ui\n\n\
                 Consul's API is at CONSUL_HTTP_ADDR=127.0.0.1:{http}, and its DNS on port {dns}.\n"
            ));
        }
        text.push_str(&format!(
            "\nTry these commands in another terminal:\n\n  \
             {program} put greeting hello\n  \
             {program} get greeting\n  \
             {program} status\n  \
             ETCDCTL_ENDPOINTS={} etcdctl get greeting\n\n\
             Press Ctrl-C to stop the cluster. Its data stays in {}\n\n",
            self.endpoints(),
            directory.display(),
        ));
        text
    }
}

/// The name of a member's log file.
pub(super) fn log_name(member: &str) -> String {
    format!("{member}.log")
}

/// Rejects a directory that is not empty and was not created by `quorate dev`.
pub(super) fn refuse_foreign(directory: &Path) -> Result<(), DevError> {
    let ours = [LAYOUT_FILE, LOCK_FILE];
    let mut entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_error(directory, error)),
    };
    if entries.next().is_none() || ours.iter().any(|name| directory.join(name).exists()) {
        return Ok(());
    }
    Err(DevError::Foreign(directory.to_owned()))
}

/// Removes a cluster, but no other files. The layout is removed first: an interrupted removal must
/// not leave a cluster in which a member has forgotten its votes.
pub(super) fn clear(directory: &Path) -> Result<(), DevError> {
    let remove = |name: &str| {
        let path = directory.join(name);
        let removed =
            if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        match removed {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(&path, error)),
            _ => Ok(()),
        }
    };
    remove(LAYOUT_FILE)?;
    remove(super::sql::DIRECTORY)?;
    (1..=MEMBERS_MAX).map(|number| format!("m{number}")).try_for_each(|name| {
        let log = log_name(&name);
        [&name, &log, &format!("{log}.1")].into_iter().try_for_each(|name| remove(name))
    })
}

pub(super) fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use testkit_core::FixedPorts;

    use super::*;

    #[test]
    fn ports_are_chosen_once_and_stored() {
        let _turn = FixedPorts::lock();
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        let chosen = Layout::load_or_create(path, Some(2)).expect("chosen");
        let mut ports: Vec<u16> =
            chosen.members.iter().flat_map(|m| [m.client_port, m.peer_port]).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 4);
        assert_eq!(Layout::load_or_create(path, None).expect("remembered"), chosen);
        let error = Layout::load_or_create(path, Some(3)).expect_err("another size");
        assert!(error.to_string().ends_with(
            "has 2 members: remove --members, or delete the cluster's data with --fresh"
        ));
        let taken = listen(chosen.members[1].client_port).expect("free");
        let error = Layout::load_or_create(path, None).expect_err("taken");
        assert!(error.to_string().contains("of member m2 is in use"));
        drop(taken);
        clear(path).expect("removed");
        assert_ne!(Layout::load_or_create(path, None).expect("chosen").token, chosen.token);
    }

    #[test]
    fn a_default_port_that_was_taken_is_reported() {
        let member = |name: &str, client_port| DevMember {
            consul: None,
            name: name.to_owned(),
            client_port,
            peer_port: client_port + 1,
        };
        let members = vec![member("m1", 32831), member("m2", FIRST_PORT + 2)];
        let layout = Layout { format: FORMAT, token: "t".to_owned(), members };
        let expected = "port 2379 was in use when the cluster was created, so m1 listens on 32831";
        assert_eq!(layout.moved_ports(), [expected]);
    }

    #[test]
    fn damage_and_newer_formats_are_reported() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        fs::write(path.join(LAYOUT_FILE), "{").expect("written");
        let error = Layout::load_or_create(path, None).expect_err("damaged");
        assert!(error.to_string().contains("cluster.json is damaged"));
        let later = r#"{"format": 2, "token": "t", "members": []}"#;
        fs::write(path.join(LAYOUT_FILE), later).expect("written");
        let error = Layout::load_or_create(path, None).expect_err("newer");
        assert!(
            error.to_string().contains("newer version of quorate (format 2, supported up to 1)")
        );
    }

    #[test]
    fn files_that_do_not_belong_to_the_cluster_are_kept() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        refuse_foreign(path).expect("empty");
        refuse_foreign(&path.join("missing")).expect("not there");
        fs::write(path.join("thesis.txt"), "years of work").expect("written");
        assert!(matches!(refuse_foreign(path), Err(DevError::Foreign(_))));
        fs::write(path.join(LAYOUT_FILE), "{}").expect("written");
        fs::create_dir(path.join("m1")).expect("made");
        refuse_foreign(path).expect("a cluster's");
        clear(path).expect("removed");
        assert!(path.join("thesis.txt").exists());
        assert!(!path.join("m1").exists());
    }
}

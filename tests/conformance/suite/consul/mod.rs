//! Consul's API on real members.

mod acl;
mod agent;
mod backups;
mod blocking;
mod command_line;
mod connections;
#[cfg(target_os = "linux")]
mod costs;
mod differential;
mod dns;
mod fleet;
mod go_client;
mod health;
mod http_checks;
mod intentions;
mod keys;
mod later_versions;
mod logins;
mod manual;
mod mesh;
mod old_levels;
mod operations;
mod parameters;
mod rights;
mod sidecars;
#[cfg(target_os = "linux")]
mod threads;
mod transcripts;
mod upgrade;

use std::os::unix::process::CommandExt as _;
use std::process::Stdio;

use serde_json::Value;
use testkit::cluster::Cluster;
use testkit::http_client::{Answer, ask, try_ask};
use testkit::process::{Process, free_port, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Settings with ACLs, and the management token `root`.
const DENY: &str =
    "acl { enabled = true, default_policy = \"deny\", tokens { master = \"root\" } }";

/// The method and path of every route of the program, such as `GET kv/`.
fn routes() -> Vec<String> {
    let source = include_str!("../../../../crates/consul/src/http/routes.rs");
    let (_, table) = source.split_once("= routes! {").expect("the table of routes");
    let (table, _) = table.split_once("\n};").expect("its end");
    let route = |line: &str| {
        let mut parts = line.split('"').map(str::trim);
        Some(format!("{} {}", parts.next()?, parts.next()?))
    };
    let routes = Vec::from_iter(table.lines().filter_map(route));
    assert_eq!(routes.len(), table.matches(';').count(), "one route a line");
    routes
}

/// The route that serves a request such as `GET kv/a?raw`.
fn route_of(request: &str) -> String {
    let request = request.split('?').next().unwrap_or_default();
    let serves = |it: &String| it == request || (it.ends_with('/') && request.starts_with(it));
    routes().into_iter().filter(serves).max_by_key(String::len).expect("a route")
}

/// A limit of the system for a member.
#[derive(Clone, Copy)]
enum Cap {
    MemoryMib(u64),
    Files(u64),
}

/// A client of one member's HTTP API.
#[derive(Clone)]
struct Client {
    address: String,
    token: String,
}

impl Client {
    fn at(port: u16) -> Self {
        Self { address: format!("127.0.0.1:{port}"), token: String::new() }
    }

    fn with(&self, token: &str) -> Self {
        Self { address: self.address.clone(), token: token.to_owned() }
    }

    async fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        ask(&self.address, method, &format!("/v1/{path}"), &[("X-Consul-Token", &self.token)], body)
            .await
    }

    /// Sends a request such as `GET kv/a`, and returns the status and the body, which need not be text.
    async fn exchange(&self, request: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let ((method, path), length) = (request.split_once(' ').expect("a method"), body.len());
        // This version has no chunks.
        let head = format!(
            "{method} /v1/{path} HTTP/1.0\r\nX-Consul-Token: {}\r\nContent-Length: {length}\r\n\r\n",
            self.token
        );
        let mut stream = TcpStream::connect(&self.address).await.expect("it listens");
        stream.write_all(&[head.as_bytes(), body].concat()).await.expect("it reads");
        let mut answer = Vec::new();
        // A refusal that leaves the body unread can end with a reset.
        let _ = stream.read_to_end(&mut answer).await;
        let end = answer.windows(4).position(|it| it == b"\r\n\r\n");
        let end = end.unwrap_or_else(|| panic!("no answer to {request:.80}"));
        let status = String::from_utf8_lossy(&answer[9..12]).parse().expect("a status");
        (status, answer.split_off(end + 4))
    }

    async fn status(&self, method: &str, path: &str, body: &str) -> u16 {
        self.ask(method, path, body).await.status
    }

    /// A request that must succeed. Returns its JSON, or `null`.
    async fn call(&self, method: &str, path: &str, body: &str) -> Value {
        let answer = self.ask(method, path, body).await;
        assert_eq!(answer.status, 200, "{method} {path}: {}", answer.body);
        serde_json::from_str(&answer.body).unwrap_or_default()
    }

    async fn get(&self, path: &str) -> Value {
        self.call("GET", path, "").await
    }

    async fn put(&self, path: &str, body: impl ToString) -> Value {
        self.call("PUT", path, &body.to_string()).await
    }

    async fn index(&self, path: &str) -> u64 {
        self.ask("GET", path, "")
            .await
            .header("x-consul-index")
            .expect("an index")
            .parse()
            .expect("a number")
    }

    async fn session(&self, body: &str) -> String {
        self.put("session/create", body).await["ID"].as_str().expect("an ID").to_owned()
    }

    /// Waits until the answer has this value at a JSON pointer. The member may be starting.
    async fn until(&self, path: &str, pointer: &str, expected: impl Into<Value>) {
        let (path, expected) = (format!("/v1/{path}"), expected.into());
        until(&format!("{expected} at {pointer} of {path}"), async || {
            let answer =
                try_ask(&self.address, "GET", &path, &[("X-Consul-Token", &self.token)], "").await;
            let value = answer.ok().and_then(|it| serde_json::from_str::<Value>(&it.body).ok());
            value.is_some_and(|value| value.pointer(pointer) == Some(&expected))
        })
        .await;
    }
}

/// Members that serve Consul's API beside etcd's.
struct Agents {
    cluster: Cluster,
    clients: Vec<Client>,
    dns_ports: Vec<u16>,
}

impl Agents {
    async fn start(count: usize, flags: &[&'static str], settings: &str) -> Self {
        let mut agents = Self::prepare(count, flags, settings);
        (0..count).for_each(|index| agents.start_member(index));
        for index in 0..count {
            agents.until_registered(index).await;
        }
        agents
    }

    fn prepare(count: usize, flags: &[&'static str], settings: &str) -> Self {
        let cluster = Cluster::prepare(count, flags);
        std::fs::write(cluster.directory().join("consul.hcl"), settings).expect("written");
        let clients = (0..count).map(|_| Client::at(free_port())).collect();
        Self { cluster, clients, dns_ports: (0..count).map(|_| free_port()).collect() }
    }

    fn flags(&self, index: usize) -> Vec<String> {
        vec![
            format!("--consul-http-addr={}", self.clients[index].address),
            format!("--consul-dns-addr=127.0.0.1:{}", self.dns_ports[index]),
            format!("--consul-config={}", self.cluster.directory().join("consul.hcl").display()),
        ]
    }

    fn start_member(&mut self, index: usize) {
        let flags = self.flags(index);
        self.cluster.start_member_with(index, &flags);
    }

    /// Starts the first member under a limit.
    fn start_capped(&self, cap: Cap) -> Process {
        let (resource, value) = match cap {
            Cap::MemoryMib(mib) => (libc::RLIMIT_DATA, mib << 20),
            Cap::Files(count) => (libc::RLIMIT_NOFILE, count),
        };
        let mut command = self.cluster.command(0);
        // Freed memory goes back at once, so that it cannot hide the growth of a later request.
        command.args(self.flags(0)).env("MIMALLOC_PURGE_DELAY", "0");
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let limit = libc::rlimit { rlim_cur: value, rlim_max: value };
        // SAFETY: the call only reads `limit`, and is allowed between fork and exec.
        unsafe {
            command.pre_exec(move || match libc::setrlimit(resource, &limit) {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            })
        };
        Process::start(&mut command)
    }

    /// The token counts only where ACLs are on.
    async fn until_registered(&self, index: usize) {
        self.clients[index]
            .with("root")
            .until(
                &format!("health/node/m{index}?filter=CheckID==serfHealth"),
                "/0/Status",
                "passing",
            )
            .await;
    }
}

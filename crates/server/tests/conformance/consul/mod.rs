//! Consul's API on real members.

mod acl;
mod agent;
mod command_line;
mod differential;
mod dns;
mod keys;
mod operations;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::http_client::{Answer, ask, try_ask};
use crate::process::{free_port, until};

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

//! Certificates, keys and tokens between agents and servers.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::process::{free_port, until};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::super::DENY;
use super::{EXPECT_THREE, Host, three_servers};

pub(super) const KEY: &str = "encrypt = \"MDEyMzQ1Njc4OWFiY2RlZg==\"\n";

pub(super) struct Authority {
    directory: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    pub(super) fn new() -> Self {
        let mut own = CertificateParams::default();
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.distinguished_name.push(rcgen::DnType::CommonName, "authority");
        let issuer = CertifiedIssuer::self_signed(
            own,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("ca"), issuer.pem()).unwrap();
        Self { directory, issuer }
    }

    /// The settings with a certificate as `consul tls cert create` makes it; none for an empty kind.
    pub(super) fn settings(&self, kind: &str) -> String {
        let path = |name: &str| self.directory.path().join(name);
        let mut files = format!("ca_file = {:?}", path("ca"));
        if !kind.is_empty() {
            let (key, names) = (
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
                [format!("{kind}.dc1.consul"), "localhost".into(), "127.0.0.1".into()],
            );
            let certificate =
                CertificateParams::new(names).unwrap().signed_by(&key, &self.issuer).unwrap();
            std::fs::write(path(kind), certificate.pem() + &key.serialize_pem()).unwrap();
            files += &format!(", cert_file = {0:?}, key_file = {0:?}", path(kind));
        }
        format!(
            "tls {{ defaults {{ {files}, verify_incoming = true, verify_outgoing = true }} \
             internal_rpc {{ verify_server_hostname = true }} }}\n"
        )
    }
}

async fn token(server: &Host, grants: Value) -> String {
    server.client.put("acl/token", grants).await["SecretID"].as_str().unwrap().to_owned()
}

fn with_token(token: &str) -> String {
    format!(
        "acl {{ enabled = true, enable_token_persistence = true, tokens {{ agent = {token:?}, agent_recovery = \"rescue\" }} }}\n"
    )
}

#[tokio::test]
#[ignore = "slow"]
async fn an_agent_poses_neither_as_a_server_nor_as_another_node() {
    let authority = Authority::new();
    let servers = three_servers(&format!(
        "{}{DENY}\nauto_encrypt {{ allow_tls = true }}",
        authority.settings("server")
    ))
    .await;
    let (join, certified) = (servers[0].join(), authority.settings("client"));
    let own =
        token(&servers[0], json!({"NodeIdentities": [{"NodeName": "a", "Datacenter": "dc1"}]}))
            .await;
    let automatic = format!("{join}{}auto_encrypt {{ tls = true }}\n", authority.settings(""));
    let _agent = Host::start("a", &format!("{automatic}{}", with_token(&own)));
    servers[0].until_healthy("a").await;
    let before = servers[0].client.get("catalog/nodes").await;

    let root = with_token("root");
    for (name, settings, refusal) in [
        ("b", join.clone(), "the server requires TLS"),
        ("b", format!("{automatic}{}", with_token(&own)), "the agent's token needs"),
        ("b", format!("{join}{certified}{}", with_token(&own)), "the agent's token needs"),
        ("a", format!("{join}{certified}{root}"), "has the node name"),
        ("S1", format!("{join}{certified}{root}"), "has the node name"),
        ("b", format!("{join}{certified}{root}node_id = {}", before[0]["ID"]), "has the ID"),
        (
            "b",
            format!("{join}{certified}{root}{EXPECT_THREE}"),
            "a certificate for server.dc1.consul",
        ),
    ] {
        Host::start(name, &settings).until_logged(refusal).await;
    }
    assert_eq!(servers[0].client.get("catalog/nodes").await, before);
    servers[0].until_voters(&servers.each_ref()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_agent_passes_on_the_callers_token_and_works_through_an_outage() {
    let mut server =
        Host::alone(&format!("{DENY}\nacl {{ tokens {{ default = \"root\" }} }}")).await;
    let mut agent = Host::start("a", &format!("{}{}", server.join(), with_token("")));
    agent.until_logged("the agent's token needs").await;
    let own = token(&server, json!({"TemplatedPolicies": [{"TemplateName": "builtin/node", "TemplateVariables": {"Name": "a"}}]})).await;
    agent.client.with("rescue").put("agent/token/agent", json!({"Token": own})).await;
    server.until_healthy("a").await;

    // Neither the server's default token nor the agent's own helps a caller.
    let web = agent
        .client
        .with(&token(&server, json!({"ServiceIdentities": [{"ServiceName": "web"}]})).await);
    assert_eq!(agent.client.with("").status("PUT", "kv/k", "v").await, 403);
    assert_eq!(web.status("PUT", "agent/service/register", r#"{"Name": "db"}"#).await, 403);
    web.put(
        "agent/service/register",
        json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}),
    )
    .await;
    assert_eq!(server.instances("web").await, 1);
    assert_eq!(agent.instances("web").await, 0);
    agent.client.put("agent/token/dns", json!({"Token": "root"})).await;

    agent.restart();
    web.until("agent/services", "/web/ID", "web").await;
    assert_eq!(agent.instances("web").await, 1);
    server.kill();
    web.put("agent/check/fail/service:web", "").await;
    assert_eq!(agent.client.with("unknown").status("GET", "agent/services", "").await, 500);
    server.restart();
    server.client.until("health/checks/web", "/0/Status", "critical").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_running_cluster_changes_over_to_a_key_that_keeps_strangers_out() {
    let mut servers = three_servers("").await;
    for place in 0..3 {
        servers[place].stop().await;
        servers[place].start_with(&format!("{EXPECT_THREE}{KEY}"));
        servers[place].until_voters(&servers.each_ref()).await;
    }
    for server in &servers {
        server.until_logged("traffic through TLS").await;
    }
    let join = servers[0].join();
    Host::start("b", &join).until_logged("set encrypt as on the servers").await;
    Host::start("b", &format!("{join}{}", KEY.replace("MDEy", "MTEy")))
        .until_logged("no server answers")
        .await;
    let agent = Host::start("a", &format!("{join}{KEY}"));
    servers.iter_mut().for_each(Host::restart);
    agent.until_healthy("a").await;
    until("a write", async || agent.client.status("PUT", "kv/k", "v").await == 200).await;
    assert_eq!(agent.client.get("catalog/node/b").await, Value::Null);
}

#[tokio::test]
async fn an_agent_in_consuls_directory_keeps_its_id_its_token_and_its_maintenance() {
    let (server, mut agent) = (Host::alone(&format!("{DENY}\n{KEY}")).await, Host::prepare("a"));
    let id = "11111111-1111-1111-1111-111111111111";
    std::fs::create_dir(agent.path("data")).unwrap();
    std::fs::write(agent.path("data/node-id"), id).unwrap();
    std::fs::write(agent.path("data/acl-tokens.json"), r#"{"agent":"root"}"#).unwrap();
    let check = r#"{"Check":{"CheckID":"_node_maintenance","Name":"n","Type":"maintenance"}}"#;
    std::fs::create_dir(agent.path("data/checks")).unwrap();
    std::fs::write(agent.path("data/checks/e5b8"), check).unwrap();
    agent.start_with(&format!("{}{KEY}{}", server.join(), with_token("")));
    server.client.until("catalog/node/a", "/Node/ID", id).await;
    server.client.until("health/state/critical", "/0/CheckID", "_node_maintenance").await;
    assert!(!agent.log().contains("WARN"), "{}", agent.log());
}

#[tokio::test]
async fn the_mesh_signs_the_ports_of_an_agent_with_auto_encrypt() {
    let (authority, https, grpc) = (Authority::new(), free_port(), free_port());
    let server = Host::alone(&format!(
        "{}auto_encrypt {{ allow_tls = true }}",
        authority.settings("server")
    ))
    .await;
    let automatic = |name: &str| {
        format!(
            "{}{}auto_encrypt {{ tls = true, dns_san = [{name:?}] }}\n",
            server.join(),
            authority.settings("")
        )
    };
    let ports = format!(
        "ports {{ https = {https}, grpc_tls = {grpc} }}\ntls {{ grpc {{ use_auto_cert = true }} }}"
    );
    let _agent = Host::start("a", &(automatic("a.example") + &ports));
    for path in ["connect/ca/rotate", "connect/ca/rotate?drop-old-roots"] {
        server.client.put(path, "").await;
        let mut roots = RootCertStore::empty();
        let pem = server.client.ask("GET", "connect/ca/roots?pem", "").await.body;
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap),
        );
        #[expect(
            deprecated,
            reason = "the provider with post-quantum keys needs a large C library"
        )]
        let config = ClientConfig::builder_with_provider(ring::default_provider().into());
        let config =
            config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
        for (port, name) in [(https, "localhost"), (grpc, "127.0.0.1"), (https, "a.example")] {
            until(&format!("a certificate for {name}"), async || {
                let Ok(stream) = TcpStream::connect(("127.0.0.1", port)).await else {
                    return false;
                };
                connector.connect(name.try_into().unwrap(), stream).await.is_ok()
            })
            .await;
        }
    }
    let ports = format!("ports {{ https = {} }}", free_port());
    Host::start("b", &(automatic("server.dc1.consul") + &ports))
        .until_logged("cannot certify")
        .await;
}

#[tokio::test]
async fn an_agent_gets_no_certificate_for_the_names_of_others() {
    let authority = Authority::new();
    let settings = authority.settings("server");
    let server =
        Host::alone(&format!("{settings}{DENY}\nauto_encrypt {{ allow_tls = true }}")).await;
    let web = json!({"Name": "web", "Hosts": ["*.shop.example"]});
    let listeners = json!([{"Port": 1, "Protocol": "http", "Services": [web]}]);
    for entry in [
        json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
        json!({"Kind": "ingress-gateway", "Name": "edge", "TLS": {"Enabled": true}, "Listeners": listeners}),
    ] {
        server.client.put("config", entry).await;
    }
    let mut agents = Vec::new();
    for (node, granted, names, outcome) in [
        ("a", "a.example", r#""A.example", "a.node.consul""#, "has signed"),
        ("b", "b.example", r#""a.node.consul""#, "needs node:write for this name"),
        ("d", "10.0.0.1", r#""10.0.0.1""#, "has signed"),
        ("e", "e.example", r#""10.0.0.1""#, "connects from another address"),
        ("c", "www.shop.example", r#""WWW.shop.example""#, "or to a gateway"),
    ] {
        let rules = [node, granted].map(|name| format!("node {name:?} {{ policy = \"write\" }}\n"));
        server.client.put("acl/policy", json!({"Name": node, "Rules": rules.concat()})).await;
        let own = token(&server, json!({"Policies": [{"Name": node}]})).await;
        let settings = format!(
            "{}{}{}auto_encrypt {{ tls = true, dns_san = [{names}] }}\nports {{ https = {} }}",
            server.join(),
            authority.settings(""),
            with_token(&own),
            free_port()
        );
        agents.push((Host::start(node, &settings), outcome));
    }
    for (agent, outcome) in &agents {
        agent.until_logged(outcome).await;
    }
}

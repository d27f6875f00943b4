//! `quorate consul`, and the program under the name `consul`.

use std::process::Stdio;

use serde_json::json;
use testkit::process::{Process, free_port, program, quorate, run};

use super::Client;

#[tokio::test]
#[ignore = "slow"]
async fn three_agents_form_a_cluster_from_consul_s_flags_and_files() {
    let directory = tempfile::tempdir().unwrap();
    let consul = directory.path().join("consul");
    std::os::unix::fs::symlink(testkit::program_path(), &consul).unwrap();
    let ports = [(); 3].map(|()| (free_port(), free_port()));
    let peers = ports.map(|(server, _)| format!("127.0.0.1:{server}"));
    let settings = json!({"server": true, "bootstrap_expect": 3, "retry_join": peers, "datacenter": "West", "ports": {"dns": -1}});
    std::fs::write(directory.path().join("all.json"), settings.to_string()).unwrap();
    let mut agents = Vec::from_iter(ports.iter().enumerate().map(|(index, (server, http))| {
        let flags = format!("agent -node n{index} -data-dir=d{index} -bind 127.0.0.1 -config-dir . -pid-file p{index} -server-port {server} -http-port {http}");
        Process::start(program(&consul).args(flags.split(' ')).current_dir(&directory).stderr(Stdio::null()))
    }));
    let client = Client::at(ports[0].1);
    client.until("catalog/nodes?dc=west", "/2/Node", "n2").await;
    let servers = client.get("operator/raft/configuration").await["Servers"].take();
    assert_eq!((&servers[1]["Node"], &servers[1]["Address"]), (&json!("n1"), &json!(peers[1])));

    let leader = (0..3).find(|&index| servers[index]["Leader"] == true).unwrap();
    let next = &servers[(leader + 1) % 3];
    let transfer = format!("operator/raft/transfer-leader?id={}", next["ID"].as_str().unwrap());
    // A follower passes the request on.
    Client::at(ports[(leader + 2) % 3].1).call("POST", &transfer, "").await;
    client.until("status/leader", "", next["Address"].clone()).await;

    let pid_file = directory.path().join("p0");
    assert_eq!(std::fs::read_to_string(&pid_file).unwrap(), agents[0].id().to_string());
    agents[0].terminate();
    assert_eq!(agents[0].ended().await, Some(0));
    assert!(!pid_file.exists());
}

#[tokio::test]
async fn wrong_flags_are_named_and_leave_no_data() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(directory.path().join("old/raft/raft.db")).unwrap();
    std::fs::write(directory.path().join("bad.hcl"), "ports {\n http = eighty }").unwrap();
    let tls = r#"ca_file = "a" verify_incoming = true"#;
    std::fs::write(directory.path().join("tls.hcl"), tls).unwrap();
    let taken = std::net::UdpSocket::bind(("127.0.0.1", free_port())).unwrap();
    let server = format!(
        "server --data-dir d --listen-peer-urls http://127.0.0.1:{} --listen-client-urls http://127.0.0.1:0 --advertise-client-urls http://127.0.0.1:1",
        free_port()
    );
    let agent = "consul agent -server -bootstrap -bind 127.0.0.1 -data-dir d";
    for (line, status, text) in [
        ("consul rtt a".to_owned(), 2, "`consul rtt` is not supported"),
        ("consul agent -dve".to_owned(), 2, "not defined: -dve"),
        ("consul agent -dev server".to_owned(), 2, "\"server\" is not a valid flag"),
        (format!("{server} --corrupt-check-time daily"), 1, "is not a duration"),
        ("consul agent -http-port eighty".to_owned(), 2, "invalid value \"eighty\""),
        ("consul agent -bind 127.0.0.1 -bootstrap -data-dir d".to_owned(), 1, "need -server"),
        (
            "consul agent -server -bootstrap -bind 127.0.0.1 -data-dir old".to_owned(),
            1,
            "contains the data of Consul",
        ),
        (
            "consul agent -bind 127.0.0.1 -retry-join provider=gce -data-dir d".to_owned(),
            1,
            "provider=gce",
        ),
        ("consul agent -dev -config-file bad.hcl".to_owned(), 1, "bad.hcl: line 2"),
        (format!("{agent} -- --consul-config tls.hcl"), 1, "in -config-file, before"),
        (format!("{agent} -- --config-file tls.hcl"), 1, "in -config-file, before"),
        (
            "consul agent -bind 127.0.0.1 -serf-lan-allowed-cidrs 192.0.2.0/24 -data-dir d"
                .to_owned(),
            1,
            "add 127.0.0.1, the address of this node",
        ),
        (
            format!(
                "{server} --consul-http-addr 127.0.0.1:{} --consul-config tls.hcl",
                free_port()
            ),
            1,
            "--peer-trusted-ca-file",
        ),
        (format!("{server} --consul-kv-prefix a"), 1, "set --consul-http-addr"),
        (format!("{server} --consul-http-addr 8500"), 1, "--consul-http-addr"),
        (format!("{server} --consul-http-addr https://127.0.0.1:1"), 1, "--cert-file"),
        (
            format!("{server} --consul-http-addr 127.0.0.1:{} --consul-config none", free_port()),
            1,
            "cannot read none",
        ),
        (
            format!("{server} --consul-dns-addr {}", taken.local_addr().unwrap()),
            1,
            "cannot listen for DNS",
        ),
    ] {
        let mut command = quorate();
        command.args(line.split(' ')).current_dir(&directory);
        let ended = run(command).await;
        assert!(
            ended.status == Some(status) && ended.stderr.contains(text),
            "{line}: {}",
            ended.stderr
        );
        assert!(!directory.path().join("d").exists(), "{line}");
    }
}

//! The effects of `consul tls` and `consul connect ca`, which their transcripts cannot show.

use testkit::process::free_port;

use super::Host;

async fn succeed(host: &Host, line: &str) -> String {
    let ended = host.command(line).await;
    assert_eq!(ended.status, Some(0), "{line}: {}", ended.stderr);
    ended.stdout
}

#[tokio::test]
async fn created_certificates_protect_a_server_an_agent_and_the_command_line() {
    let mut server = Host::prepare("s");
    succeed(&server, "tls ca create -name-constraint").await;
    for holder in ["server", "client", "cli"] {
        succeed(&server, &format!("tls cert create -{holder}")).await;
    }
    let [for_server, for_agent] = ["server", "client"].map(|holder| {
        format!(
            "ca_file = {:?}, cert_file = {:?}, key_file = {:?}\n\
             verify_incoming = true, verify_outgoing = true, verify_server_hostname = true\n",
            server.path("consul-agent-ca.pem"),
            server.path(&format!("dc1-{holder}-consul-0.pem")),
            server.path(&format!("dc1-{holder}-consul-0-key.pem")),
        )
    });
    let port = free_port();
    server.start_with(&format!(
        "{for_server}server = true, bootstrap = true, ports {{ https = {port} }}"
    ));
    server.until_healthy("s").await;
    let _agent = Host::start("web1", &(for_agent + &server.join()));
    server.until_healthy("web1").await;

    let members = format!("members -http-addr https://127.0.0.1:{port}");
    let authority = "-ca-file consul-agent-ca.pem";
    let own = "-client-cert dc1-cli-consul-0.pem -client-key dc1-cli-consul-0-key.pem";
    assert!(succeed(&server, &format!("{members} {authority} {own}")).await.contains("web1"));
    for flags in [authority, own, &format!("{authority} {own} -tls-server-name server.dc2.consul")]
    {
        assert_eq!(server.command(&format!("{members} {flags}")).await.status, Some(1), "{flags}");
    }
}

#[tokio::test]
async fn a_rotation_drops_the_old_roots_only_on_request() {
    let server = Host::alone("").await;
    server.client.get("connect/ca/roots").await;
    for (line, count) in [("connect ca rotate", 2), ("connect ca rotate -drop-old-roots", 1)] {
        let printed = succeed(&server, line).await;
        let roots = server.client.get("connect/ca/roots").await;
        assert_eq!(printed, format!("Active root: {}\n", roots["ActiveRootID"].as_str().unwrap()));
        assert_eq!(roots["Roots"].as_array().unwrap().len(), count);
    }
}

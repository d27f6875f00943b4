//! `quorate cert`: its files work for members, clients and browsers, and none is ever lost. Also the
//! refusals that users with such certificates get.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use testkit::process::{
    Ended, Process, free_port, quorate, run, run_with_input, skipped, succeed, until,
};

use crate::as_etcdctl::words;

fn command(directory: &Path, line: &str) -> Command {
    let mut command = quorate();
    command.current_dir(directory).args(words(line));
    command
}

async fn ok(directory: &Path, line: &str) -> String {
    succeed(command(directory, line)).await.stdout
}

async fn refused(directory: &Path, line: &str, problem: &str) {
    let Ended { status, stderr, .. } = run(command(directory, line)).await;
    assert!(status != Some(0) && stderr.contains(problem), "{line}: {stderr}");
}

/// Starts a member that checks every certificate, on the ports of two members.
fn start_member(directory: &Path, name: &str, client_port: u16, peers: &[(&str, u16)]) -> Process {
    let url = |port| format!("https://127.0.0.1:{port}");
    let all: Vec<_> = peers.iter().map(|(name, port)| format!("{name}={}", url(*port))).collect();
    let peer = url(peers.iter().find(|(peer, _)| *peer == name).expect("it is listed").1);
    let (client, all) = (url(client_port), all.join(","));
    let line = format!(
        "server --name {name} --initial-cluster {all} --heartbeat-interval 50ms --election-timeout 0.5s \
         --listen-client-urls {client} --advertise-client-urls {client} --bcrypt-cost 4 \
         --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
         --cert-file tls/{name}.pem --key-file tls/{name}.key --trusted-ca-file tls/ca.pem \
         --peer-cert-file tls/{name}-peer.pem --peer-key-file tls/{name}-peer.key \
         --peer-trusted-ca-file tls/peer-ca.pem --client-cert-auth --peer-client-cert-auth \
         --peer-verify-identity"
    );
    Process::start(command(directory, &line).stderr(Stdio::null()))
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_runs_on_made_and_renewed_certificates() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    ok(directory, "cert authority").await;
    for line in
        ["member m1 127.0.0.1", "member m2 https://127.0.0.1:1", "client root", "client app"]
    {
        ok(directory, &format!("cert {line}")).await;
    }
    // Renewed and earlier certificates must accept each other.
    let earlier = fs::read(directory.join("tls/m1.pem")).expect("a file");
    ok(directory, "cert renew m1 ca peer-ca app").await;
    assert_eq!(fs::read(directory.join("tls/m1.pem.1")).expect("a file"), earlier);
    assert_ne!(fs::read(directory.join("tls/m1.pem")).expect("a file"), earlier);

    let (port, peers) = (free_port(), [("m1", free_port()), ("m2", free_port())]);
    let _members = [("m1", port), ("m2", free_port())]
        .map(|(name, port)| start_member(directory, name, port, &peers));
    let by = |user: &str, line: &str| {
        let files = format!("--cacert tls/ca.pem --cert tls/{user}.pem --key tls/{user}.key");
        format!("--endpoints localhost:{port} {files} {line}")
    };
    let health = by("root", "endpoint health");
    until("a quorum", async || run(command(directory, &health)).await.status == Some(0)).await;
    refused(directory, &by("m1-peer", "get k"), "no member answered").await;
    let setup = ["user add root:secret", "user add app --no-password", "role add app"];
    let grants = ["role grant-permission app write app/ --prefix", "user grant-role app app"];
    for line in setup.into_iter().chain(grants).chain(["auth enable"]) {
        ok(directory, &by("root", line)).await;
    }
    ok(directory, &by("app", "put app/k v")).await;

    let app = "permission denied: user \"app\", the name in the certificate tls/app.pem, lacks";
    let lacking = [
        ("put other v", "write permission for the key \"other\"\n"),
        ("put app/k v --prev-kv", "read permission for the key \"app/k\"\n"),
        ("watch app/ --prefix", "read permission for the prefix \"app/\"\n"),
        ("lock job", "read permission for the prefix \"job/\" and write"),
        ("user list", "the role root\n"),
    ];
    for (line, lacks) in lacking {
        refused(directory, &by("app", line), &format!("{app} {lacks}")).await;
    }
    let txn =
        run_with_input(command(directory, &by("app", "txn")), b"\nput app/k v\ndel b\n").await;
    assert!(txn.stderr.ends_with("lacks write permission for the key \"b\"\n"), "{}", txn.stderr);
    for line in ["get k", "user list"] {
        let unknown = "user \"m1\", the name in the certificate tls/m1.pem, does not exist";
        refused(directory, &by("m1", line), unknown).await;
    }
    refused(directory, &by("root", "user get bob"), "user name not found\n").await;
    ok(directory, &by("m1", "--user root:secret user list")).await;
}

#[tokio::test]
async fn files_are_private_and_never_replaced() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    let file = |name: &str| directory.join("tls").join(name);
    refused(directory, "cert client app", "run `quorate cert authority` first").await;
    ok(directory, "cert authority --valid-for 100d").await;
    let packed = ok(directory, "cert browser app --valid-for 10").await;
    for name in ["ca.key", "peer-ca.key", "app.key", "app.p12"] {
        assert_eq!(fs::metadata(file(name)).expect(name).permissions().mode() & 0o777, 0o600);
    }
    let key = fs::read(file("app.key")).expect("a file");
    fs::write(file("m1-peer.key"), "kept").expect("written");
    for line in ["authority", "client app", "browser app", "member app h", "member m1 h"] {
        refused(directory, &format!("cert {line}"), "exists, and is never replaced").await;
    }
    assert!(!file("m1.pem").exists() && !file("m1.key").exists(), "half a member is left");
    refused(directory, "cert browser ca", "not the certificate of a client").await;

    // No certificate outlasts its authority.
    ok(directory, "cert member m2 M2.Example.com,10.0.0.2").await;
    let listed = ok(directory, "cert list").await;
    for part in
        ["  9 days\n", "  99 days  m2.example.com,10.0.0.2\n", "10.0.0.2,localhost,127.0.0.1"]
    {
        assert!(listed.contains(part), "{listed}");
    }
    check_with_openssl(&file("app.p12"), packed.split("Password: ").nth(1).expect("a password"));
    let renewed = ok(directory, "cert renew --expiring-within 30d --valid-for 1w").await;
    assert!(
        renewed.starts_with("Renewed tls/app.pem") && renewed.lines().count() == 1,
        "{renewed}"
    );
    assert_eq!(fs::read(file("app.key")).expect("a file"), key);
}

/// `cargo test` must pass without OpenSSL. The gate has it, for the tutorials.
fn check_with_openssl(file: &Path, password: &str) {
    let unpack = |password: &str| {
        let mut openssl = Command::new("openssl");
        openssl.args(["pkcs12", "-nodes", "-passin", &format!("pass:{password}"), "-in"]);
        openssl.arg(file).output()
    };
    let Ok(unpacked) = unpack(password.trim()) else { return skipped("no openssl") };
    let text = String::from_utf8_lossy(&unpacked.stdout);
    let certificate = fs::read_to_string(file.with_extension("pem")).expect("a file");
    assert!(text.contains(&certificate) && text.contains("BEGIN PRIVATE KEY"), "{unpacked:?}");
    assert!(!unpack("wrong").expect("it ran before").status.success());
}

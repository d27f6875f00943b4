//! Settings, ports, directories and certificates.

use std::fs;
use std::io::{self, Read, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use quorate::blocking::Member;
use quorate::testing::Cluster;
use quorate::{Config, Snapshot, StartError, StateMachine, Stopped, Tls};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::trio::{Trio, start, stop};
use crate::{Counter, count, eventually, free_addresses, increment, until};

fn refusal(config: Config) -> StartError {
    Member::start(config.join_timeout(Duration::ZERO), Counter::default).unwrap_err()
}

#[test]
fn a_refused_start_names_the_cause_and_writes_nothing() {
    let (root, [own, other]) = (tempfile::tempdir().unwrap(), free_addresses());
    let directory = root.path().join("data");
    let config = || Config::new(&directory, &own, [&own]);
    let _taken = std::net::TcpListener::bind(&other).unwrap();
    let [absent] = free_addresses();
    for (config, expected) in [
        (Config::new(&directory, "7000", [&own]), "\"7000\" is not the address of a member"),
        (Config::new(&directory, &own, ["0.0.0.0:1"]), "\"0.0.0.0:1\" is not the address"),
        (Config::new(&directory, &own, [""; 0]), "there are no peers"),
        (config().election_timeout(Duration::ZERO), "election_timeout is below 50 ms"),
        (config().request_timeout(Duration::MAX), "a timeout exceeds one day"),
        (config().full_disk_timeout(Duration::MAX), "a timeout exceeds one day"),
        (config().command_bytes_max(usize::MAX), "command_bytes_max exceeds 48 MiB"),
        (config().listen_on(&other), "cannot listen on"),
        (config().tls(Tls::new("no.pem", "no.key", "ca.pem")), "the TLS certificate"),
        (Config::new(&directory, &own, [&absent]), "no peer answered"),
    ] {
        let error = refusal(config).to_string();
        assert!(error.contains(expected), "{error}");
        assert!(!directory.exists());
    }
}

#[test]
fn a_peer_of_a_release_before_0_5_0_is_refused_with_the_upgrade_step() {
    /// How 0.4.0 accepts a request for its member list.
    const ACCEPTANCE: &[u8; 32] =
        b"QUORPEER\0\0\0\0\x0b\0\0\0\0\0\0\0\0\0\0\0\x07\x31\x03\x3b\0\0\0\0";
    const HELLO_BYTES: usize = 72;
    let (root, [founder, joiner, old]) = (tempfile::tempdir().unwrap(), free_addresses());
    let listener = std::net::TcpListener::bind(&old).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let hello = stream.read_exact(&mut [0; HELLO_BYTES]);
            let _ = hello.and_then(|()| stream.write_all(ACCEPTANCE));
        }
    });
    for (own, peers) in [(&founder, vec![&founder, &old]), (&joiner, vec![&old])] {
        let error = refusal(Config::new(root.path().join("data"), own, peers));
        assert!(
            matches!(&error, StartError::OldPeer { address, .. } if *address == old),
            "{error}"
        );
        assert!(error.to_string().contains("upgrade all members to 0.5.0 first"), "{error}");
    }
}

#[test]
fn a_directory_serves_one_member_at_a_time() {
    let (directory, [own, other]) = (tempfile::tempdir().unwrap(), free_addresses());
    let config = Config::new(directory.path(), &own, [&own]);
    let member = Member::start(config.clone(), Counter::default).unwrap();
    increment(&member, 1);
    let moved = Config::new(directory.path(), &other, [&other]);
    assert!(matches!(refusal(moved.clone()), StartError::Storage(_)));
    drop(member);
    until(
        "it has stopped",
        || matches!(refusal(moved.clone()), StartError::OtherMember(it) if it == own),
    );
    assert_eq!(count(&crate::eventually(|| Member::start(config.clone(), Counter::default))), 1);
}

#[test]
fn founders_with_different_lists_do_not_found_two_groups() {
    let (root, [first, second, third]) = (tempfile::tempdir().unwrap(), free_addresses());
    let config = |name: &str, own: &String, peers: &[&String]| {
        Config::new(root.path().join(name), own, peers)
    };
    let waiting =
        Member::start(config("2", &second, &[&first, &second, &third]), Counter::default).unwrap();
    let member = Member::start(config("1", &first, &[&first, &second]), Counter::default).unwrap();
    let stopped = waiting.stopped().to_string();
    assert!(stopped.contains("give all founders the same list"), "{stopped}");
    // The first member calls the second, whose list now claims that it is alone.
    until("it is called within its second of waiting", || {
        let directory = tempfile::tempdir().unwrap();
        let alone =
            Member::start(Config::new(directory.path(), &second, [&second]), Counter::default);
        matches!(alone.map(|member| member.stop()), Err(StartError::PeersNeeded))
    });
    member.stop();
}

/// Understands neither the commands nor the snapshots of a counter.
#[derive(Default)]
struct Text(String);

impl StateMachine for Text {
    type Command = String;
    type Response = ();

    fn apply(&mut self, text: String) {
        self.0 = text;
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0.clone())
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|text| self.0 = text)
    }
}

#[test]
fn a_program_that_does_not_understand_the_data_stops_and_keeps_it() {
    let mut cluster = Cluster::start(1, Counter::default);
    let address = cluster.member(0).address().to_owned();
    let config = Config::new(cluster.directory(0), &address, [&address]);
    increment(&cluster.member(0), 1);
    cluster.stop(0);
    let stopped = Member::start(config.clone(), Text::default).unwrap().stopped();
    assert!(matches!(stopped, Stopped::Failed(_)));
    assert!(stopped.to_string().contains("cannot decode the command"), "{stopped}");

    cluster.restart(0);
    increment(&cluster.member(0), 100);
    cluster.stop(0);
    assert!(matches!(Member::start(config, Text::default), Err(StartError::Restore { .. })));
    cluster.restart(0);
    assert_eq!(count(&cluster.member(0)), 101);
}

/// Creates an authority, and a certificate of it for the host in `address`.
pub(crate) fn certificate(folder: &Path, name: &str, address: &str) -> Tls {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(
        authority,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let (host, key) = (
        address.split_once(':').unwrap().0,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let signed = CertificateParams::new([host.to_owned()]).unwrap().signed_by(&key, &authority);
    let write = |extension: &str, text: String| {
        let path = folder.join(name).with_extension(extension);
        std::fs::write(&path, text).unwrap();
        path
    };
    let certificate = write("pem", signed.unwrap().pem());
    Tls::new(certificate, write("key", key.serialize_pem()), write("ca", authority.pem()))
}

#[test]
fn with_tls_only_members_of_the_authority_join() {
    let (root, [first, second]) = (tempfile::tempdir().unwrap(), free_addresses());
    let [ours, theirs] = ["ours", "theirs"].map(|name| certificate(root.path(), name, &first));
    let config = Config::new(root.path().join("1"), &first, [&first]).tls(ours.clone());
    let founder = Member::start(config, Counter::default).unwrap();
    increment(&founder, 1);
    founder.add_voter(&second).unwrap();
    let joiner = Config::new(root.path().join("2"), &second, [&first]);
    for stranger in [joiner.clone(), joiner.clone().tls(theirs)] {
        assert!(matches!(refusal(stranger), StartError::NoAnswer { .. }));
    }
    let joined = Member::start(joiner.tls(ours), Counter::default).unwrap();
    assert_eq!(count(&joined), 1);
    joined.stop();
    founder.stop();
}

/// The subscriber is global, so this also checks the logs of the tests that run meanwhile.
#[test]
fn wrong_settings_are_explained_in_the_terms_of_the_library() {
    let trio = Trio::new();
    let log = trio.root.path().join("log");
    tracing_subscriber::fmt().with_ansi(false).with_writer(fs::File::create(&log).unwrap()).init();
    let read_log = || fs::read_to_string(&log).unwrap();
    let logged = |words: &str| until(words, || read_log().contains(words));
    let [secure, plain, other] = &trio.addresses;
    let config = |index, peer| Config::new(trio.directory(index), &trio.addresses[index], [peer]);
    let tls = certificate(trio.root.path(), "ours", secure);
    let members = [config(0, secure).tls(tls.clone()), config(1, plain)].map(start);

    TcpStream::connect(plain).unwrap().write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    logged("use TLS on this member too");
    for (joiner, remedy) in [
        (config(2, secure), "use TLS on all members"),
        (config(2, plain).tls(tls), "check the TLS certificate and the TLS authority"),
    ] {
        eventually(|| {
            let joiner = joiner.clone().join_timeout(Duration::ZERO);
            let error = Member::start(joiner, Counter::default).unwrap_err().to_string();
            assert!(!error.contains("--"), "{error}");
            error.contains(remedy).then_some(()).ok_or(error)
        });
    }
    logged("and that the peer uses TLS");

    let stranger = start(config(2, other));
    increment(&stranger, 1);
    stranger.add_learner(plain).unwrap();
    logged("give all founders the same list of peers");

    fs::write(trio.root.path().join("ours.key"), "no key").unwrap();
    let _reloads = TcpStream::connect(secure).unwrap();
    logged("the TLS key: ");
    stranger.stop();
    stop(&members);
    assert_eq!(read_log().lines().find(|line| line.contains("--")), None);
}

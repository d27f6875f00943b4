//! A real kube-apiserver moves from three members of etcd to Quorate while it serves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::process::{PATIENCE, free_address, free_port, program};
use testkit::proxy::Proxy;
use tokio::time::{interval, timeout};

use super::*;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

struct ApiServer {
    program: Background,
    port: u16,
}

impl ApiServer {
    async fn start(directory: &Path, store: &str) -> Self {
        let (key, tokens, port) =
            (directory.join("accounts.key"), directory.join("tokens.csv"), free_port());
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        std::fs::write(&key, pair.serialize_pem() + &pair.public_key_pem()).expect("a file");
        std::fs::write(&tokens, "secret,admin,admin,system:masters\n").expect("a file");
        let mut command = program(Path::new("kube-apiserver"));
        command.args([format!("--etcd-servers=http://{store}"), format!("--secure-port={port}")]);
        command.args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
        ]);
        command.args(["--service-account-issuer=test", "--service-cluster-ip-range=10.0.0.0/24"]);
        command
            .arg("--service-account-key-file")
            .arg(&key)
            .arg("--service-account-signing-key-file")
            .arg(&key);
        command.arg("--token-auth-file").arg(tokens).arg("--cert-dir").arg(directory);
        let mut server =
            Self { program: Background::start(command, directory.join("apiserver.log")), port };
        patiently(async || {
            assert!(server.program.process.is_running(), "{}", server.program.output());
            server.get("/api/v1/namespaces/default").await["kind"] == "Namespace"
        })
        .await;
        server
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = program(Path::new("curl"));
        curl.args([
            "-skN",
            "-H",
            "Authorization: Bearer secret",
            "-H",
            "Content-Type: application/json",
        ]);
        curl.arg(format!("https://127.0.0.1:{}{path}", self.port));
        curl
    }

    async fn get(&self, path: &str) -> Value {
        serde_json::from_str(&run(self.curl(path)).await.stdout).unwrap_or_default()
    }

    /// How often the watch cache has listed the store.
    async fn lists(&self) -> Vec<String> {
        let metrics = run(self.curl("/metrics")).await.stdout;
        metrics
            .lines()
            .filter(|line| line.starts_with("apiserver_watch_cache_initializations_total"))
            .map(str::to_owned)
            .collect()
    }

    /// Creates objects until told to stop, and returns the resource versions that were acknowledged.
    async fn write(&self, writer: usize, stops: &AtomicBool) -> BTreeMap<String, Value> {
        let (mut versions, mut pace) = (BTreeMap::new(), interval(Duration::from_millis(50)));
        for name in (0..)
            .map(|number| format!("w{writer}-{number}"))
            .take_while(|_| !stops.load(Ordering::Relaxed))
        {
            pace.tick().await;
            let mut create = self.curl(CONFIG_MAPS);
            create.args(["-m", "15", "-d", &json!({ "metadata": { "name": name } }).to_string()]);
            let created: Value =
                serde_json::from_str(&run(create).await.stdout).unwrap_or_default();
            if created["kind"] == "ConfigMap" {
                versions.insert(name, created["metadata"]["resourceVersion"].clone());
            }
        }
        versions
    }
}

async fn patiently(mut holds: impl AsyncFnMut() -> bool) {
    let mut pace = interval(Duration::from_millis(50));
    let wait = async {
        while !holds().await {
            pace.tick().await;
        }
    };
    timeout(PATIENCE, wait).await.expect("it happens in time");
}

/// Kills a member of each side, and the importer, during the copy.
async fn copy_with_kills(old: &mut Cluster, new: &mut Cluster) -> Background {
    let follower = Background::follow(old, new);
    patiently(async || follower.output().contains("Receiving")).await;
    old.kill(0);
    patiently(async || follower.output().contains("Copying")).await;
    old.start_member(0);
    let leader = new.leader().await;
    new.kill(leader);
    new.leader().await;
    new.start_member(leader);
    println!("{}", follower.output());
    drop(follower);
    let follower = Background::follow(old, new);
    patiently(async || follower.output().contains(READY)).await;
    println!("{}", follower.output());
    follower
}

fn versions(objects: impl IntoIterator<Item = Value>) -> BTreeMap<String, Value> {
    let named = |object: Value| {
        Some((
            object["metadata"]["name"].as_str()?.to_owned(),
            object["metadata"]["resourceVersion"].clone(),
        ))
    };
    objects.into_iter().filter_map(named).collect()
}

/// `QUORATE_MEGABYTES` is the size of the data beside that of Kubernetes.
#[tokio::test]
#[ignore = "needs kube-apiserver: cargo xtask kubernetes-migration"]
async fn kubernetes_moves_in_while_it_serves() {
    let mut old =
        source(3, Some(&etcd_programs::etcd()), &["--quota-backend-bytes=8000000000"]).await;
    let mut new = Cluster::prepare(3, &[]);
    for index in 0..3 {
        new.install(index, std::env::var_os("QUORATE_PROGRAM").as_deref().map(Path::new));
        new.start_member(index);
    }
    let megabytes: usize =
        std::env::var("QUORATE_MEGABYTES").map_or(100, |it| it.parse().expect("a number"));
    old.put_all((0..megabytes * 50).map(|number| format!("/filler/{number}")), &"x".repeat(20_000))
        .await;
    let store = free_address();
    let mut proxy = Some(Proxy::start(&store, &[old.client_address(1)]).await);
    let server = ApiServer::start(new.directory(), &store).await;
    let watcher = Background::start(
        server.curl(&format!("{CONFIG_MAPS}?watch=1")),
        new.directory().join("watch.json"),
    );
    let stops = AtomicBool::new(false);
    let migrate = async {
        let _follower = copy_with_kills(&mut old, &mut new).await;
        let lists = server.lists().await;
        proxy.take().expect("it runs").close().await;
        let began = Instant::now();
        let switched = switch(&old, &new).await;
        println!(
            "{}The command took {:.2?} with {megabytes} MB.",
            switched.stdout,
            began.elapsed()
        );
        assert_eq!(switched.status, Some(0), "{}", switched.stderr);
        proxy = Some(Proxy::start(&store, &[new.client_address(0)]).await);
        let opened_at = new.revision(0).await;
        patiently(async || new.revision(0).await > opened_at + 100).await;
        stops.store(true, Ordering::Relaxed);
        lists
    };

    let (lists, mut acknowledged, more) =
        tokio::join!(migrate, server.write(0, &stops), server.write(1, &stops));
    acknowledged.extend(more);
    drop(old);
    // Each object is read from the store, not from the cache.
    let stored = new.everything(0, "/registry/configmaps/default/").await;
    let name =
        |key: &[u8]| String::from_utf8_lossy(key).rsplit('/').next().unwrap_or_default().to_owned();
    let stored = BTreeMap::from_iter(
        stored.iter().map(|kv| (name(&kv.key), json!(kv.mod_revision.to_string()))),
    );
    assert!(acknowledged.iter().all(|(name, version)| stored.get(name) == Some(version)));
    let listed = server.get(CONFIG_MAPS).await["items"].as_array().cloned().expect("a list");
    assert_eq!(versions(listed), stored);
    let events = || {
        Vec::from_iter(
            watcher.output().lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()),
        )
    };
    patiently(async || events().len() >= stored.len()).await;
    assert_eq!(
        (events().len(), versions(events().into_iter().map(|it| it["object"].clone()))),
        (stored.len(), stored)
    );
    assert!(!lists.is_empty() && server.lists().await == lists, "the watch cache has listed again");
    println!(
        "{} acknowledged writes kept their resource versions; one watch saw all.",
        acknowledged.len()
    );
}

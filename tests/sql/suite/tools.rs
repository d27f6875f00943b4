//! Unmodified psql, pgbench and pg_recvlogical, of version 15 or later.

use futures_util::future::join_all;
use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use sql_tests::programs::{command, figure, output};

use crate::start;

/// The history has the sum of each kind of balance.
pub(crate) const BALANCES: &str = "SELECT count(*), sum(delta) = ALL (\
    SELECT sum(abalance) FROM pgbench_accounts UNION ALL SELECT sum(tbalance) FROM pgbench_tellers \
    UNION ALL SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_history";

#[tokio::test]
#[ignore = "needs psql: cargo xtask sql-tools"]
async fn psql_logs_in_with_channel_binding_and_lists_tables() {
    let (cluster, files) = crate::access::secured(1).await;
    let url = url(cluster.nodes[0].port)
        + "?sslmode=verify-full&sslrootcert=ca.pem&channel_binding=require";
    std::fs::write(files.path().join("in.csv"), "note\r\n\"a,b\"\r\n").unwrap();
    let mut psql = command(&format!("psql -X -At -v ON_ERROR_STOP=1 -v FETCH_COUNT=1 {url}"));
    psql.current_dir(&files).env("PGPASSWORD", "first");
    for line in [
        "CREATE TABLE t (id serial PRIMARY KEY, note text)",
        "\\copy t (note) FROM in.csv CSV HEADER",
        "SELECT * FROM t",
        "\\dt",
    ] {
        psql.args(["-c", line]);
    }
    assert_eq!(output(psql).await, "CREATE TABLE\nCOPY 1\n1|a,b\npublic|t|table|postgres\n");
}

#[tokio::test]
#[ignore = "needs psql: cargo xtask sql-tools"]
async fn a_certificate_admits_only_the_user_that_it_names() {
    let ((cluster, ours), foreign) =
        (crate::access::secured(1).await, crate::access::certificates());
    let psql = format!("psql -XAtw {}?sslmode=require", url(cluster.nodes[0].port));
    let mut create = command(&format!("{psql}&password=first -c"));
    create.arg("CREATE USER app");
    output(create).await;
    for (files, user, expected) in
        [(&ours, "app", "app\n"), (&ours, "postgres", ""), (&foreign, "app", "")]
    {
        let mut login = command(&format!("{psql}&user={user}&sslcert=app.pem&sslkey=app.key -c"));
        login.arg("SELECT current_user").current_dir(files);
        assert_eq!(testkit::process::run(login).await.stdout, expected);
    }
}

#[tokio::test]
#[ignore = "needs psql: cargo xtask sql-tools"]
async fn psql_logs_in_with_every_password() {
    let files = tempfile::tempdir().unwrap();
    let first = files.path().join("password");
    std::fs::write(&first, "pass\u{32ff}").unwrap();
    let cluster = start(1, &[&format!("--password-file={}", first.display())]).await;
    let psql = async |user: &str, password: &str, sql: &str| {
        let mut psql =
            command(&format!("psql -XAtw {}?user={user} -c", url(cluster.nodes[0].port)));
        psql.arg(sql).env("PGPASSWORD", password).env("PGCLIENTENCODING", "UTF8");
        output(psql).await
    };
    psql("postgres", "pass\u{32ff}", "CREATE USER app").await;
    for password in [
        "gru\u{308}n\u{a0}\u{1f511}",
        "pass\u{32ff}",
        "a\u{340}",
        "\u{ad}",
        "\u{fb1d}",
        "\u{5d0}\u{2800}\u{a0}\u{5d0}",
    ] {
        psql("postgres", "pass\u{32ff}", &format!("ALTER USER app PASSWORD '{password}'")).await;
        assert_eq!(psql("app", password, "SELECT 1").await, "1\n");
    }
}

#[tokio::test]
#[ignore = "needs psql and openssl: cargo xtask sql-tools"]
async fn psql_logs_in_whatever_has_signed_the_certificate() {
    const PSS: &str = "-sigopt rsa_padding_mode:pss";
    let files = tempfile::tempdir().unwrap();
    let openssl = async |line: &str| {
        let mut openssl = command(&format!("openssl {line}"));
        openssl.current_dir(&files);
        output(openssl).await;
    };
    openssl("genpkey -algorithm RSA -out rsa").await;
    openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out ecdsa").await;
    openssl("genpkey -algorithm ED25519 -out ed25519").await;
    let sign = async |key: &str, options: &str| {
        openssl(&format!("req -x509 -subj /CN=db -key {key} {options} -out new.pem")).await;
        std::fs::copy(files.path().join(key), files.path().join("key")).unwrap();
        std::fs::rename(files.path().join("new.pem"), files.path().join("cert")).unwrap();
    };
    sign("ed25519", "").await;
    std::fs::write(files.path().join("password"), "first").unwrap();
    let flags = ["cert", "key", "password"]
        .map(|name| format!("--{name}-file={}", files.path().join(name).display()));
    let cluster = crate::waiting(1, &flags.each_ref().map(String::as_str));
    cluster.found().await;
    // The node reloads its files. Only the present certificate is trusted, so that is the one in use.
    let logs_in = async |what: &str, binding: &str| {
        let options = "password=first&sslmode=verify-ca&sslrootcert=cert&channel_binding";
        let line =
            format!("psql -XAtw {}?{options}={binding} -c SELECT", url(cluster.nodes[0].port));
        eventually(&format!("a login with {what}"), async || {
            let mut psql = command(&line);
            psql.current_dir(&files);
            testkit::process::run(psql).await.status == Some(0)
        })
        .await;
    };
    logs_in("Ed25519, which has no hash for a binding", "prefer").await;
    for hash in ["sha1", "sha224", "sha256", "sha384", "sha512"] {
        for (key, padding) in [("rsa", ""), ("rsa", PSS), ("ecdsa", "")] {
            sign(key, &format!("-{hash} {padding}")).await;
            logs_in(&format!("{key} {hash} {padding}"), "require").await;
        }
    }
}

#[tokio::test]
#[ignore = "needs pg_recvlogical: cargo xtask sql-tools"]
async fn pg_recvlogical_continues_where_it_has_stopped() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    let program = format!("pg_recvlogical -n -S s -d {}", url(cluster.nodes[0].port));
    rows(session, "CREATE TABLE t (note text); CREATE PUBLICATION p FOR TABLE t").await;
    output(command(&format!("{program} --create-slot -P pgoutput"))).await;
    let mut ends = Vec::new();
    for note in ["first", "second"] {
        rows(session, &format!("INSERT INTO t VALUES ('{note}')")).await;
        ends.extend(rows(session, "SELECT pg_current_wal_lsn()").await);
    }
    for (end, expected) in ends.iter().zip([[1, 0], [0, 1]]) {
        let options = "--start -f - -o proto_version=1 -o publication_names=p";
        let received = output(command(&format!("{program} {options} -E {end}"))).await;
        assert_eq!(["first", "second"].map(|it| received.matches(it).count()), expected);
        let busy = "SELECT active FROM pg_replication_slots";
        eventually("a free slot", async || rows(session, busy).await == ["f"]).await;
    }
    output(command(&format!("{program} --drop-slot"))).await;
}

/// Returns the number of transactions. None may fail.
pub(crate) async fn pgbench(port: u16, options: &str) -> f64 {
    let report = output(command(&format!("pgbench -c 4 {options} {}", url(port)))).await;
    assert!(figure(&report, "failed transactions:") == 0.0, "{report}");
    figure(&report, "actually processed:")
}

#[tokio::test]
#[ignore = "needs pgbench: cargo xtask sql-tools"]
async fn pgbench_keeps_its_balances_through_kills_and_splits() {
    let mut cluster = start(3, &[]).await;
    let scale = number("QUORATE_SCALE", 1);
    output(command(&format!("pgbench -i -s {scale} {}", url(cluster.nodes[0].port)))).await;
    eventually("the load's cleanup", async || cluster.nodes[0].metric("transactions").await == 0)
        .await;
    let ranges = cluster.nodes[0].metric("replicas").await;
    let options = format!("-n -M prepared -t {} --max-tries 20", 30 * scale);
    let (mut committed, mut range_kib) = (0.0, scale << 13);
    for round in 0..number("QUORATE_ROUNDS", 3) as usize {
        let [victim, others @ ..] = [0, 1, 2].map(|offset| (round + offset) % 3);
        let clients = others.map(|it| pgbench(cluster.nodes[it].port, &options));
        range_kib = (range_kib / 2).max(1024);
        let (counts, ()) =
            tokio::join!(join_all(clients), disturb(&mut cluster, victim, range_kib));
        committed += counts.iter().sum::<f64>();
        cluster.until_ready().await;
        assert_eq!(
            rows(&mut cluster.connect(victim).await, BALANCES).await,
            [format!("{committed}|t")]
        );
    }
    let ranges_now = || cluster.nodes[0].metric("replicas");
    eventually("splits", async || ranges_now().await > ranges).await;
    println!("{committed} transactions; from {ranges} to {} ranges", ranges_now().await);

    for script in ["tpcb-like", "simple-update", "select-only"] {
        for (node, mode) in cluster.nodes.iter().zip(["simple", "extended", "prepared"]) {
            assert!(pgbench(node.port, &format!("-t 25 -b {script} -M {mode}")).await == 100.0);
        }
    }
    crate::check::find_nothing(&cluster, 0).await;
}

/// Starts splits, then kills a node under load, and starts it again.
async fn disturb(cluster: &mut Cluster, victim: usize, range_kib: u64) {
    let statements = || cluster.nodes[(victim + 1) % 3].metric("statements_total");
    let before = statements().await;
    let setting = format!("ALTER SYSTEM SET quorate.range_max_bytes = '{range_kib}kB'");
    rows(&mut cluster.connect(victim).await, &setting).await;
    eventually("pgbench to work", async || statements().await > before + 20).await;
    cluster.nodes[victim].kill();
    // Sleep (fault): the node stays down under load.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    cluster.start_node(victim);
}

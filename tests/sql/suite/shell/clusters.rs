//! How commands find their cluster. The defaults have unit tests, since their ports are not ours.

use std::fs::File;

use testkit::process::{run, until};

use super::{Terminal, User, assert_fails, assert_has};
use crate::{start, waiting};

#[tokio::test]
async fn every_command_takes_a_url_the_variables_or_dev() {
    let cluster = start(1, &[]).await;
    let node = &cluster.nodes[0];
    let (user, port) = (User::of(node.port), node.port.to_string());
    for line in [&["doctor"][..], &["recover"], &["decommission", "1", "--dry-run"]] {
        let ended = run(user.command(&[line, &["--url", &user.url]].concat())).await;
        assert_has(&ended.stderr, &["reached cluster ", &node.peer]);
    }
    for (name, value) in [("QUORATE_SQL_URL", &user.url), ("PGPORT", &port)] {
        let mut doctor = user.command(&["doctor"]);
        doctor.env(name, value);
        Terminal::run(doctor).expect(&[&node.peer, "safe to stop"]);
    }
    let mut script = user.command(&["shell", "env"]);
    script.env("PGPORT", &port).env("PGDATABASE", "absent");
    assert_fails(&run(script).await, "\"absent\" does not exist");

    let record = serde_json::json!({"url": user.url, "peers": [node.peer]});
    user.write(".local/state/quorate/database.json", &record.to_string());
    let lock = File::create(user.home.path().join(".local/state/quorate/database.lock")).unwrap();
    assert_fails(&run(user.command(&["nodes", "--url=dev"])).await, "no `quorate dev");
    lock.lock().unwrap();
    assert_has(&run(user.command(&["doctor", "--url=dev"])).await.stderr, &[&node.peer]);
    Terminal::run(user.command(&["nodes", "--url=dev"])).expect(&[
        "iB |",
        &node.client_address(),
        &node.http,
    ]);
}

#[tokio::test]
async fn a_script_obeys_or_refuses_the_variables_of_libpq() {
    let cluster = start(1, &[]).await;
    let (user, port) = (User::of(cluster.nodes[0].port), cluster.nodes[0].port.to_string());
    user.output(&["-c", "CREATE DATABASE shop"], "").await;
    let sql = "SELECT current_database(), '01/02/2030 23:30+00'::timestamptz::date, \
        current_setting('app.mode')";
    let variables = [
        ("PGPORT", port.as_str()),
        ("PGDATABASE", "shop"),
        ("PGTZ", "Europe/Berlin"),
        ("PGDATESTYLE", "ISO, DMY"),
        ("PGOPTIONS", "-c app.mode=test"),
    ];
    for url in [&[][..], &["postgres://127.0.0.1"]] {
        let script = || {
            let mut script = user.command(&[&["shell", "-Atc", sql], url].concat());
            script.envs(variables);
            script
        };
        assert_eq!(run(script()).await.stdout, "shop|2030-02-02|test\n");
        for name in ["PGSERVICE", "PGSSLCRL", "PGREQUIREAUTH", "PGCLIENTENCODING"] {
            let mut refused = script();
            refused.env(name, "other");
            assert_fails(&run(refused).await, name);
        }
    }
}

#[tokio::test]
async fn a_script_reaches_the_peer_port_of_its_variable_or_fails() {
    let mut cluster = waiting(1, &[]);
    let user = User::of(cluster.nodes[0].port);
    let script = |name| {
        let mut script = user.command(&[name]);
        script.env("QUORATE_SQL_URL", &user.url);
        run(script)
    };
    assert_has(&script("init").await.stdout, &["founded", &cluster.nodes[0].peer]);
    cluster.nodes[0].kill();
    for name in ["doctor", "recover"] {
        let ended = script(name).await;
        assert_fails(&ended, "or pass --peer-address");
        assert!(!ended.stderr.contains(":5480"), "{}", ended.stderr);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_url_suffices_without_a_quorum() {
    let mut cluster = waiting(3, &[]);
    let user = User::of(cluster.nodes[0].port);
    let ask = async |name| run(user.command(&[name, "--url", &user.url])).await;
    until("the founding", async || ask("init").await.status == Some(0)).await;
    cluster.until_ready().await;
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    until("the outage", async || ask("doctor").await.stdout.contains("no quorum")).await;
    let ended = ask("nodes").await;
    assert_fails(&ended, "57P03");
    assert_has(&ended.stderr, &["| answers", "| unreachable", &cluster.nodes[0].http]);
}

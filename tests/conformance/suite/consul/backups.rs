//! The tools for backups and data directories show the data of Consul's API.

use testkit::process::{quorate, run, succeed};

use super::Agents;

#[tokio::test]
async fn data_of_consul_does_not_look_empty() {
    let mut agents = Agents::start(1, &[], "").await;
    for key in ["kv/a", "kv/b", "kv/c"] {
        agents.clients[0].put(key, "v").await;
    }
    let directory = agents.cluster.directory().to_owned();
    let command = |line: &str| {
        let mut command = quorate();
        command.args(line.split(' ')).current_dir(&directory);
        command
    };
    let save = format!("--endpoints {} snapshot save backup.db", agents.cluster.endpoints());
    assert_eq!(run(command(&save)).await.status, Some(0));
    for line in ["snapshot status backup.db", "snapshot restore backup.db --data-dir restored"] {
        let ended = succeed(command(line)).await;
        assert!(ended.stderr.contains("Consul's API: 3 keys, 1 node, "), "{}", ended.stderr);
        assert!(!ended.stdout.contains("Consul"), "{}", ended.stdout);
    }
    agents.cluster.stop(0).await;
    let mut doctor = command("doctor --data-dir");
    doctor.arg(agents.cluster.data_directory(0));
    let report = run(doctor).await.stdout;
    assert!(report.contains("Consul's"), "{report}");
}

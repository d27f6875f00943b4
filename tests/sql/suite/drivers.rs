//! Runs the programs in `tools/sql-drivers`, with TLS where the driver has it built in, and SCRAM.

use std::path::Path;

use sql_tests::programs::{command, output};

/// `BUILD` stands for a directory that outlasts the test.
async fn run(folder: &str, lines: &[&str]) {
    let (cluster, files) = crate::access::secured(3).await;
    let build = Path::new(env!("CARGO_TARGET_TMPDIR")).join("sql-drivers").join(folder);
    let mut printed = String::new();
    for line in lines {
        let mut command = command(&line.replace("BUILD", build.to_str().unwrap()));
        command.current_dir(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/sql-drivers").join(folder),
        );
        command.envs([("PGHOST", "127.0.0.1"), ("PGUSER", "postgres"), ("PGPASSWORD", "first")]);
        command.env("PGPORT", cluster.nodes[1].port.to_string()).env("PGSSLMODE", "verify-full");
        command.envs(
            ["PGSSLROOTCERT", "NODE_EXTRA_CA_CERTS"]
                .into_iter()
                .filter(|_| Some(line) == lines.last())
                .map(|name| (name, files.path().join("ca.pem"))),
        );
        printed = output(command).await;
    }
    assert!(printed.starts_with("passed"), "{printed}");
}

#[tokio::test]
#[ignore = "needs Python: cargo xtask sql-drivers"]
async fn psycopg() {
    let install = "BUILD/bin/pip install -q -r requirements.txt";
    run("python", &["python3 -m venv BUILD", install, "BUILD/bin/python check.py"]).await;
}

#[tokio::test]
#[ignore = "needs Node: cargo xtask sql-drivers"]
async fn node_pg() {
    run("node", &["npm ci", "node check.mjs"]).await;
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask sql-drivers"]
async fn pgx() {
    run("go", &["go run ."]).await;
}

#[tokio::test]
#[ignore = "needs Java and Maven: cargo xtask sql-drivers"]
async fn jdbc() {
    let install = "mvn -q dependency:copy -Dartifact=org.postgresql:postgresql:42.7.15 -DoutputDirectory=BUILD";
    run("java", &[install, "java -ea -cp BUILD/* Check.java"]).await;
}

#[tokio::test]
#[ignore = "builds another workspace: cargo xtask sql-drivers"]
async fn tokio_postgres() {
    run("rust", &["cargo run --quiet --target-dir BUILD"]).await;
}

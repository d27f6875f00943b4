//! A canary release with the real Nomad.

use std::path::Path;
use std::process::Command;

use testkit::process::quorate;

/// The script needs root. It runs in namespaces of its own, which end all its processes.
#[test]
#[ignore = "needs Nomad and Envoy: cargo xtask nomad"]
fn traffic_shifts_without_a_failed_request() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("suite/consul/mesh/nomad/canary");
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]);
    assert!(command.arg(script).arg(quorate().get_program()).status().unwrap().success());
}

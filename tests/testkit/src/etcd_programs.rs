//! Builds etcd's own programs, v3.7.4, from their Go modules in `tools/etcd`. They are kept with
//! Cargo's other artifacts, and Go's cache makes later builds fast.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The client.
pub fn etcdctl() -> PathBuf {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| build("etcdctl", "go.etcd.io/etcd/etcdctl/v3")).clone()
}

/// The tool for databases and data directories.
pub fn etcdutl() -> PathBuf {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| build("etcdutl", "go.etcd.io/etcd/etcdutl/v3")).clone()
}

/// The server.
pub fn etcd() -> PathBuf {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| build("etcd", "go.etcd.io/etcd/server/v3")).clone()
}

/// The server of an earlier series, such as `3.5`, from the module beside `tools/etcd`.
pub fn earlier_etcd(series: &str) -> PathBuf {
    let name = format!("etcd-{series}");
    build_in(&name, &name, "go.etcd.io/etcd/server/v3")
}

/// Builds a program that `tools/etcd` lists as a tool.
pub fn build(name: &str, package: &str) -> PathBuf {
    build_in("etcd", name, package)
}

fn build_in(module: &str, name: &str, package: &str) -> PathBuf {
    let program = crate::programs_directory().join(name);
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools").join(module);
    let status = Command::new("go")
        .args(["build", "-o"])
        .arg(&program)
        .arg(package)
        .current_dir(module)
        .status()
        .expect("go is on this machine");
    assert!(status.success(), "{name} builds");
    program
}

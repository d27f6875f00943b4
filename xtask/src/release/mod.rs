//! Tests the files of a release as a user gets them: outside the repository, and without Rust.
//!
//! The scripts in `xtask/release` run with a network and processes of their own. So they can use the
//! default ports, reach no other host, and leave no process behind.

mod container;
pub(crate) mod install;
mod pods;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::dist::{Artifacts, Release};
use crate::program::Program;
use crate::run::{self, command, root, run_command};
use crate::{files, tools};
use container::Container;

/// The time limit of one script.
const SCRIPT_SECONDS_MAX: &str = "300";
/// The lines of each log to print after a failure.
const SHOWN_LINES: usize = 12;
const NEEDS_ROOT: &str = "only root can run the image as the chart's user";

/// The step of the gate, which is skipped for other users than root.
pub(crate) fn run_if_root() -> Result<()> {
    if !tools::is_root() {
        return run::skip(NEEDS_ROOT);
    }
    run(Program::Built)
}

/// Packages the program, and tests the results.
pub(crate) fn run(program: Program<'_>) -> Result<()> {
    ensure!(tools::is_root(), "{NEEDS_ROOT}");
    tools::require(&["bubblewrap", "helm", "ip", "pyyaml", "skopeo", "umoci"])?;
    let directory = tempfile::tempdir()?;
    let work = directory.path();
    let release = Release::of(program.for_tests()?)?;
    let artifacts = release.write(work)?;
    run_command(command("sh", &["-c", "sha256sum --check *.sha256"]).current_dir(work))?;
    let image = unpack_image(&release, &artifacts, work)?;
    run::all([
        archive_runs_the_demo(&release, &artifacts, &image, &work.join("archive")),
        image_runs_its_own_command(&image, &work.join("default")),
        pods::run(&release, &artifacts, &image, "store", &work.join("store")),
        pods::run(&release, &artifacts, &image, "sql", &work.join("sql")),
    ])
}

/// Returns a container with the image's own user, variables and command.
fn unpack_image(release: &Release, artifacts: &Artifacts, work: &Path) -> Result<Container> {
    let tool = |name, arguments: &[&str]| run_command(command(name, arguments).current_dir(work));
    let source = format!("{}:{}", artifacts.image.display(), release.image_name());
    // The archive has an index for Docker beside that of the OCI. skopeo verifies the hashes of both.
    tool("skopeo", &["copy", "--quiet", &format!("docker-archive:{source}"), "dir:as-docker"])?;
    tool("skopeo", &["copy", "--quiet", &format!("oci-archive:{source}"), "oci:layout:quorate"])?;
    tool("umoci", &["unpack", "--image", "layout:quorate", "bundle"])?;

    let files = work.join("bundle/rootfs");
    for path in [
        "etc/ssl/certs/ca-certificates.crt",
        "usr/share/doc/libc6/copyright",
        "usr/share/doc/quorate/DEBIAN-SOURCES",
        "usr/share/doc/quorate/THIRD-PARTY-LICENSES",
    ] {
        ensure!(files.join(path).is_file(), "the image lacks /{path}");
    }
    let config: Value = serde_json::from_slice(&fs::read(work.join("bundle/config.json"))?)?;
    let process = &config["process"];
    Ok(Container {
        root: files,
        user: process["user"]["uid"].as_u64().context("the image has no user")?,
        group: process["user"]["gid"].as_u64().context("the image has no group")?,
        variables: serde_json::from_value(process["env"].clone())?,
        command: serde_json::from_value(process["args"].clone())?,
        mounts: Vec::new(),
    })
}

/// Uses the image only as a plain Debian without Rust, and hides its program.
fn archive_runs_the_demo(
    release: &Release,
    artifacts: &Artifacts,
    image: &Container,
    work: &Path,
) -> Result<()> {
    let mut host = image.for_user(container::UNPRIVILEGED, container::UNPRIVILEGED);
    host.variables =
        vec![format!("PATH=/opt/{}:/usr/bin:/bin", release.name()), "HOME=/tmp".to_owned()];
    host.mount_empty(&work.join("tmp"), "/tmp")?;
    host.mount_empty(&work.join("hidden"), "/usr/local/bin")?;
    host.mount_empty(&work.join("opt"), "/opt")?;
    run_command(command("tar", &["xzf"]).arg(&artifacts.archive).current_dir(work.join("opt")))?;
    for path in ["book/index.html", "book/LICENSES.txt", "deploy/sql/alerts.yaml", "NOTICE"] {
        let file = work.join("opt").join(release.name()).join(path);
        ensure!(file.is_file(), "the archive lacks {path}");
    }
    host.write_scripts(&work.join("host"))?;
    run_script("demo.sh", &["host/exec", "quorate"], work)
}

fn image_runs_its_own_command(image: &Container, work: &Path) -> Result<()> {
    let mut member = image.for_user(image.user, image.group);
    member.mount_empty(&work.join("data"), "/var/lib/quorate")?;
    member.mount_empty(&work.join("tmp"), "/tmp")?;
    member.write_scripts(&work.join("member"))?;
    run_script("member.sh", &[], work)
}

/// Runs a script of `xtask/release` in the directory `work`. After a failure, prints its `*.log` files.
fn run_script(name: &str, arguments: &[&str], work: &Path) -> Result<()> {
    let mut script = Command::new("timeout");
    script.args([SCRIPT_SECONDS_MAX, "bwrap", "--dev-bind", "/", "/", "--proc", "/proc"]);
    script.args(["--unshare-net", "--unshare-pid", "--die-with-parent", "bash", "-eu"]);
    script.arg(root().join("xtask/release").join(name)).args(arguments);
    // Variables could lead commands to the user's own cluster or files.
    script.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", work);
    let result = run_command(script.current_dir(work));
    for file in fs::read_dir(work)?.filter(|_| result.is_err()) {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let log = files::read(&path)?;
            let lines = Vec::from_iter(log.lines());
            let end = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            eprintln!("--- {}\n{end}", path.display());
        }
    }
    result
}

//! Builds the image of `deploy/Containerfile` without a container engine or a registry.
//!
//! mmdebstrap installs the base from Debian's packages, and runs each instruction in it as a hook.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::containerfile::{self, Stage, Step};
use super::{NOTICES, Release, oci};
use crate::run::{command, quote, root, run_command};
use crate::{files, tools};

const MIRROR: &str = "http://deb.debian.org";
const DOCUMENTS: &str = "/usr/share/doc/quorate";
/// Leaves out what Debian's slim image lacks, but keeps the licences.
const SLIM: [&str; 5] = [
    "path-exclude=/usr/share/doc/*",
    "path-include=/usr/share/doc/*/copyright",
    "path-exclude=/usr/share/info/*",
    "path-exclude=/usr/share/locale/*",
    "path-exclude=/usr/share/man/*",
];
/// The GPL and LGPL require directions to the sources of the exact versions.
const LIST_SOURCES: &str = "\
    echo 'This image contains packages of Debian. Their licences are in /usr/share/doc/*/copyright.'; \
    echo 'Their sources are at https://snapshot.debian.org/package/NAME/VERSION/ for each line below.'; \
    dpkg-query --show --showformat '${source:Package} ${source:Version}\\n' | sort -u";
/// These describe the building host, or the time of the build.
const REMOVED: &str =
    "/etc/hostname /etc/resolv.conf /var/cache/ldconfig/aux-cache /var/cache/debconf/*-old";

pub(super) fn pack(release: &Release) -> Result<Vec<u8>> {
    tools::require(&["mmdebstrap"])?;
    let stage = Stage::parse(&files::read(containerfile::PATH)?)?;
    let work = tempfile::tempdir()?;
    let (notices, layer) = (work.path().join(NOTICES), work.path().join("layer.tar"));
    files::write(&notices, &release.notices)?;

    let mut hooks = Vec::from_iter(stage.steps.iter().flat_map(|step| match step {
        Step::Run { script } => vec![inside(script)],
        Step::Copy { from, to } => copy(&root().join(from), to, "644"),
        Step::CopyProgram { to } => copy(&release.program, to, "755"),
    }));
    hooks.extend(copy(&notices, &format!("{DOCUMENTS}/{NOTICES}"), "644"));
    hooks.push(inside(&format!("({LIST_SOURCES}) >{DOCUMENTS}/DEBIAN-SOURCES")));
    hooks.push(inside(&format!("rm -f {REMOVED}")));
    // This fails if the program needs a later C library than the image has.
    hooks.push(inside("quorate --version"));

    // The container runtime supplies the devices.
    let mut mmdebstrap = command("mmdebstrap", &["--variant=apt", "--skip=output/dev"]);
    mmdebstrap.args(SLIM.map(|option| format!("--dpkgopt={option}")));
    mmdebstrap.args(hooks.iter().map(|hook| format!("--customize-hook={hook}")));
    mmdebstrap.arg(&stage.suite).arg(&layer).args(sources(&stage.suite));
    mmdebstrap.env("SOURCE_DATE_EPOCH", release.committed.to_string());
    run_command(mmdebstrap.stdin(std::process::Stdio::null()))
        .context("cannot build the image: see docs/internals/release.md#the-image")?;
    oci::pack(release, &stage, &fs::read(layer)?)
}

/// A hook that runs a script in the image.
fn inside(script: &str) -> String {
    format!("chroot \"$1\" env PATH={} sh -ec {}", oci::SEARCH_PATH, quote(script))
}

/// The hooks that copy a file. In a user namespace, only `upload` can read the user's own files.
fn copy(from: &Path, to: &str, mode: &str) -> Vec<String> {
    let to = quote(to);
    vec![
        inside(&format!("mkdir -p \"$(dirname {to})\"")),
        format!("upload {} {to}", quote(&from.to_string_lossy())),
        inside(&format!("chmod {mode} {to}")),
    ]
}

/// The sources of Debian's own image. They stay in ours, so a mirror of the host would publish its address.
fn sources(suite: &str) -> [String; 3] {
    [
        format!("deb {MIRROR}/debian {suite} main"),
        format!("deb {MIRROR}/debian {suite}-updates main"),
        format!("deb {MIRROR}/debian-security {suite}-security main"),
    ]
}

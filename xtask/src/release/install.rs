//! Tests the two ways to get Quorate through Cargo. Both compile outside the repository, without its
//! settings and its build directory.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::run_script;
use crate::program::target_directory;
use crate::run::{cargo, cargo_command, root, run_command};
use crate::{files, tools, workspace};

const COUNTER: &str = "crates/quorate/examples/counter.rs";

/// Installs the program from the latest commit of the current branch, and runs the demo.
pub(crate) fn from_git() -> Result<()> {
    tools::require(&["bubblewrap"])?;
    let directory = tempfile::tempdir()?;
    let work = directory.path();
    let mut install =
        cargo_command("install --debug --locked --root installed quorate-server --git");
    install.arg(format!("file://{}", root().display()));
    run_command(install.env("CARGO_TARGET_DIR", work.join("target")).current_dir(work))?;
    run_script("demo.sh", &["installed/bin/quorate"], work)
}

/// Builds the library's counter in a new project from the packaged crates alone, and runs it.
pub(crate) fn from_packages() -> Result<()> {
    tools::require(&["bubblewrap"])?;
    let directory = tempfile::tempdir()?;
    let work = directory.path();
    // The packages have the version of this crate.
    let version = env!("CARGO_PKG_VERSION");
    let mut manifest = format!(
        "[package]\nname = \"counter\"\nedition = \"2024\"\n\n\
         [dependencies]\nquorate = \"={version}\"\n\n[patch.crates-io]\n"
    );
    for name in package()? {
        let folder = format!("{name}-{version}");
        let packaged = target_directory().join(format!("package/{folder}.crate"));
        unpack(&packaged, work)?;
        manifest += &format!("{name} = {{ path = \"../{folder}\" }}\n");
    }
    let project = work.join("counter");
    files::write(&project.join("Cargo.toml"), manifest)?;
    files::write(&project.join("src/main.rs"), files::read(COUNTER)?)?;
    // Offline, no registry can supply a crate in place of ours. The other crates are the locked ones.
    files::write(&project.join("Cargo.lock"), files::read("Cargo.lock")?)?;
    cargo("fetch --locked --target host-tuple")?;
    let mut build = cargo_command("build --offline --quiet");
    run_command(build.env("CARGO_TARGET_DIR", work.join("target")).current_dir(project))?;
    run_script("counter.sh", &["target/debug/counter"], work)
}

/// Creates the packages as for publication, without building them again. Returns their names.
pub(crate) fn package() -> Result<Vec<String>> {
    let packages = workspace::packages()?.into_iter();
    let published = packages.filter(|package| package.folder.starts_with("crates/"));
    let names = Vec::from_iter(published.map(|package| package.name));
    let mut cargo = cargo_command("package --no-verify --exclude-lockfile --allow-dirty --quiet");
    run_command(cargo.args(names.iter().flat_map(|name| ["-p", name])))?;
    Ok(names)
}

fn unpack(packaged: &Path, directory: &Path) -> Result<()> {
    let file = fs::File::open(packaged).with_context(|| packaged.display().to_string())?;
    Ok(tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(directory)?)
}

//! Makes the files of a release: the archive, the container image and the Helm chart.
//!
//! The same commit and program give the same bytes. The image also depends on the versions of Debian's
//! packages.

mod archive;
mod chart;
mod containerfile;
mod image;
mod notices;
mod oci;
mod tarball;

use std::env::consts::{ARCH, OS};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::files;
use crate::program::{self, Program};
use crate::run::output;

/// The name of the file with the licences of the crates in the program.
const NOTICES: &str = "THIRD-PARTY-LICENSES";

/// What the files of a release have in common.
pub(crate) struct Release {
    program: PathBuf,
    pub(crate) version: String,
    /// The time of the commit, in seconds since 1970. All files get it.
    committed: u64,
    /// The text of [`NOTICES`].
    notices: String,
}

/// The paths of the written files. Each has its checksum beside it.
pub(crate) struct Artifacts {
    pub(crate) archive: PathBuf,
    pub(crate) chart: PathBuf,
    pub(crate) image: PathBuf,
}

/// Writes the files to `target/archives`.
pub(crate) fn run(program: Program<'_>) -> Result<()> {
    let release = Release::of(program.for_release()?)?;
    release.write(&program::target_directory().join("archives")).map(drop)
}

impl Release {
    pub(crate) fn of(program: PathBuf) -> Result<Self> {
        let committed = output("git", &["log", "-1", "--no-show-signature", "--format=%ct"])?;
        let (version, committed) = (version(&program)?, committed.trim().parse()?);
        Ok(Self { program, version, committed, notices: notices::collect()? })
    }

    /// The name under which the image loads. Container runtimes would look for a name without a host
    /// in a public registry, where the project has no address.
    pub(crate) fn image_name(&self) -> String {
        format!("localhost/quorate:{}", self.version)
    }

    /// The folder in the archive.
    pub(crate) fn name(&self) -> String {
        format!("quorate-{}-{OS}-{ARCH}", self.version)
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<Artifacts> {
        let write = |file: String, content: Vec<u8>| -> Result<PathBuf> {
            // The format of `sha256sum --check`.
            let checksum = format!("{}  {file}\n", tarball::sha256(&content));
            let path = folder.join(&file);
            files::write(&path, content)?;
            files::write(&folder.join(format!("{file}.sha256")), checksum)?;
            println!("wrote {} and its .sha256", path.display());
            Ok(path)
        };
        Ok(Artifacts {
            archive: write(format!("{}.tar.gz", self.name()), archive::pack(self)?)?,
            // Helm's repositories expect this name.
            chart: write(format!("quorate-{}.tgz", self.version), chart::pack(self)?)?,
            image: write(format!("{}.oci.tar", self.name()), image::pack(self)?)?,
        })
    }
}

fn version(program: &Path) -> Result<String> {
    let text = program::output(program, &["--version"])?;
    let version = text.strip_prefix("quorate ").and_then(|rest| rest.split_whitespace().next());
    version.map(str::to_owned).with_context(|| format!("{} is not quorate", program.display()))
}

//! Runs commands in the unpacked files of the image, with bubblewrap in place of a container runtime.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::files;
use crate::run::quote;

/// The user and group without any rights in Debian.
pub(super) const UNPRIVILEGED: u64 = 65534;

/// Has no capabilities, and can write only to its mounts.
#[derive(Clone)]
pub(super) struct Container {
    pub(super) root: PathBuf,
    pub(super) user: u64,
    pub(super) group: u64,
    /// Each is `NAME=VALUE`.
    pub(super) variables: Vec<String>,
    pub(super) command: Vec<String>,
    pub(super) mounts: Vec<Mount>,
}

#[derive(Clone)]
pub(super) struct Mount {
    source: PathBuf,
    target: String,
}

impl Container {
    pub(super) fn for_user(&self, user: u64, group: u64) -> Self {
        Self { user, group, ..self.clone() }
    }

    /// Creates a directory as Kubernetes does for `fsGroup`, and mounts it.
    pub(super) fn mount_empty(&mut self, source: &Path, target: &str) -> Result<()> {
        fs::create_dir_all(source)?;
        self.give_to_group(source, 0o2770)?;
        fs::create_dir_all(self.root.join(target.trim_start_matches('/')))?;
        self.mount(source, target);
        Ok(())
    }

    pub(super) fn mount(&mut self, source: &Path, target: &str) {
        self.mounts.push(Mount { source: source.to_owned(), target: target.to_owned() });
    }

    pub(super) fn give_to_group(&self, path: &Path, mode: u32) -> Result<()> {
        chown(path, None, Some(self.group.try_into()?))?;
        Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
    }

    /// Writes `exec`, which runs its arguments in the container, and `start`, which runs the command.
    pub(super) fn write_scripts(&self, folder: &Path) -> Result<()> {
        let path = |path: &Path| quote(&path.to_string_lossy());
        let words = |words: &[String]| Vec::from_iter(words.iter().map(|it| quote(it))).join(" ");
        let bind =
            |mount: &Mount| format!(" --bind {} {}", path(&mount.source), quote(&mount.target));
        let enter = format!(
            "#!/bin/sh\nexec bwrap --bind {} / --proc /proc --dev /dev{} --remount-ro / --chdir / \
             setpriv --reuid={} --regid={} --clear-groups --bounding-set=-all --inh-caps=-all env -i {}",
            path(&self.root),
            String::from_iter(self.mounts.iter().map(bind)),
            self.user,
            self.group,
            words(&self.variables),
        );
        for (name, arguments) in [("exec", "\"$@\"".to_owned()), ("start", words(&self.command))] {
            files::write(&folder.join(name), format!("{enter} {arguments}\n"))?;
            fs::set_permissions(folder.join(name), Permissions::from_mode(0o755))?;
        }
        Ok(())
    }
}

//! Replaces this process with Envoy.

use std::io::{self, Seek as _, Write as _};
use std::os::fd::{AsRawFd as _, IntoRawFd as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

/// With one of these arguments, the user decides about hot restarts.
const HOT_RESTART_ARGUMENTS: [&str; 7] = [
    "--base-id",
    "--disable-hot-restart",
    "--drain-time-s",
    "--hot-restart-version",
    "--parent-shutdown-time-s",
    "--restart-epoch",
    "--use-dynamic-base-id",
];

/// Such as `1.40.2`. `None` if the program is missing, or is a script that prints something else.
pub(super) fn version(program: &str) -> Option<String> {
    let mut envoy = Command::new(program);
    let output = envoy.arg("--version").env_remove("CONSUL_HTTP_TOKEN").output().ok()?;
    // As in `envoy  version: COMMIT/1.40.2/Clean/RELEASE/BoringSSL`.
    let text = String::from_utf8_lossy(&output.stdout);
    Some(text.split_once("version: ")?.1.split('/').nth(1)?.to_owned())
}

/// Leaves a file without a name open for Envoy, and returns the path under which Envoy finds it.
pub(super) fn inherited(text: &str) -> io::Result<String> {
    let mut file = tempfile::tempfile()?;
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    // SAFETY: `file` keeps the descriptor open, and this call only clears its flag close-on-exec.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETFD, 0) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(format!("/dev/fd/{}", file.into_raw_fd()))
}

/// The bootstrap contains the token, so its file has no name.
pub(super) fn exec(program: &str, bootstrap: &str, arguments: &[String]) -> io::Result<!> {
    let mut envoy = Command::new(program);
    envoy.arg("--config-path").arg(inherited(bootstrap)?);
    // Otherwise a second Envoy on this host would collide with the first.
    let is_decided =
        |argument: &String| HOT_RESTART_ARGUMENTS.iter().any(|name| argument.starts_with(name));
    if !arguments.iter().any(is_decided) {
        envoy.arg("--disable-hot-restart");
    }
    Err(envoy.args(arguments).env_remove("CONSUL_HTTP_TOKEN").exec())
}

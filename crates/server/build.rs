//! Tells an optimised program which commit it is built from, in the variable `QUORATE_COMMIT`.

use std::path::Path;
use std::process::Command;

/// The repository, seen from this package.
const ROOT: &str = "../..";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Otherwise every commit would rebuild the server and its tests.
    let is_optimised = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = is_optimised.then(commit).flatten().unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=QUORATE_COMMIT={commit}");
}

/// `None` without git, and outside a clone of the repository, for example in an unpacked archive.
fn commit() -> Option<String> {
    // Git would also find a foreign repository in a directory above.
    if !Path::new(ROOT).join(".git").exists() {
        return None;
    }
    // The first file changes when another branch is checked out, the second with each commit. Cargo
    // would run this program at every build if it watched a file that does not exist.
    for name in ["HEAD", "logs/HEAD"] {
        let path = Path::new(ROOT).join(git(&["rev-parse", "--git-path", name])?);
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

/// The output of a git command in the repository; `None` if it fails.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg(ROOT).args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

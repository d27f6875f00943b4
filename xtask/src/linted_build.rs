//! Builds and lints in one pass, with `.cargo/rustc-wrapper`.
//!
//! Clippy is the compiler with further checks. A separate `cargo clippy` would repeat most of the
//! compiler's work, and check every dependency again.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::program::target_directory;
use crate::{run, tools};

/// While this file is in `target/debug`, the wrapper compiles with clippy.
const LINT_MARKER: &str = ".lint";
/// Clippy, unlike rustc, names this variable among the inputs of a crate.
const CLIPPY_INPUT: &str = "env-dep:CLIPPY_ARGS";

/// The executable of a package's unit tests, or of one integration test.
pub(crate) struct TestProgram {
    /// The name of its target.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// The folder of its package, in which it runs.
    pub(crate) directory: PathBuf,
}

/// What Cargo has reported about a build. It repeats the warnings of crates that were up to date.
#[derive(Default)]
struct Report {
    /// A library and its unit tests give the same ones.
    diagnostics: BTreeSet<String>,
    tests: Vec<TestProgram>,
}

impl Report {
    fn read(&mut self, message: &Value) {
        if let Some(text) = message["message"]["rendered"].as_str()
            && self.diagnostics.insert(text.to_owned())
        {
            eprint!("{text}");
        }
        if message["profile"]["test"] == true
            && let Some(path) = message["executable"].as_str()
            && let Some(name) = message["target"]["name"].as_str()
            && let Some(manifest) = message["manifest_path"].as_str()
        {
            let directory = PathBuf::from(manifest).with_file_name("");
            self.tests.push(TestProgram { name: name.to_owned(), path: path.into(), directory });
        }
    }
}

/// Builds the programs, examples and tests of the packages that these options of Cargo select.
///
/// # Errors
/// The compiler or clippy has reported an error or a warning, now or in an earlier build.
pub(crate) fn with_lints(packages: &str) -> Result<Vec<TestProgram>> {
    enable_lints()?;
    // `--lib` adds the libraries that nothing uses yet. With `-p features` it would build all crates.
    let libraries = if packages == "--workspace" { "--lib" } else { "" };
    let mut cargo = run::cargo_command(&format!(
        "build {packages} {libraries} --bins --examples --tests --keep-going --message-format json"
    ));
    let mut cargo = cargo.stdout(Stdio::piped()).spawn().context("cannot run cargo")?;
    let mut report = Report::default();
    for line in BufReader::new(cargo.stdout.take().expect("it is piped")).lines() {
        // A procedural macro may print other text.
        if let Ok(message) = serde_json::from_str(&line?) {
            report.read(&message);
        }
    }
    ensure!(cargo.wait()?.success(), "the build has failed");
    ensure!(report.diagnostics.is_empty(), "the build has warnings");
    report.tests.iter().try_for_each(ensure_was_linted)?;
    Ok(report.tests)
}

/// Another wrapper or another layout of `target` would switch the lints off without an error.
fn ensure_was_linted(test: &TestProgram) -> Result<()> {
    let inputs = fs::read_to_string(test.path.with_extension("d")).unwrap_or_default();
    ensure!(
        inputs.contains(CLIPPY_INPUT),
        "clippy has not seen {}: remove your settings of rustc-workspace-wrapper, target-dir and \
         build-dir, and delete target/debug/{LINT_MARKER}",
        test.path.display()
    );
    Ok(())
}

/// Makes all later builds of the profile `dev` lint. This can delete the file of this program.
pub(crate) fn enable_lints() -> Result<()> {
    tools::require(&["clippy"])?;
    // Cargo would not notice that these change the lints: the version of Rust, and a new clippy.toml.
    let list = ["ls-files", "--cached", "--others", "--exclude-standard", "*clippy.toml"];
    let files = run::output("git", &list)?;
    let settings = BTreeSet::from_iter(files.lines().chain([env!("CARGO_PKG_RUST_VERSION")]));
    let settings = Vec::from_iter(settings).join("\n");

    let marker = target_directory().join("debug").join(LINT_MARKER);
    if fs::read_to_string(&marker).is_ok_and(|linted_with| linted_with == settings) {
        return Ok(());
    }
    println!("deleting our crates and programs from target/debug, to compile them with lints");
    run::cargo("clean --quiet --workspace --profile dev")?;
    fs::write(&marker, settings).with_context(|| format!("cannot write {}", marker.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::process::Command;

    use serde_json::json;

    use super::*;

    /// Runs the wrapper with compilers that print their command line, and returns that.
    fn compile(target: &Path, profile: &str) -> String {
        let output = target.join(profile).join("build/a/1/out");
        fs::create_dir_all(&output).unwrap();
        let mut wrapper = Command::new(run::root().join(".cargo/rustc-wrapper"));
        wrapper.args(["echo", "--crate-name", "a", "-C", "extra-filename=-1", "--out-dir"]);
        wrapper.arg(&output);
        wrapper.env("PATH", format!("{}:{}", target.display(), std::env::var("PATH").unwrap()));
        let ended = wrapper.env_remove("CARGO_INCREMENTAL").output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8(ended.stdout).unwrap()
    }

    #[test]
    fn only_dev_is_linted_and_from_the_second_time_incremental() {
        let target = tempfile::Builder::new().prefix("a space").tempdir().unwrap();
        let target = target.path();
        let clippy = target.join("clippy-driver");
        fs::write(&clippy, "#!/bin/sh\necho linted \"$@\"\n").unwrap();
        fs::set_permissions(&clippy, fs::Permissions::from_mode(0o755)).unwrap();

        for profile in ["debug", "release"] {
            let first = compile(target, profile);
            assert!(!first.contains("linted") && !first.contains("incremental="), "{first}");

            fs::write(target.join(profile).join(LINT_MARKER), "").unwrap();
            let inputs = "a: a.rs Cargo.toml a/Cargo.toml\n";
            fs::write(target.join(profile).join("build/a/1/out/a-1.d"), inputs).unwrap();
            let second = compile(target, profile);
            assert_eq!(second.contains("linted"), profile == "debug", "{second}");
            assert_eq!(second.contains("incremental="), profile == "debug", "{second}");
        }
        let inputs = fs::read_to_string(target.join("debug/build/a/1/out/a-1.d")).unwrap();
        assert_eq!(inputs, "a: a.rs a/Cargo.toml\n");
    }

    #[test]
    fn a_report_has_each_warning_once_and_only_test_programs() {
        let mut report = Report::default();
        for is_test in [false, true] {
            report.read(&json!({"message": {"rendered": "warning: unused"}}));
            report.read(&json!({
                "profile": {"test": is_test},
                "executable": "/target/a",
                "target": {"name": "a"},
                "manifest_path": "/crates/a/Cargo.toml",
            }));
        }
        assert_eq!(report.diagnostics.len(), 1);
        let directories = Vec::from_iter(report.tests.iter().map(|test| &test.directory));
        assert_eq!(directories, [Path::new("/crates/a")]);
    }
}

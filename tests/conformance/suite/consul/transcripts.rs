//! Runs the commands of `consul` as a user does, and compares their output with `transcripts/`.
//!
//! Each file runs in one shell, against a new server named `s`. Its lines are:
//!
//! - `$ COMMAND`, then the command's standard output, `! ` before each line of its standard error,
//!   and `? STATUS` unless that is 0. An ellipsis stands for any text within a line.
//! - `# agent: HCL` for a setting of the server. The shell's token is `root`, if a setting names it.
//! - `# differs: REASON` before a command for which Consul 1.8.7 prints something else.
//! - `# COMMENT`.
//!
//! To check the files themselves, set `TRANSCRIPT_CLIENT` to the path of Consul 1.8.7.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};

use testkit::process::{Process, program, until};

use super::fleet::Host;

const ANY_TEXT: char = '\u{2026}';
/// `eventually COMMAND` repeats a command until it succeeds, or the test's directory is gone.
const PRELUDE: &str = "eventually() { until eval \"$1\" >/dev/null 2>&1; do [ -d \"$RESULTS\" ] || exit; sleep .02; done; }\n";

macro_rules! transcripts {
    ($($name:ident)*) => {$(
        #[tokio::test]
        async fn $name() {
            check(include_str!(concat!("transcripts/", stringify!($name), ".txt"))).await;
        }
    )*};
}

transcripts! {
    acl_bootstrap
    acl_logins
    acl_policies
    acl_templates
    acl_tokens
    config
    connect_ca
    connection
    discovery
    intentions
    keys
    locks
    operations
    tls
    watches
}

struct Step<'a> {
    command: &'a str,
    expected: Vec<&'a str>,
    differs: bool,
}

fn steps(transcript: &str) -> Vec<Step<'_>> {
    let (mut steps, mut differs) = (Vec::<Step<'_>>::new(), false);
    for line in transcript.lines() {
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step {
                command,
                expected: Vec::new(),
                differs: std::mem::take(&mut differs),
            });
        } else if line.starts_with("# ") {
            differs |= line.starts_with("# differs: ");
        } else if let Some(step) = steps.last_mut() {
            step.expected.push(line);
        }
    }
    steps
}

fn matches(pattern: &str, line: &str) -> bool {
    let Some((literal, rest)) = pattern.split_once(ANY_TEXT) else { return pattern == line };
    let Some(line) = line.strip_prefix(literal) else { return false };
    (0..=line.len()).filter_map(|start| line.get(start..)).any(|tail| matches(rest, tail))
}

impl Step<'_> {
    /// Ignores blank lines at the end, and spaces at the end of a line.
    fn accepts(&self, printed: &str) -> bool {
        let expected = self.expected.join("\n");
        let [expected, printed] = [&*expected, printed]
            .map(|text| Vec::from_iter(text.trim_end().lines().map(str::trim_end)));
        expected.len() == printed.len()
            && expected.iter().zip(printed).all(|(pattern, line)| matches(pattern, line))
    }
}

/// Waits until a step has ended, and returns what it printed in the notation of a transcript.
async fn printed(results: &Path, number: usize, command: &str) -> String {
    let read = |part: &str| {
        let bytes = std::fs::read(results.join(format!("{number}.{part}"))).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    };
    until(command, async || read("status").ends_with('\n')).await;
    let mut text = read("out");
    text.extend(read("err").lines().map(|line| format!("! {line}\n")));
    if read("status") != "0\n" {
        text += &format!("? {}", read("status"));
    }
    text
}

async fn start(settings: &str, token: &str) -> Host {
    let mut host = Host::start("s", &format!("server = true, bootstrap = true\n{settings}"));
    host.client = host.client.with(token);
    if token.is_empty() && settings.contains("deny") {
        host.client.until("catalog/nodes", "", serde_json::json!([])).await;
    } else {
        host.until_healthy("s").await;
    }
    host
}

async fn check(transcript: &str) {
    let settings = transcript.lines().filter_map(|line| line.strip_prefix("# agent: "));
    let settings = Vec::from_iter(settings).join("\n");
    let token = if settings.contains("\"root\"") { "root" } else { "" };
    let (host, steps) = (start(&settings, token).await, steps(transcript));
    let [results, home] = ["results", "home"].map(|name| host.path(name));
    std::fs::create_dir(&results).and_then(|()| std::fs::create_dir(&home)).unwrap();
    let foreign = std::env::var_os("TRANSCRIPT_CLIENT").map(PathBuf::from);
    let client = foreign.as_deref().unwrap_or(testkit::program_path());
    std::os::unix::fs::symlink(client, results.join("consul")).unwrap();

    let mut script = PRELUDE.to_owned();
    for (number, Step { command, .. }) in steps.iter().enumerate() {
        let file = format!("\"$RESULTS\"/{number}");
        script += &format!("{{ {command}\n}} >{file}.out 2>{file}.err; echo $? >{file}.status\n");
    }
    let mut shell = program(Path::new("bash"));
    shell.args(["-c", &script]).current_dir(home).env_clear().env("RESULTS", &results);
    shell.env("PATH", format!("{}:{}", results.display(), std::env::var("PATH").unwrap()));
    shell.env("CONSUL_HTTP_ADDR", &host.client.address).env("CONSUL_HTTP_TOKEN", token);
    std::fs::write(host.path("consul.snap"), include_bytes!("consul-1.8.7.snap")).unwrap();
    let _group = Group(Process::start(shell.process_group(0)));

    let mut mismatches = 0;
    for (number, step) in steps.iter().enumerate() {
        let printed = printed(&results, number, step.command).await;
        if !(step.accepts(&printed) || step.differs && foreign.is_some()) {
            println!(
                "$ {}\n{}\n--- but it printed:\n{printed}",
                step.command,
                step.expected.join("\n")
            );
            mismatches += 1;
        }
    }
    assert_eq!(mismatches, 0, "commands with another output");
}

/// A shell whose background jobs end with it.
struct Group(Process);

impl Drop for Group {
    fn drop(&mut self) {
        // SAFETY: killpg has no memory effects. The shell has not been waited for, so the ID is its own.
        unsafe { libc::killpg(self.0.id().cast_signed(), libc::SIGKILL) };
    }
}

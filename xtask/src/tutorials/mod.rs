//! Runs the commands of the manual's tutorials, and compares their output with the pages.
//!
//! A page in one of [`FOLDERS`] is tested if its first line is `<!-- tested -->`. Its `sh` blocks run in
//! order, in one bash with `set -e`, in an empty directory, with `quorate` and the examples in `PATH`.
//! A `text` block directly after an `sh` block lists lines that this block must print.

mod expectation;
mod page;
mod processes;
mod session;

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::program::Program;
use crate::run::{self, root};
use page::{MARKER, Step};
use session::{Ending, Transcript};

const FOLDERS: [&str; 2] = ["docs/start", "docs/embedding"];
const PAGE_LIMIT: Duration = Duration::from_secs(3 * 60);
/// Where the commands for etcd's API and for Consul's connect by default.
const DEFAULT_ENDPOINTS: [&str; 2] = ["127.0.0.1:2379", "127.0.0.1:8500"];

/// Runs all tested pages, also after one has failed.
pub(crate) fn run(program: Program<'_>) -> Result<()> {
    crate::tools::require(&["curl", "envoy", "openssl", "postgresql", "python"])?;
    let pages = FOLDERS.iter().map(|folder| tested_pages(&root().join(folder)));
    let pages = pages.collect::<Result<Vec<_>>>()?.concat();
    run::cargo("build --quiet --workspace --example http_service --example shards")?;
    let program = program.for_tests()?;
    let mut failed = 0;
    for path in &pages {
        DEFAULT_ENDPOINTS.into_iter().try_for_each(ensure_is_free)?;
        let name = path.strip_prefix(root())?.to_string_lossy();
        println!("==> {name}");
        let began = Instant::now();
        match test_page(&name, &fs::read_to_string(path)?, &program, PAGE_LIMIT) {
            Ok(()) => println!("    {:.1} s", began.elapsed().as_secs_f64()),
            Err(error) => {
                println!("{error:#}");
                failed += 1;
            }
        }
    }
    ensure!(failed == 0, "{failed} of {} tutorials failed", pages.len());
    Ok(())
}

fn tested_pages(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for entry in
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?
    {
        let path = entry?.path();
        let is_page = path.extension().is_some_and(|extension| extension == "md");
        if is_page && fs::read_to_string(&path)?.lines().next() == Some(MARKER) {
            pages.push(path);
        }
    }
    ensure!(!pages.is_empty(), "no page in {} begins with `{MARKER}`", folder.display());
    pages.sort();
    Ok(pages)
}

fn ensure_is_free(endpoint: &str) -> Result<()> {
    ensure!(
        !TcpListener::bind(endpoint).is_err_and(|it| it.kind() == ErrorKind::AddrInUse),
        "a server listens on {endpoint}: stop it, since a tutorial could change its data"
    );
    Ok(())
}

fn test_page(name: &str, text: &str, program: &Path, limit: Duration) -> Result<()> {
    let steps = page::steps(text).with_context(|| name.to_owned())?;
    let transcript = session::run(&steps, program, limit).with_context(|| name.to_owned())?;
    let Some(Failure { line, reason, output }) = first_failure(&steps, &transcript) else {
        return Ok(());
    };
    let output = if output.is_empty() { "(nothing)" } else { output.trim_end() };
    bail!("{name}:{line}: {reason}. The block printed:\n{output}");
}

struct Failure<'a> {
    line: usize,
    reason: String,
    output: &'a str,
}

/// Wrong output comes first, because it often explains why a later command fails.
fn first_failure<'a>(steps: &[Step<'_>], transcript: &'a Transcript) -> Option<Failure<'a>> {
    let Transcript { outputs, ending } = transcript;
    let last = outputs.len().saturating_sub(1);
    let completed = if *ending == Ending::Completed { outputs.len() } else { last };
    for (step, output) in steps.iter().zip(&outputs[..completed]) {
        let mut expected = step.expected.iter();
        if let Some(missing) = expected.find(|line| !expectation::is_met(line.text, output)) {
            let reason = format!("no line of the output matches `{}`", missing.text);
            return Some(Failure { line: missing.number, reason, output });
        }
    }
    let (fence, output) = (steps[last].fence, outputs.last().map_or("", String::as_str));
    let (line, reason) = match *ending {
        Ending::Completed => return None,
        Ending::Exited { status, line } => {
            (line.unwrap_or(fence), format!("the shell exited with status {status}"))
        }
        Ending::TimedOut(limit) => (fence, format!("the page took longer than {limit:?}")),
    };
    Some(Failure { line, reason, output })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests a page with `echo` in the place of `quorate`. Its first block begins in line 2.
    fn test_within(limit: Duration, blocks: &str) -> Result<(), String> {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("echo");
        std::os::unix::fs::symlink("/bin/echo", &program).unwrap();
        let result = test_page("a.md", &format!("{MARKER}\n{blocks}"), &program, limit);
        result.map_err(|error| format!("{error:#}"))
    }

    fn test(blocks: &str) -> Result<(), String> {
        test_within(PAGE_LIMIT, blocks)
    }

    #[test]
    fn blocks_share_a_shell_in_an_empty_directory() {
        let page = "```sh\ntest -z \"$(ls -A)\"\nkey=a\n```\n```sh\nquorate got $key >&2\n```\n\n\
            ```text\ngot a\n```\n";
        assert_eq!(test(page), Ok(()));
    }

    #[test]
    fn a_failed_command_is_reported_with_its_line_and_output() {
        let page = "```sh\necho first\n```\n```sh\necho second\nsh -c 'exit 3'\necho third\n```\n";
        let expected = "a.md:7: the shell exited with status 3. The block printed:\nsecond";
        assert_eq!(test(page).unwrap_err(), expected);
    }

    #[test]
    fn a_failure_in_a_function_is_reported_with_its_line() {
        let error = test("```sh\nf() {\n  false\n}\nf\n```\n").unwrap_err();
        assert!(error.starts_with("a.md:4: "), "{error}");
    }

    #[test]
    fn the_output_of_another_block_does_not_count() {
        let page = "```sh\necho a\n```\n```sh\necho b\n```\n```text\nb\na\n```\n";
        let expected = "a.md:10: no line of the output matches `a`. The block printed:\nb";
        assert_eq!(test(page).unwrap_err(), expected);
    }

    #[test]
    fn a_page_that_exits_early_fails() {
        let error = test("```sh\nexit 0\n```\n```sh\nfalse\n```\n").unwrap_err();
        assert!(error.starts_with("a.md:2: the shell exited with status 0"), "{error}");
    }

    #[test]
    fn a_page_that_hangs_fails() {
        let error = test_within(Duration::from_secs(1), "```sh\nsleep 100\n```\n").unwrap_err();
        assert!(error.starts_with("a.md:2: the page took longer than 1s"), "{error}");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_failure_ends_background_processes_and_their_orphans() {
        let page = "```sh\nsleep 100 &\necho $!\n(setsid sleep 100 & echo $!)\nfalse\n```\n";
        let error = test(page).unwrap_err();
        let processes: Vec<u32> = error.lines().filter_map(|line| line.parse().ok()).collect();
        assert_eq!(processes.len(), 2, "{error}");
        for process in processes {
            // A process that has ended but is not yet reaped has no command line.
            let command = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
            assert_eq!(command, b"");
        }
    }

    #[test]
    fn only_marked_pages_are_tested_and_there_must_be_one() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a.md"), format!("# A\n{MARKER}\n")).unwrap();
        assert!(tested_pages(folder.path()).is_err());
        fs::write(folder.path().join("b.md"), format!("{MARKER}\n# B\n")).unwrap();
        assert_eq!(tested_pages(folder.path()).unwrap(), [folder.path().join("b.md")]);
    }
}

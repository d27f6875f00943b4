//! Kills a program together with the processes that it has started.

use std::path::Path;
use std::process::Command;

/// Kills a process and its descendants. Only Linux lists these; elsewhere, they continue.
pub(crate) fn kill_all(process: u32) {
    let mut all = vec![process.to_string()];
    let mut next = 0;
    while let Some(parent) = all.get(next) {
        let children = children(parent);
        all.extend(children);
        next += 1;
    }
    // Through a shell, because not every system has `kill` as a program. It reports processes that
    // have ended meanwhile, which is no error here.
    let _ = Command::new("sh").args(["-c", "kill -KILL \"$@\" 2>&-", "sh"]).args(all).status();
}

fn children(process: &str) -> Vec<String> {
    let threads = Path::new("/proc").join(process).join("task");
    let threads = std::fs::read_dir(threads).into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| list.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect()
}

#[test]
#[cfg(target_os = "linux")]
fn a_command_is_killed_with_what_it_started() {
    use std::io::Read;

    let mut script = Command::new("sh");
    script.args(["-c", "sleep 100000 & echo; wait"]).stdout(std::process::Stdio::piped());
    let mut script = script.spawn().unwrap();
    let mut pipe = script.stdout.take().unwrap();
    pipe.read_exact(&mut [0]).unwrap();
    kill_all(script.id());
    assert!(!script.wait().unwrap().success());
    // The pipe ends when no started process is left that could write to it.
    assert_eq!(pipe.read(&mut [0]).unwrap(), 0);
}

//! The limits that the system sets for a process.

use std::path::Path;

/// Raises the limit of open files to the maximum for this process, as Go's runtime does, and
/// returns it.
pub fn raise_file_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls only read or write `limit`.
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) != 0 {
            return 0;
        }
        let raised = libc::rlimit { rlim_cur: limit.rlim_max, ..limit };
        if libc::setrlimit(libc::RLIMIT_NOFILE, &raised) == 0 {
            limit = raised;
        }
    }
    limit.rlim_cur
}

/// The content of one of the system's files, if it has that file.
pub fn read_text(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// The lowest memory limit of this process's cgroups. `read` is [`read_text`], except in tests.
pub fn cgroup_memory(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    read(Path::new("/proc/self/cgroup"))?.lines().filter_map(|line| cgroup_limit(line, read)).min()
}

/// The lowest memory limit of a cgroup and its parents. The line has the form `ID:controllers:path`,
/// without controllers in version 2 (cgroups(7)).
fn cgroup_limit(line: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
    let (root, file) = match controllers {
        "" => ("/sys/fs/cgroup", "memory.max"),
        "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    let limit = |group| read(&Path::new(root).join(group).join(file))?.trim().parse().ok();
    Path::new(path).ancestors().filter_map(limit).min()
}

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
    let (root, files): (_, &[&str]) = match controllers {
        // Above `memory.high`, the kernel throttles the process until it is as good as dead.
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let groups = Path::new(path).ancestors().map(|group| Path::new(root).join(group));
    let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
    paths.filter_map(|path| read(&path)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lower_of_the_hard_limit_and_the_throttle_counts() {
        let limit = |max: &str, high: &str| {
            cgroup_memory(&|path| match path.to_str()? {
                "/proc/self/cgroup" => Some("0::/a.slice/b.service\n".to_owned()),
                "/sys/fs/cgroup/a.slice/b.service/memory.max" => Some(format!("{max}\n")),
                "/sys/fs/cgroup/a.slice/memory.high" => Some(format!("{high}\n")),
                _ => None,
            })
        };
        assert_eq!(limit("max", "100"), Some(100));
        assert_eq!(limit("200", "100"), Some(100));
        assert_eq!(limit("50", "100"), Some(50));
        assert_eq!(limit("max", "max"), None);
    }
}

//! Divides the files that the process may open. The storage stops the node if it cannot open one, so
//! clients must never take them all.

/// Each connection has a second handle, which shows that its client has gone.
const PER_CONNECTION: usize = 2;
/// Connections beyond the sessions: they log in, cancel, or are superusers' reserved sessions. Further
/// ones wait in the kernel.
const VISITORS_MIN: usize = 8;
const VISITORS_MAX: usize = 512;
/// The storage and the other ports get a quarter, and at least this many unless the limit is tiny.
const RESERVE_MIN: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Descriptors {
    pub(crate) sessions_max: usize,
    pub(crate) visitors_max: usize,
    pub(crate) temporary_files_max: usize,
}

impl Descriptors {
    pub(crate) fn divide(limit: usize) -> Self {
        let for_clients = limit - (limit / 4).max(RESERVE_MIN.min(limit / 2));
        let temporary_files_max = for_clients / 4;
        let connections = (for_clients - temporary_files_max) / PER_CONNECTION;
        let visitors_max = (connections / 8).clamp(VISITORS_MIN, VISITORS_MAX);
        let sessions_max = connections.saturating_sub(visitors_max).max(1);
        Self { sessions_max, visitors_max, temporary_files_max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_a_quarter_of_the_files() {
        for limit in [128, 1024, 65_536, usize::MAX] {
            let Descriptors { sessions_max, visitors_max, temporary_files_max } =
                Descriptors::divide(limit);
            assert!(sessions_max > visitors_max && visitors_max > 0);
            let used = PER_CONNECTION * (sessions_max + visitors_max) + temporary_files_max;
            assert!(limit - used >= limit / 4);
        }
    }
}

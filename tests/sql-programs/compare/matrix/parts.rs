//! Reads `pairs.txt`, and lists the cases.

use std::fmt;
use std::sync::LazyLock;

/// No concurrent change waits for writers more often than this.
const WAITS_MAX: usize = 4;

/// A line of the file.
pub(super) struct Part {
    kind: String,
    pub(super) name: String,
    pub(super) requests: Vec<String>,
}

static PARTS: LazyLock<Vec<Part>> = LazyLock::new(|| {
    let text = include_str!("pairs.txt").replace("\n  ", " ");
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let part = |line: &str| {
        let (title, sql) = line.split_once(" = ").expect(line);
        let (kind, name) = title.split_once(' ').expect(line);
        let requests = sql.split(";;").map(|request| request.trim().to_owned()).collect();
        Part { kind: kind.into(), name: name.into(), requests }
    };
    lines.map(part).collect()
});

pub(super) fn parts(kind: &'static str) -> impl Iterator<Item = &'static Part> {
    PARTS.iter().filter(move |part| part.kind == kind)
}

impl Part {
    /// Such a change commits in several steps, and cannot be part of a transaction.
    pub(super) fn is_concurrent(&self) -> bool {
        self.requests[0].contains("CONCURRENTLY")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commits,
    Fails,
    IsInterrupted,
}

#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) statement: &'static Part,
    /// `None` if the statement waits for the locks of the change itself.
    pub(super) lock: Option<&'static Part>,
    pub(super) change: &'static Part,
    pub(super) ending: Ending,
    /// The node of the change. The statement runs on node 0.
    pub(super) node: usize,
    /// A concurrent change waits for open writers between its steps. This many come and go before the
    /// lock is taken, so that the statement meets each of those steps.
    pub(super) earlier_writers: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { statement, lock, change, ending, node, earlier_writers } = self;
        let (lock, ending) = (lock.map_or("change", |lock| &lock.name), format!("{ending:?}"));
        write!(
            formatter,
            "statement:{} lock:{lock} change:{} ending:{} node:{node} writers:{earlier_writers}",
            statement.name,
            change.name,
            ending.to_lowercase()
        )
    }
}

/// All combinations, also those whose statement never meets the lock.
pub(super) fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for statement in parts("statement") {
        for lock in parts("lock").map(Some).chain([None]) {
            for change in parts("change") {
                for ending in [Ending::Commits, Ending::Fails, Ending::IsInterrupted] {
                    let writer_counts = match lock {
                        _ if !change.is_concurrent() => 0..1,
                        None => continue,
                        Some(_) if ending == Ending::Fails => continue,
                        // The change would have to end before a lock on the table is granted.
                        Some(lock) if lock.requests[0].starts_with("LOCK") => 0..1,
                        Some(_) => 0..WAITS_MAX,
                    };
                    for earlier_writers in writer_counts {
                        let on_node =
                            |node| Case { statement, lock, change, ending, node, earlier_writers };
                        cases.extend((0..2).map(on_node));
                    }
                }
            }
        }
    }
    cases
}

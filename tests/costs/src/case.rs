//! The cases, and the size of their samples.

use std::fmt;
use std::time::Duration;

use crate::counts::Unit;

/// Cases of one [`System`] share their servers, and run in this order.
pub(crate) const CASES: [Case; 17] = [
    Case { layout: Layout::One, load: Load::Read },
    Case { layout: Layout::One, load: Load::Range },
    Case { layout: Layout::One, load: Load::Scan },
    Case { layout: Layout::One, load: Load::Update },
    Case { layout: Layout::One, load: Load::Tpcb },
    Case { layout: Layout::One, load: Load::Copy },
    Case { layout: Layout::One, load: Load::Delete },
    Case { layout: Layout::One, load: Load::Tracked },
    Case { layout: Layout::Near, load: Load::Read },
    Case { layout: Layout::Far, load: Load::Read },
    Case { layout: Layout::Far, load: Load::Update },
    Case { layout: Layout::Near, load: Load::Tpcb },
    Case { layout: Layout::Far, load: Load::Tpcb },
    Case { layout: Layout::Split, load: Load::Tpcb },
    Case { layout: Layout::Store, load: Load::Put },
    Case { layout: Layout::Store, load: Load::Get },
    Case { layout: Layout::Library, load: Load::Write },
];

/// The servers' tick. A sample of this length has the same heartbeats, wherever it begins.
const TICK: Duration = Duration::from_millis(100);
/// Long enough for the flush that follows a bulk statement.
const FLUSH_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Case {
    pub(crate) layout: Layout,
    pub(crate) load: Load,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layout {
    /// A single database node.
    One,
    /// Three nodes. All tables share a range, and the client is on its leader.
    Near,
    /// The same, with the client on a follower.
    Far,
    /// Like `Far`, with a range for each table. One node leads them all.
    Split,
    /// Three members of the store, with the client on the leader.
    Store,
    /// The same for the library.
    Library,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Load {
    Read,
    Range,
    Scan,
    Update,
    Tpcb,
    Copy,
    Delete,
    /// Like `Update`, after a read of the table's `xmin`. That lasts, so it is the last load on its servers.
    Tracked,
    Put,
    Get,
    Write,
}

/// The servers that a case needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Database { nodes: usize },
    Store,
    Library,
}

/// The profile with which the servers were built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    /// The servers count their own allocations, and no instructions.
    Dev,
    /// The servers run under callgrind.
    Release,
}

/// What one sample consists of.
pub(crate) struct Sample {
    pub(crate) operations: u32,
    /// The servers' time after each operation.
    pub(crate) pause: Duration,
    /// The rows of a bulk statement, whose counts are for one row. Otherwise 1.
    pub(crate) rows: u32,
}

impl Build {
    /// The rows of the table that is read and updated.
    pub(crate) fn table_rows(self) -> u32 {
        match self {
            Self::Dev => 2_000,
            Self::Release => 20_000,
        }
    }

    /// The rows of one COPY or DELETE.
    pub(crate) fn bulk_rows(self) -> u32 {
        match self {
            Self::Dev => 500,
            Self::Release => 3_000,
        }
    }

    pub(crate) fn units(self) -> impl Iterator<Item = Unit> {
        Unit::ALL
            .into_iter()
            .filter(move |unit| self == Self::Release || *unit != Unit::Instructions)
    }
}

impl Case {
    pub(crate) fn system(self) -> System {
        match self.layout {
            Layout::One => System::Database { nodes: 1 },
            Layout::Near | Layout::Far | Layout::Split => System::Database { nodes: 3 },
            Layout::Store => System::Store,
            Layout::Library => System::Library,
        }
    }

    pub(crate) fn sample(self, build: Build) -> Sample {
        let in_one_tick = |operations| Sample { operations, pause: TICK / operations, rows: 1 };
        match self.load {
            Load::Read => in_one_tick(100),
            Load::Range | Load::Update | Load::Tracked | Load::Put | Load::Get | Load::Write => {
                in_one_tick(50)
            }
            Load::Tpcb => in_one_tick(25),
            Load::Scan => Sample { operations: 1, pause: Duration::ZERO, rows: build.table_rows() },
            Load::Copy | Load::Delete => {
                Sample { operations: 1, pause: FLUSH_WAIT, rows: build.bulk_rows() }
            }
        }
    }

    pub(crate) fn only_reads(self) -> bool {
        matches!(self.load, Load::Read | Load::Range | Load::Scan | Load::Get)
    }

    /// Whether the operation cannot work without this unit. A count of zero is then a broken counter.
    pub(crate) fn needs(self, unit: Unit) -> bool {
        match unit {
            Unit::Instructions | Unit::Allocations => true,
            Unit::Messages => self.layout != Layout::One,
            Unit::Entries | Unit::Syncs => !self.only_reads(),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&format!("{:?}/{:?}", self.layout, self.load).to_lowercase())
    }
}

//! Names the checkers, and reports broken promises.

use std::any::Any;
use std::fmt;

macro_rules! checkers {
    ($($checker:ident $name:literal $promise:literal,)*) => {
        /// The checkers, each with the promise that it watches.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Checker {
            $(#[doc = $promise] $checker,)*
        }

        impl Checker {
            /// All checkers.
            pub const ALL: &'static [Checker] = &[$(Self::$checker,)*];

            /// The name in reports and on the command line.
            pub fn name(self) -> &'static str {
                match self { $(Self::$checker => $name,)* }
            }
        }
    };
}

checkers! {
    ElectionSafety "election_safety" "A term has at most one leader.",
    LogMatching "log_matching" "Logs that share an entry are equal up to it.",
    LeaderCompleteness "leader_completeness" "A leader has every entry committed in earlier terms.",
    StateMachineSafety "state_machine_safety" "All members apply the same entry at an index.",
    DurableCommit "durable_commit" "A committed entry is on the disks of a quorum, and never changes.",
    DurablePromises "durable_promises" "Members promise only what is already durable.",
    VoteOnce "vote_once" "A member votes once in a term, even after a restart.",
    Recovery "recovery" "Everything that a disk acknowledged survives a crash.",
    Linearizability "linearizability" "Clients observe one order of operations that respects time.",
    Freshness "freshness" "A restarted member does not answer from an older state.",
    Digests "digests" "Members that applied the same entries have the same digest.",
    Snapshots "snapshots" "A snapshot names a committed entry and its configuration.",
    StorePosition "store_position" "Store and log agree after every crash.",
    StoreContents "store_contents" "At the end, stores hold exactly the expected records.",
    Invariant "invariant" "The workload's own invariant holds.",
    Outcomes "outcomes" "Every proposal and read ends once, with the reported outcome.",
    Fault "fault" "No member detects a broken invariant of its own.",
    Panic "panic" "No assertion fails.",
    Liveness "liveness" "After the last fault, the cluster serves clients and converges, also beside a slow member.",
}

impl Checker {
    /// Finds a checker by its name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|checker| checker.name() == name)
    }

    /// Reports a violation with this evidence unless the condition holds.
    pub(crate) fn require(
        self,
        holds: bool,
        evidence: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation::new(self, evidence())) }
    }
}

impl fmt::Display for Checker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The checker that detected it.
    pub checker: Checker,
    /// What the checker observed, as text.
    pub evidence: String,
}

impl Violation {
    /// Creates a violation.
    pub fn new(checker: Checker, evidence: impl Into<String>) -> Self {
        Self { checker, evidence: evidence.into() }
    }

    /// Reports a caught panic.
    pub(crate) fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Self::new(Checker::Panic, text.unwrap_or("a panic without a text"))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.evidence)
    }
}

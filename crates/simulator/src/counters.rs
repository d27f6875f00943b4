//! Counts the events of a run. They reveal faults that never occur, and code paths that no seed
//! takes.

use std::fmt;

/// What a counter measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CounterKind {
    /// The amount of simulated work.
    Work,
    /// Injected faults.
    Fault,
    /// Code paths under test.
    Path,
}

macro_rules! counters {
    ($($kind:ident $name:ident $text:literal,)*) => {
        /// The counters, in the order of the summary.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Counter {
            $(#[doc = $text] $name,)*
        }

        impl Counter {
            /// All counters.
            pub const ALL: &'static [Counter] = &[$(Counter::$name,)*];

            /// What the counter measures.
            pub fn kind(self) -> CounterKind {
                match self { $(Self::$name => CounterKind::$kind,)* }
            }

            /// The name in the summary.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

counters! {
    Work Seeds "seeds",
    Work SimulatedMs "simulated milliseconds",
    Work Operations "client operations",
    Work OperationsOk "operations that succeeded",
    Work OperationsFailed "operations that failed without effect",
    Work OperationsUnknown "operations whose outcome is unknown",
    Work SeedsCutShort "seeds that ended before they had their operations",
    Work Messages "messages sent",
    Work Commits "entries committed",
    Work Applied "entries applied, on all members",
    Fault SlowMembers "members that stayed slow",
    Fault MessagesDropped "messages dropped",
    Fault MessagesDuplicated "messages duplicated",
    Fault MessagesReplayed "old messages replayed",
    Fault MessagesDelayed "messages delayed for long",
    Fault MessagesBlocked "messages stopped by a partition",
    Fault PartitionsOfOne "partitions: one member alone",
    Fault PartitionsOfLeader "partitions: the leader alone",
    Fault PartitionsOfHalves "partitions: two groups",
    Fault PartitionsOneWay "partitions: one way only",
    Fault PartitionsBridged "partitions: two groups and a bridge",
    Fault LeadersFaded "leaders whose connections went one after the other",
    Fault LinksFlapped "links cut for a moment",
    Fault PowerFailures "power failures",
    Fault ProcessKills "processes killed",
    Fault CrashesBetweenEffects "crashes between two effects",
    Fault CrashesInWrites "crashes during a write",
    Fault Pauses "members paused",
    Fault WritesStalled "writes stalled",
    Fault WritesFailed "writes or syncs failed",
    Fault JobsStalled "store jobs stalled",
    Fault JobsFailed "store jobs failed",
    Fault DisksFilled "disks filled",
    Fault LogsFull "members stopped, for their logs found no room",
    Fault StoresFull "members stopped, for their stores found no room",
    Fault CrashesInFlushes "crashes during a flush",
    Fault CrashesInBackground "crashes during a store's work in the background",
    Fault CrashesInCompactions "crashes during a compaction of the log",
    Fault CrashesReceiving "crashes while a snapshot was being received",
    Fault CrashesStaged "crashes with a snapshot staged, before the core knew",
    Fault CrashesBeforeRecord "crashes with a snapshot staged, before the log's record",
    Fault CrashesBeforeSwap "crashes after the log's record of a snapshot, before the swap",
    Fault SnapshotConnectionsBroken "connections broken with a snapshot on its way",
    Fault MembersWiped "members that lost their disks",
    Fault MajoritiesLost "majorities lost for good, and one survivor forced to go on alone",
    Fault GivenUpReturned "members of a group given up that came back with their disks",
    Fault GivenUpReturnedEmpty "members of a group given up that came back with empty disks",
    Fault ClocksDrifting "clocks that drift",
    Path MessagesTurnedAway "messages turned away by a log that is behind",
    Path PeersUnreachable "broken connections noticed",
    Path PeersReborn "peers heard that had lost their disks",
    Path MessagesOfLostDisks "messages from or to disks that were lost",
    Path GivenUpRefused "messages of members given up that were refused",
    Path GivenUpStopped "members given up that heard so and stopped",
    Path GivenUpReplaced "members given up and replaced by new ones",
    Path Restarts "restarts",
    Path Elections "elections begun",
    Path LeadersElected "leaders elected",
    Path StepDowns "leaders that stepped down",
    Path ChangesAsked "changes of the members asked for",
    Path ChangesRefused "changes of the members refused",
    Path MembersChanged "configurations taken up",
    Path OwnChanges "changes that leaders made by themselves",
    Path RemovedStopped "members that stopped because they were removed",
    Path JointConfigurations "joint configurations taken up",
    Path TransfersAsked "leadership transfers asked for",
    Path HandOvers "graceful stops",
    Path CallsToStand "calls to stand sent, by a transfer or to a preferred member",
    Path CampaignsAsked "campaigns asked for",
    Path VotesGranted "votes granted",
    Path AppendsRejected "appends rejected",
    Path Truncations "logs truncated",
    Path Loads "loads from disk",
    Path LoadsInVain "loads of entries that were gone",
    Path WritesRecovered "unacknowledged writes recovered after a crash",
    Path WritesLost "unacknowledged writes lost in a crash",
    Path ProposalsForwarded "proposals forwarded",
    Path ProposalsSuperseded "proposals superseded",
    Path ProposalsDropped "proposals dropped",
    Path ProposalsUnknown "proposals ended as unknown",
    Path ReadsServed "linearizable reads served",
    Path ReadsUnderLease "linearizable reads asked of a leader with a lease",
    Path ReadsFailed "linearizable reads failed",
    Path ReadsStale "serializable reads served",
    Path MessagesBeside "messages about leases",
    Fault AsksLate "proposals and reads for leases that waited longer than an election",
    Fault BesideRestarts "restarts of members while another one is late with an answer about leases",
    Path LeasesGranted "leases granted",
    Path LeasesPromised "answers that said how long a lease lasts",
    Path LeasesMissed "answers that there is no such lease",
    Path LeasesForwarded "answers about leases that were passed on",
    Path AnswersOfOtherLives "answers about leases that a former life had asked for",
    Path LeasesExpired "leases that ran out",
    Path LeasesCounted "times that a leader began to count leases",
    Path LeasesOutlived "leases counted by one leader after another",
    Path ExpiriesOfOthers "expiries appended in a later term than they were proposed in",
    Path RenewalsWaited "renewals that waited for the end of an expiry",
    Path RefusedForUsers "operations refused for their users",
    Path RefusedForAlarms "operations refused for an alarm",
    Path WatchersTold "changes that clients who watch were told of",
    Path WatchersResumed "watchers gone on with after the end of a member",
    Path WatchersCompacted "watchers whose next change was compacted",
    Path WatchersProgress "watchers told how far they are",
    Path WatchersCold "reads of watchers from the disk",
    Path WatchersInstalled "states installed under watchers",
    Path ReadsBesideApplying "reads in slices, with commands applied meanwhile",
    Path Flushes "flushes",
    Path FlushesWanted "flushes wanted for the store's own sake",
    Path BackgroundJobs "store jobs in the background",
    Path StartsFromStore "starts from what the store had",
    Path StartsWithoutQuorum "starts that served clients without a quorum",
    Path CommitsNoted "commit indexes written alone",
    Path StartsWithCheckpoint "starts with a checkpoint",
    Path StartsWithHalfCheckpoint "starts with a checkpoint half written",
    Path StartsWithHalfSnapshot "starts with a snapshot half received",
    Path StartsWithSeveralStates "starts with several states",
    Path DeletionsDeferred "flushes that left deletions for a checkpoint's sake",
    Path LogCompactions "logs compacted",
    Path Overloads "proposals dropped as overload",
    Path TimersSet "timers set",
    Path SnapshotsBegun "snapshots begun",
    Path SnapshotsBegunAnew "snapshots begun anew with a later state",
    Path SnapshotsAskedAgain "snapshots asked for while they were on their way",
    Path SnapshotChunks "chunks of snapshots sent",
    Path SnapshotsResumed "snapshots gone on with",
    Path SnapshotsReplaced "snapshots given up for another one",
    Path SnapshotsForgotten "snapshots forgotten that no connection continued",
    Path SnapshotsUnwanted "snapshots refused",
    Path SnapshotsAbandoned "snapshots abandoned",
    Path SnapshotsDelivered "snapshots delivered",
    Path SnapshotsStaged "snapshots staged",
    Path SnapshotsNotTaken "snapshots staged and not taken",
    Path SnapshotsRepeated "snapshots announced that were of no use any more",
    Path SnapshotsInstalled "snapshots installed",
    Path SnapshotsWithoutRoom "snapshots that found no room",
    Fault LogsDamaged "sectors damaged in logs",
    Fault StoresDamaged "sectors damaged in stores",
    Fault ChunksDamaged "sectors damaged in snapshots",
    Fault DiskReadsFailed "starts with a failed read",
    Fault ForeignDisks "starts with the disk of another member",
    Fault TooLarge "proposals dropped as too large",
    Path DamageHarmless "damaged sectors that were unused, or had a second copy",
    Path DisksRepaired "damaged states replaced, rebuilt or replayed",
    Path ReinstatedLeaders "leaders that had lost a disk before",
    Fault RunningDamaged "damage: to running members",
    Fault SeveralDamaged "damage: to several members at once",
    Fault AllDamaged "damage: to all members at once",
    Fault LogEndsDamaged "damage: at the end of a log",
    Fault SegmentsShortened "damage: segments shortened",
    Fault SegmentsRemoved "damage: segments removed",
    Fault StoresRemoved "damage: stores removed",
    Fault LastCopiesSpared "damage: withheld, to spare a last copy",
    Fault PowerFailuresOfAll "damage: after a power failure of all members",
    Fault MembersKeptDown "damage: while a member stays down",
    Path CrashesInStarts "repair: crashes during a start",
    Path CrashesInMending "repair: crashes during the work of a mender",
    Path CrashesInFetches "repair: crashes while a state was being fetched",
    Path DebtsOfCrashes "repair: debts after a torn batch",
    Path DebtsOfDamage "repair: debts after damage",
    Path DebtsPaid "repair: debts paid by copies, under a leader",
    Path DebtsPaidWithoutLeader "repair: debts paid by copies, without a leader",
    Path DebtsOvertaken "repair: debts ended by other entries, or by a state",
    Path DebtsForgiven "repair: debts of which no member had a copy",
    Path DebtsWaited "repair: debts that waited for a member",
    Path StatesFetchedForDebts "repair: states fetched for a debt",
    Path HolesMended "repair: damaged entries overwritten by a copy",
    Path HolesCovered "repair: damaged entries compacted",
    Path HolesOwed "repair: restarts for a damaged entry without a copy",
    Path StatesFetchedForHoles "repair: states fetched for a damaged entry",
    Path Loans "repair: loans of intact stores",
    Path LoansOfDamagedStores "repair: loans of damaged stores",
    Path StatesRebuilt "repair: states rebuilt while in use",
    Path UnloadedStatesRebuilt "repair: states rebuilt that could not be loaded",
    Path StatesReplayed "repair: states made again from the log",
    Path StatesFetchedForStores "repair: states fetched for a damaged store",
    Path StartsWithoutState "repair: starts without a state",
    Path LogsLost "repair: logs whose end was unknown, as lost disks",
    Fault FilesRestored "restore: disks with files of several moments",
    Path LogsOutdated "restore: logs that began again",
    Path LastWritesKept "restore: damaged last writes that wait for an operator",
    Path ReadsMetDamage "repair: reads that met damage",
    Path AppliesFailed "repair: entries that met damage",
    Path FlushesDelayed "repair: flushes that met damage",
    Path SnapshotsFailed "repair: snapshots that met damage",
    Path ServedWithoutOne "repair: clusters that served while a member stayed down",
}

/// The values of all counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counters {
    values: Vec<u64>,
}

impl Default for Counters {
    fn default() -> Self {
        Self { values: vec![0; Counter::ALL.len()] }
    }
}

impl Counters {
    /// Adds one to a counter.
    pub fn count(&mut self, counter: Counter) {
        self.add(counter, 1);
    }

    /// Adds to a counter.
    pub fn add(&mut self, counter: Counter, more: u64) {
        self.values[counter as usize] += more;
    }

    /// Returns the value of a counter.
    pub fn value(&self, counter: Counter) -> u64 {
        self.values[counter as usize]
    }

    /// Adds the counters of another run.
    pub fn merge(&mut self, other: &Self) {
        for (mine, theirs) in self.values.iter_mut().zip(&other.values) {
            *mine += theirs;
        }
    }

    /// Returns the counters of faults and paths that are still 0.
    pub fn never_reached(&self) -> Vec<Counter> {
        let all = Counter::ALL.iter().copied();
        all.filter(|&counter| counter.kind() != CounterKind::Work && self.value(counter) == 0)
            .collect()
    }
}

/// Prints one counter per line.
impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for &counter in Counter::ALL {
            writeln!(f, "  {:>12}  {}", self.value(counter), counter.name())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_never_reached_is_named() {
        let mut counters = Counters::default();
        counters.count(Counter::Pauses);
        let missing = counters.never_reached();
        assert!(!missing.contains(&Counter::Pauses));
        assert!(missing.contains(&Counter::Loads));
        assert!(!missing.contains(&Counter::Messages), "work is no path");
    }
}

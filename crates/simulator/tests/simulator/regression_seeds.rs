//! Seeds that once broke a promise, each with the bug that it found. Seeds change their meaning
//! when the simulator draws something new, so each bug is also kept as a patch under `mutants`.

use quorate_simulator::{
    Counter, Focus, KvWorkload, Length, RegistryWorkload, TraceMode, run_seed_of,
};

/// The seed, the bug, and the patch with which the seed fails again.
const SEEDS: &[(u64, &str, &str)] = &[
    (
        204,
        "a leader took a forwarded proposal, stepped down, and refused a late copy of the same \
         message: a client learned that its write had failed, but it was applied",
        "forward_refused_after_it_was_taken",
    ),
    (
        2427,
        "the answer to a heartbeat of an earlier leadership came when the same member led again, \
         and confirmed a read without a quorum: it was stale",
        "late_answer_confirms_a_read",
    ),
    (
        3348,
        "a leader that replicates with its heartbeats sent nothing to a follower that waited for a \
         snapshot, which stood for election again and again and never got one",
        "no_sign_of_life_beside_a_snapshot",
    ),
    (
        1429,
        "a peer connected to a member before the member's first configuration was in force, and was \
         forgotten: later the member led, and never recorded which life of its disk the peer was",
        "a_peer_that_connects_early_is_forgotten",
    ),
];

/// Seeds with watchers and leases, as `quorate-simulate --watch --leases` runs them.
const SEEDS_WITH_LEASES: &[(u64, &str, &str)] = &[
    (
        29,
        "a leader that was slow to apply entries saw the expiry of a lease that had already ended, \
         and ended a newer lease with the same ID",
        "an_expiry_ends_a_later_lease",
    ),
    (
        8,
        "a leader that waited no longer for an expiry that it had proposed never proposed it again: \
         when it was refused after all, the leases stayed for as long as that leader led",
        "an_expiry_of_unknown_end_is_forgotten",
    ),
];

#[test]
#[ignore = "slow"]
fn seeds_with_leases_that_once_failed() {
    for (seed, bug, mutant) in SEEDS_WITH_LEASES {
        let workload = KvWorkload::watched(1).with_leases();
        let report = run_seed_of(*seed, Length::default(), TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}: {bug} (mutants/{mutant}.patch)");
    }
}

#[test]
#[ignore = "slow"]
fn seeds_that_once_failed() {
    for (seed, bug, mutant) in SEEDS {
        let report = run_seed_of(*seed, Length::default(), TraceMode::Off, KvWorkload::default());
        assert_eq!(report.violation, None, "seed {seed}: {bug} (mutants/{mutant}.patch)");
    }
}

/// `cargo xtask mutants` needs the checker's name.
#[test]
fn every_mutant_names_its_checker() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("mutants");
    let mut mutants = 0;
    for entry in std::fs::read_dir(directory).expect("there are mutants") {
        let path = entry.expect("the directory can be read").path();
        let text = std::fs::read_to_string(&path).expect("a patch is text");
        let checker = text.lines().find_map(|line| line.strip_prefix("Checker: "));
        let known = checker.and_then(quorate_simulator::Checker::from_name);
        assert!(known.is_some(), "{} names a checker", path.display());
        mutants += 1;
    }
    assert!(mutants >= 6, "there are {mutants}");
}

/// A leader repeated its expiries without waiting for their outcome, faster than its log committed.
#[test]
#[ignore = "slow"]
fn expiries_of_the_registry_do_not_flood_a_slow_log() {
    let report = run_seed_of(1269, Length::default(), TraceMode::Off, RegistryWorkload::default());
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// Lagging candidates kept renewing the fast failover, so slow disks never completed an election.
#[test]
#[ignore = "slow"]
fn hurried_elections_end_on_slow_disks() {
    let report = run_seed_of(3902, Length::default(), TraceMode::Off, RegistryWorkload::default());
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// Without an entry on election, members waited for a write, and clients for a ready member.
#[test]
#[ignore = "slow"]
fn clients_write_although_members_keep_restarting() {
    let report = run_seed_of(7197, Length::default(), TraceMode::Off, RegistryWorkload::default());
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert_eq!(report.counters.value(Counter::SeedsCutShort), 0);
}

/// A misdirected write put the header of another segment over the first copy of a header.
#[test]
#[ignore = "slow"]
fn a_misdirected_header_is_restored() {
    let workload = KvWorkload::watched(1).with_leases().focused(Some(Focus::Repairs));
    let report = run_seed_of(8543, Length::default(), TraceMode::Off, workload);
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// A new member led before it had installed its first snapshot, and sent its empty state.
#[test]
#[ignore = "slow"]
fn a_leader_installs_its_snapshot_before_it_sends_one() {
    let report = run_seed_of(15786, Length::default(), TraceMode::Off, KvWorkload::watched(1));
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// The simulator gave up on a cluster that was still committing its backlog, an entry per heartbeat.
#[test]
fn a_healed_cluster_has_time_for_its_backlog() {
    let workload = KvWorkload::watched(1).with_leases().focused(Some(Focus::Repairs));
    let report = run_seed_of(83674, Length::default(), TraceMode::Off, workload);
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// A restarted leader replayed a grant after it had begun to count, and gave it no allowance.
#[test]
#[ignore = "slow"]
fn a_replayed_lease_keeps_its_time() {
    let workload = KvWorkload::watched(1).with_leases();
    let report = run_seed_of(87025, Length::default(), TraceMode::Off, workload);
    assert!(report.violation.is_none(), "{:?}", report.violation);
}

/// A member waited for a state: without an entry on election, no peer reached it before a write
/// (565); an abandoned snapshot kept the file for it (2130).
#[test]
fn a_repair_gets_the_state_that_it_needs() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    for seed in [565, 2130] {
        let workload = KvWorkload::default().focused(Some(Focus::Repairs));
        let report = run_seed_of(seed, length, TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}");
    }
}

/// A member without a state crashed before its log had recorded a fetched one, and never started again.
#[test]
fn a_state_that_the_log_has_not_recorded_stops_no_start() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let workload = KvWorkload::default().focused(Some(Focus::Repairs));
    assert_eq!(run_seed_of(2672, length, TraceMode::Off, workload).violation, None);
}

/// A member loaded a damaged entry without a pause, while its log waited to compact that entry.
#[test]
fn a_compacted_entry_is_not_loaded_again() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let workload = KvWorkload::default().focused(Some(Focus::Repairs));
    assert_eq!(run_seed_of(3801, length, TraceMode::Off, workload).violation, None);
}

/// A damaged entry without a copy waited for a compaction beyond a later one, which nothing asked for.
#[test]
fn an_early_hole_does_not_block_a_later_one() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let workload = KvWorkload::default().focused(Some(Focus::Repairs));
    assert_eq!(run_seed_of(3944, length, TraceMode::Off, workload).violation, None);
}

/// A member dropped entries that only a state had which it was still installing.
#[test]
fn a_log_is_not_cut_during_an_install() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let workload = KvWorkload::default().focused(Some(Focus::Repairs));
    assert_eq!(run_seed_of(419, length, TraceMode::Off, workload).violation, None);
}

/// A checker refused a rebuilt state that followed a fetched one of the same entry.
#[test]
fn a_repair_may_install_the_same_entry_twice() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let workload = KvWorkload::default().focused(Some(Focus::Repairs));
    assert_eq!(run_seed_of(4938, length, TraceMode::Off, workload).violation, None);
}

//! The faults. Each one begins in a healthy cluster, lasts for a while, and ends.

use std::time::Duration;
use std::{fmt, fs};

use testkit::cluster::proto::etcdserverpb::{DeleteRangeRequest, MoveLeaderRequest};
use testkit::cluster::put;
use testkit::links::Condition;
use testkit::process::until;
use tokio::time::Instant;

use super::disks::{copy_directory, damage};
use super::testbed::Testbed;
use super::{MEMBERS, damage, hold};

/// The lengths of stalls, in turn.
const STALL_SECONDS: [u64; 5] = [3, 1, 5, 15, 60];

/// `docs/internals/reliability.md` describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Upgrade,
    Restart,
    Kill(Victim),
    Pause,
    Partition(Cut),
    Link(Condition),
    Stall,
    Fill,
    Wipe,
    OldCopy,
    Damage,
    DamageAll,
    DamageWithOneDown,
    DamageAndKill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    Follower,
    Leader,
    /// The leader, then a member that is electing the next one.
    Candidate,
    /// A member, and again while it starts.
    Starting,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    Whole,
    OneWay,
    Partial,
    Flapping,
}

const FAULTS: [(&str, Fault); 24] = [
    ("upgrade", Fault::Upgrade),
    ("restart", Fault::Restart),
    ("kill-follower", Fault::Kill(Victim::Follower)),
    ("kill-leader", Fault::Kill(Victim::Leader)),
    ("kill-candidate", Fault::Kill(Victim::Candidate)),
    ("kill-starting", Fault::Kill(Victim::Starting)),
    ("kill-all", Fault::Kill(Victim::All)),
    ("pause", Fault::Pause),
    ("partition-whole", Fault::Partition(Cut::Whole)),
    ("partition-one-way", Fault::Partition(Cut::OneWay)),
    ("partition-partial", Fault::Partition(Cut::Partial)),
    ("partition-flapping", Fault::Partition(Cut::Flapping)),
    ("link-delay", Fault::Link(Condition::Delayed)),
    ("link-throttle", Fault::Link(Condition::Throttled)),
    ("link-lose", Fault::Link(Condition::Losing)),
    ("link-corrupt", Fault::Link(Condition::Corrupting)),
    ("disk-stall", Fault::Stall),
    ("disk-fill", Fault::Fill),
    ("data-wipe", Fault::Wipe),
    ("data-old-copy", Fault::OldCopy),
    ("data-damage", Fault::Damage),
    ("several-running", Fault::DamageAll),
    ("several-one-down", Fault::DamageWithOneDown),
    ("several-killed", Fault::DamageAndKill),
];

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(FAULTS.iter().find(|(_, fault)| fault == self).expect("it is listed").0)
    }
}

impl Fault {
    /// The faults whose names begin with one of these comma-separated words.
    pub(super) fn named(words: &str) -> Vec<Self> {
        let names = FAULTS.map(|(name, _)| name);
        for word in words.split(',') {
            assert!(names.iter().any(|it| it.starts_with(word)), "no fault {word:?} in {names:?}");
        }
        let is_named = |name: &str| words.split(',').any(|word| name.starts_with(word));
        FAULTS.iter().filter(|(name, _)| is_named(name)).map(|&(_, fault)| fault).collect()
    }

    pub(super) fn needs_proxies(self) -> bool {
        matches!(self, Self::Partition(_) | Self::Link(_))
    }

    pub(super) fn needs_disk(self) -> bool {
        matches!(self, Self::Stall | Self::Fill)
    }

    /// Whether it relies on checksums, repairs or programs that only Quorate has.
    pub(super) fn is_only_for_quorate(self) -> bool {
        matches!(
            self,
            Self::Upgrade
                | Self::Fill
                | Self::Wipe
                | Self::OldCopy
                | Self::Damage
                | Self::DamageAll
                | Self::DamageWithOneDown
                | Self::DamageAndKill
                | Self::Link(Condition::Losing | Condition::Corrupting)
        )
    }

    /// Returns when the fault began, after any preparation.
    pub(super) async fn run(self, bed: &mut Testbed) -> Instant {
        let leader = bed.cluster.leader().await;
        let mortal = *bed.random.choose(bed.mortal());
        // The leader is the harder case.
        let victim = (leader + bed.random.choose(&[0, 0, 0, 1])) % MEMBERS.len();
        let (began, length) = (Instant::now(), bed.plan.election_timeout * 5 / 2 + bed.up_to(50));
        match self {
            Self::Upgrade | Self::Restart => {
                for &member in if self == Self::Upgrade { &MEMBERS } else { bed.mortal() } {
                    bed.restart(member, &[]).await;
                }
            }
            Self::Kill(role) => kill(bed, role, leader).await,
            Self::Pause => {
                bed.cluster.process(victim).pause();
                hold(length).await;
                bed.cluster.process(victim).resume();
            }
            Self::Partition(cut) => partition(bed, cut, victim, length).await,
            Self::Link(condition) => {
                bed.links.set(condition, |from, to| from == victim || to == victim);
                hold(length).await;
            }
            Self::Stall => stall(bed, leader).await,
            Self::Fill => fill(bed, victim).await,
            Self::Wipe => {
                kill_and_wipe(bed, mortal);
                bed.start_member(mortal, &[]);
            }
            Self::OldCopy => restore_old_copy(bed, mortal).await,
            Self::Damage => return damage_running(bed, mortal).await,
            Self::DamageAll => damage::all_running(bed).await,
            Self::DamageWithOneDown => damage::while_one_is_down(bed).await,
            Self::DamageAndKill => damage::all_killed(bed).await,
        }
        bed.links.heal();
        began
    }
}

async fn kill(bed: &mut Testbed, role: Victim, leader: usize) {
    let follower = (leader + 1 + bed.random.below(2)) % MEMBERS.len();
    let mut victims = match role {
        Victim::Follower | Victim::Starting => vec![follower],
        Victim::Leader => vec![leader],
        Victim::Candidate => vec![leader, follower],
        Victim::All => MEMBERS.to_vec(),
    };
    victims.retain(|victim| bed.mortal().contains(victim));
    for &victim in &victims {
        bed.cluster.kill(victim);
        if role == Victim::Starting {
            bed.start_member(victim, &[]);
        }
        if matches!(role, Victim::Starting | Victim::Candidate) {
            hold(bed.up_to(20)).await;
            bed.cluster.kill(victim);
        }
    }
    hold(bed.up_to(50)).await;
    victims.into_iter().for_each(|victim| bed.start_member(victim, &[]));
}

async fn partition(bed: &mut Testbed, cut: Cut, victim: usize, length: Duration) {
    let (end, side) = (Instant::now() + length, bed.random.below(2));
    let other = (victim + 1 + side) % MEMBERS.len();
    let is_cut = |from, to| match cut {
        Cut::Whole | Cut::Flapping => [from, to].contains(&victim),
        Cut::OneWay => [from, to][side] == victim,
        Cut::Partial => [from, to].contains(&victim) && [from, to].contains(&other),
    };
    if cut != Cut::Flapping {
        bed.links.set(Condition::Cut, is_cut);
        return hold(length).await;
    }
    while Instant::now() < end {
        bed.links.set(Condition::Cut, is_cut);
        hold(bed.up_to(150)).await;
        bed.links.heal();
        hold(bed.up_to(30)).await;
    }
}

async fn stall(bed: &mut Testbed, leader: usize) {
    let length = Duration::from_secs(STALL_SECONDS[bed.stalls % STALL_SECONDS.len()]);
    bed.stalls += 1;
    let (old, other) = (bed.cluster.id(leader).await, (leader + 1) % MEMBERS.len());
    let (_frozen, began) = (bed.disks[leader].freeze().await, Instant::now());
    let moved = tokio::time::timeout(length, async {
        while !bed.cluster.status(other).await.is_ok_and(|it| ![0, old].contains(&it.leader)) {
            hold(Duration::from_millis(10)).await;
        }
    });
    match moved.await {
        Ok(()) => println!("stall of {length:?}: another leader after {:.2?}", began.elapsed()),
        Err(_) => println!("stall of {length:?}: the leader stayed"),
    }
    hold(length.saturating_sub(began.elapsed())).await;
}

/// Another program takes nearly all of the disk, then all of it.
async fn fill(bed: &Testbed, victim: usize) {
    let cluster = &bed.cluster;
    // The victim may have to stop in the end, so another member answers then.
    let steps = [(40 << 20, victim), (0, (victim + 1) % MEMBERS.len())];
    for (_, member) in steps {
        cluster.put(member, &format!("spare{member}"), "").await;
    }
    for (free_bytes, member) in steps {
        until("the alarm NOSPACE", async || {
            // More than once, because the member gives its reserve back to a disk that fills up.
            bed.disks[victim].fill_up_to(free_bytes);
            let answer = cluster.kv(member).put(put("more".into(), String::new())).await;
            answer.is_err_and(|status| status.code() == tonic::Code::ResourceExhausted)
        })
        .await;
        hold(bed.plan.election_timeout * 2).await;
        let key = format!("spare{member}");
        assert!(cluster.get(member, &key).await.expect("reads go on").is_some());
        let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
        assert_eq!(
            cluster.kv(member).delete_range(delete).await.expect("deletes go on").get_ref().deleted,
            1
        );
    }
    bed.disks[victim].make_room();
}

fn kill_and_wipe(bed: &mut Testbed, victim: usize) {
    bed.cluster.kill(victim);
    // The directory itself may be a mount point.
    for entry in fs::read_dir(bed.cluster.data_directory(victim)).expect("a directory") {
        let path = entry.expect("an entry").path();
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).expect("removed");
    }
}

/// The member returns with a directory that lacks writes which it acknowledged.
async fn restore_old_copy(bed: &mut Testbed, victim: usize) {
    let (data, copy) = (bed.cluster.data_directory(victim), tempfile::tempdir().expect("created"));
    bed.cluster.stop(victim).await;
    copy_directory(&data, copy.path()).await;
    bed.start_member(victim, &[]);
    bed.settle().await;
    hold(bed.plan.election_timeout).await;
    kill_and_wipe(bed, victim);
    copy_directory(copy.path(), &data).await;
    bed.start_member(victim, &[]);
}

async fn damage_running(bed: &mut Testbed, victim: usize) -> Instant {
    bed.ensure_scrubbing(victim).await;
    if bed.random.below(2) == 0 {
        let (leader, target_id) = (bed.cluster.leader().await, bed.cluster.id(victim).await);
        let request = MoveLeaderRequest { target_id };
        bed.cluster.maintenance(leader).move_leader(request).await.expect("it leads");
        bed.settle().await;
    }
    let mark = format!("~{:016x}", bed.random.number());
    let part = bed.cluster.data_directory(victim).join(bed.random.choose(&["log", "store"]));
    let (logged, began) = (bed.cluster.log(victim).len(), Instant::now());
    let has_logged = |text| bed.cluster.log(victim)[logged..].contains(text);
    // The value reaches the store with a flush, and the member may drop a damaged place unread.
    until("the damage to be found", async || {
        let other = (victim + 1) % MEMBERS.len();
        bed.cluster.put(other, "marked", &mark.repeat(500)).await;
        damage(&part, &mark).await;
        hold(Duration::from_millis(500)).await;
        has_logged("repairing")
    })
    .await;
    until("the repair", async || has_logged("repaired the data")).await;
    began
}

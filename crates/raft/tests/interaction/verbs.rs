//! The commands of the scripts. Members are numbers, times are in milliseconds, and commands for
//! the state machine are text.

use std::error::Error;

use goldenscript::Context;
use quorate_raft::{
    Config, ConfigurationChange, ElectionTimeout, Entry, Envelope, GroupId, HandOut, LeaseReads,
    LogIndex, Message, NodeId, Payload, Term,
};

use crate::arguments::{By, FitnessName, Id, Lease, Priorities, Step, Switch};
use crate::cluster::{Cluster, Manual};
use crate::disks::write_disk;
use crate::limits::set_limit;
use crate::network::{Filter, pairs, partition};
use crate::print;

#[derive(Debug, goldenscript::Command)]
pub(crate) enum Verb {
    /// Starts a cluster; always the first command. `config=plain` selects the paper's policies,
    /// with `heartbeat` and `election` as exact times. `manual` work waits for its own command.
    Cluster {
        #[arg(key)]
        nodes: u64,
        #[arg(key)]
        config: Option<String>,
        #[arg(key)]
        leader: Option<u64>,
        #[arg(key)]
        election: Option<u64>,
        #[arg(key)]
        heartbeat: Option<u64>,
        #[arg(key)]
        prevote: Option<Switch>,
        #[arg(key)]
        checkquorum: Option<Switch>,
        #[arg(key)]
        sticky: Option<Switch>,
        #[arg(key)]
        forward: Option<Switch>,
        #[arg(key)]
        leave: Option<By>,
        #[arg(key, optional)]
        failover: u64,
        #[arg(key)]
        lease: Option<Lease>,
        #[arg(key)]
        priorities: Option<Priorities>,
        #[arg(key)]
        persist: Option<By>,
        #[arg(key)]
        apply: Option<By>,
        #[arg(key)]
        load: Option<By>,
        #[arg(key)]
        snapshot: Option<By>,
    },
    /// Sets a limit of every member and restarts them: `limit append_bytes_max 100`.
    Limit { name: String, value: u64 },
    /// Sets whether the host persists, applies, loads and sends snapshots at once or on command.
    Manual {
        #[arg(key)]
        persist: Option<By>,
        #[arg(key)]
        apply: Option<By>,
    },
    /// Gives a stopped member this term, vote and log, and starts it: `disk 1 term=7 log=1/1/4` has
    /// three entries.
    Disk {
        node: u64,
        #[arg(key)]
        term: u64,
        #[arg(key)]
        vote: Option<u64>,
        #[arg(key)]
        log: Option<String>,
        #[arg(key)]
        snapshot: Option<Id>,
    },

    /// Freezes a member's process. Its clock continues, and messages for it wait.
    Freeze { node: u64 },
    /// Resumes a frozen process, which reads its clock first.
    Thaw { node: u64 },
    /// Lets time pass without delivering messages.
    Advance { duration_ms: u64 },
    /// Lets time pass and delivers messages at once.
    Run { duration_ms: u64 },
    /// Sets an exact election timeout, which starts now.
    Election { node: u64, timeout_ms: u64 },

    /// Starts an election.
    Campaign { node: u64 },
    /// Proposes these commands in one batch.
    Propose { node: u64, commands: Vec<String> },
    /// Proposes one command of this size.
    ProposeLarge { node: u64, bytes: usize },
    /// Requests a membership change: `change 1 voter/4 learner/5 promote/5 demote/2 remove/3` and
    /// `record/3`.
    Change {
        node: u64,
        steps: Vec<Step>,
        #[arg(key)]
        expected: Option<u64>,
        #[arg(key, optional)]
        joint: bool,
    },
    /// Asks to leave a joint configuration.
    Leave { node: u64 },
    /// Starts a member without a group.
    Join { node: u64 },
    /// Requests linearizable reads in one batch.
    Read { node: u64, reads: Vec<u64> },
    /// Transfers leadership to another member.
    Transfer { node: u64, to: u64 },
    /// Transfers leadership to the most advanced member.
    HandOver { node: u64 },
    /// Sets which entries a member hands out: `committed`, `durable` or `no` entries.
    HandOut { node: u64, which: String },
    /// Sets whether a member refuses proposals as overload.
    Overload { node: u64, is: Switch },
    /// Sets how well a member applies: `fit`, `behind`, `lagging` or `full`.
    Fitness { node: u64, is: FitnessName },
    /// Reports that the receiver of a snapshot makes progress.
    SnapshotAdvanced { node: u64, to: u64 },
    /// Makes a member forget its leader until it hears one again.
    ForgetLeader { node: u64 },
    /// Discards the log up to an index.
    Compact { node: u64, index: u64 },
    /// Reports that a peer cannot be reached.
    Unreachable { node: u64, peer: u64 },
    /// Sends the snapshot at this entry, or the one on the member's disk.
    Snapshot { node: u64, to: u64, last: Option<Id> },
    /// Reports the end of sending a snapshot.
    SnapshotSent { node: u64, to: u64, delivered: bool },

    /// Acknowledges a member's oldest writes; all without a count.
    Persist { node: u64, count: Option<usize> },
    /// Stalls a member's disk, so that its writes wait.
    Stall { node: u64 },
    /// Resumes the disk, beginning with the waiting writes.
    Resume { node: u64 },
    /// Applies everything handed out.
    Apply { node: u64 },
    /// Answers the oldest load; with `fail=true`, without entries.
    Load {
        node: u64,
        #[arg(key, optional)]
        fail: bool,
    },
    /// Ends a member's process. Unacknowledged writes are lost.
    Crash { node: u64 },
    /// Starts a member again from its disk.
    Restart { node: u64 },
    /// Replaces a member's disk by an empty one.
    Wipe { node: u64 },
    /// Does the same, and starts the member quarantined. The others are informed before they hear
    /// it.
    Rejoin { node: u64 },
    /// Reinstates a quarantined member by an entry, if the leader may do that now.
    Reinstate { leader: u64, node: u64 },
    /// Copies a member's disk.
    Image { node: u64 },
    /// Starts a member from that copy, as a doubtful member.
    Restore { node: u64 },
    /// Holds a member that was just restored.
    HoldCopy { node: u64 },
    /// Releases it, at once or after the answer of a peer with a later configuration.
    ReleaseCopy { node: u64, later: Option<u64> },
    /// Lets a doubtful member ask these peers, in this order.
    Ask { node: u64, peers: Vec<u64> },
    /// Lets a doubtful member give up the peers that have not answered.
    Vouch { node: u64 },
    /// Lets a doubtful member stop waiting for unstarted learners.
    Skip { node: u64 },
    /// Makes these members follow both rules for unstarted learners, until they stop.
    Require { nodes: Vec<u64> },

    /// Delivers the messages that are under way now.
    Deliver {
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key)]
        count: Option<usize>,
    },
    /// Drops messages.
    Drop {
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key)]
        count: Option<usize>,
    },
    /// Holds messages back under a name.
    Hold {
        name: String,
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key)]
        count: Option<usize>,
    },
    /// Keeps copies of messages under a name, to deliver them a second time.
    Copy {
        name: String,
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
        #[arg(key)]
        count: Option<usize>,
    },
    /// Delivers the messages held under a name. It can be repeated.
    Release { name: String },
    /// Delivers messages until there are none.
    Stabilize,

    /// Breaks the links between groups: `partition 1/2 3`.
    Partition { groups: Vec<String> },
    /// Breaks a link in one direction.
    Cut { from: u64, to: u64 },
    /// Repairs all links.
    Heal,

    /// Delivers a forged AppendRequest with entries such as `7@3/8@3`.
    ForgeAppend {
        from: u64,
        to: u64,
        #[arg(key)]
        term: u64,
        #[arg(key)]
        previous: Id,
        #[arg(key)]
        entries: Option<String>,
        #[arg(key, optional)]
        commit: u64,
    },
    /// Delivers a forged VoteRequest.
    ForgeVote {
        from: u64,
        to: u64,
        #[arg(key)]
        term: u64,
        #[arg(key)]
        last: Id,
    },
    /// Delivers a forged Heartbeat.
    ForgeHeartbeat {
        from: u64,
        to: u64,
        #[arg(key)]
        term: u64,
        #[arg(key, optional)]
        commit: u64,
    },

    /// Prints the status of one member, or of all.
    Status { node: Option<u64> },
    /// Prints why a member last stopped leading.
    StepDown { node: u64 },
    /// Prints what a member has applied and what is on its disk, or that of all members.
    State { node: Option<u64> },
}

/// One script.
#[derive(Debug, Default)]
pub(crate) struct Script {
    cluster: Cluster,
}

impl goldenscript::Runner for Script {
    type Command = Verb;

    fn run(&mut self, verb: &Verb, _: &Context) -> Result<String, Box<dyn Error>> {
        self.run_verb(verb)?;
        Ok(std::mem::take(&mut self.cluster.output))
    }
}

impl Script {
    fn run_verb(&mut self, verb: &Verb) -> Result<(), Box<dyn Error>> {
        let cluster = &mut self.cluster;
        match verb {
            Verb::Cluster { .. } => self.start(verb)?,
            Verb::Limit { name, value } => set_limit(cluster, name, *value)?,
            Verb::Manual { persist, apply } => {
                set_manual(&mut cluster.manual.persist, *persist);
                set_manual(&mut cluster.manual.apply, *apply);
            }
            Verb::Disk { node, term, vote, log, snapshot } => {
                let log = log.as_deref().unwrap_or_default();
                write_disk(cluster, NodeId(*node), *term, *vote, log, *snapshot)?;
            }
            Verb::Freeze { node } => cluster.freeze(NodeId(*node)),
            Verb::Thaw { node } => cluster.thaw(NodeId(*node)),
            Verb::Advance { duration_ms } => cluster.advance(*duration_ms, false),
            Verb::Run { duration_ms } => cluster.advance(*duration_ms, true),
            Verb::Election { node, timeout_ms } => {
                let timeout = ElectionTimeout::Exact(*timeout_ms);
                cluster.with(NodeId(*node), |node| node.set_election_timeout(timeout));
            }
            Verb::Status { node } => {
                for id in one_or_all(cluster, *node) {
                    if let Some(node) = &cluster.members[&id].node {
                        let line = print::status(&node.status());
                        cluster.say(&line);
                    }
                }
            }
            Verb::StepDown { node } => {
                let why = cluster.node(NodeId(*node)).last_step_down();
                cluster.say(print::step_down(why));
            }
            Verb::State { node } => {
                for id in one_or_all(cluster, *node) {
                    cluster.print_state(id);
                }
            }
            other => self.run_wish(other)?,
        }
        Ok(())
    }

    fn run_wish(&mut self, verb: &Verb) -> Result<(), Box<dyn Error>> {
        let cluster = &mut self.cluster;
        match verb {
            Verb::Campaign { node } => cluster.with(NodeId(*node), |node| node.campaign()),
            Verb::Propose { node, commands } => cluster.propose(NodeId(*node), commands),
            Verb::ProposeLarge { node, bytes } => {
                cluster.propose(NodeId(*node), &["x".repeat(*bytes)]);
            }
            Verb::Change { node, steps, expected, joint } => {
                let name: Vec<&str> = steps.iter().map(|step| step.text.as_str()).collect();
                let change = ConfigurationChange {
                    expected: *expected,
                    steps: steps.iter().map(|step| step.change.clone()).collect(),
                    always_joint: *joint,
                };
                cluster.change(NodeId(*node), &name.join(" "), change);
            }
            Verb::Leave { node } => {
                cluster.change(NodeId(*node), "leave", ConfigurationChange::default());
            }
            Verb::Join { node } => cluster.join(NodeId(*node)),
            Verb::Read { node, reads } => cluster.read(NodeId(*node), reads),
            Verb::Transfer { node, to } => {
                cluster.with(NodeId(*node), |node| node.transfer_leadership(NodeId(*to)));
            }
            Verb::ForgetLeader { node } => {
                cluster.with(NodeId(*node), |node| node.forget_leader());
            }
            Verb::HandOver { node } => cluster.with(NodeId(*node), |node| {
                node.hand_over();
            }),
            Verb::Compact { node, index } => cluster.compact(NodeId(*node), LogIndex(*index)),
            Verb::HandOut { node, which } => {
                let hand_out = match which.as_str() {
                    "committed" => HandOut::Committed,
                    "durable" => HandOut::Durable,
                    "no" => HandOut::Nothing,
                    _ => return Err("committed, durable or no".into()),
                };
                cluster.with(NodeId(*node), |node| node.set_hand_out(hand_out));
            }
            Verb::Overload { node, is } => {
                cluster.with(NodeId(*node), |node| node.set_overloaded(*is == Switch::On));
            }
            Verb::Fitness { node, is } => cluster.with(NodeId(*node), |it| it.set_fitness(is.0)),
            Verb::SnapshotAdvanced { node, to } => {
                cluster.with(NodeId(*node), |node| node.snapshot_advanced(NodeId(*to)));
            }
            Verb::Unreachable { node, peer } => {
                cluster.with(NodeId(*node), |node| node.peer_unreachable(NodeId(*peer)));
            }
            Verb::Snapshot { node, to, last } => {
                let mut snapshot = cluster.member(NodeId(*node)).disk.snapshot.clone();
                snapshot.last = last.map_or(snapshot.last, |id| id.0);
                cluster.send_snapshot(NodeId(*node), NodeId(*to), snapshot);
            }
            Verb::SnapshotSent { node, to, delivered } => {
                let (to, delivered) = (NodeId(*to), *delivered);
                cluster.with(NodeId(*node), |node| node.snapshot_sent(to, delivered));
            }
            other => self.run_disk(other)?,
        }
        Ok(())
    }

    fn run_disk(&mut self, verb: &Verb) -> Result<(), Box<dyn Error>> {
        let cluster = &mut self.cluster;
        match verb {
            Verb::Persist { node, count } => {
                for _ in 0..count.unwrap_or(usize::MAX) {
                    if !cluster.persist_one(NodeId(*node)) {
                        break;
                    }
                }
            }
            Verb::Stall { node } => {
                cluster.stalled.insert(NodeId(*node));
            }
            Verb::Resume { node } => {
                while cluster.persist_one(NodeId(*node)) {}
                cluster.stalled.remove(&NodeId(*node));
            }
            Verb::Apply { node } => cluster.apply(NodeId(*node)),
            Verb::Load { node, fail } => {
                if !cluster.load_one(NodeId(*node), *fail) {
                    return Err("nothing is being loaded".into());
                }
            }
            Verb::Crash { node } => cluster.crash(NodeId(*node)),
            Verb::Restart { node } => cluster.restart(NodeId(*node)),
            Verb::Wipe { node } => cluster.member(NodeId(*node)).lose_disk(),
            Verb::Rejoin { node } => cluster.rejoin(NodeId(*node)),
            Verb::Reinstate { leader, node } => cluster.reinstate(NodeId(*leader), NodeId(*node)),
            Verb::Image { node } => cluster.copy_disk(NodeId(*node)),
            Verb::Restore { node } => cluster.restore(NodeId(*node)),
            Verb::HoldCopy { node } => {
                cluster.with(NodeId(*node), quorate_raft::Node::doubt_and_hold);
            }
            Verb::ReleaseCopy { node, later } => {
                cluster.with(NodeId(*node), |node| node.release(later.map(NodeId)));
            }
            Verb::Ask { node, peers } => {
                peers.iter().for_each(|peer| cluster.ask(NodeId(*node), NodeId(*peer)));
            }
            Verb::Vouch { node } => cluster.vouch(NodeId(*node)),
            Verb::Skip { node } => cluster.skip_unstarted(NodeId(*node)),
            Verb::Require { nodes } => cluster.require_incarnations(nodes),
            other => self.run_network(other)?,
        }
        Ok(())
    }

    fn run_network(&mut self, verb: &Verb) -> Result<(), Box<dyn Error>> {
        let cluster = &mut self.cluster;
        let network = &mut cluster.network;
        match verb {
            Verb::Deliver { from, to, kind, count } => {
                cluster.deliver(&filter(from, to, kind, count));
            }
            Verb::Drop { from, to, kind, count } => {
                let filter = filter(from, to, kind, count);
                let dropped = network.take(&filter);
                let all = filter == Filter::default();
                assert!(all || !dropped.is_empty(), "there is something to drop");
            }
            Verb::Hold { name, from, to, kind, count } => {
                assert!(
                    network.hold(name, &filter(from, to, kind, count)) > 0,
                    "something to hold"
                );
            }
            Verb::Copy { name, from, to, kind, count } => {
                assert!(
                    network.copy(name, &filter(from, to, kind, count)) > 0,
                    "something to copy"
                );
            }
            Verb::Release { name } => cluster.release(name),
            Verb::Stabilize => cluster.stabilize(),
            Verb::Partition { groups } => partition(cluster, groups)?,
            Verb::Cut { from, to } => network.cut(NodeId(*from), NodeId(*to)),
            Verb::Heal => {
                for (from, to) in pairs(cluster) {
                    cluster.network.mend(from, to);
                }
            }
            Verb::ForgeAppend { from, to, term, previous, entries, commit } => {
                let entries = parse_entries(entries.as_deref().unwrap_or_default())?;
                let (previous, commit) = (previous.0, LogIndex(*commit));
                let message = Message::AppendRequest { sequence: 1, previous, entries, commit };
                forge(cluster, *from, *to, *term, message);
            }
            Verb::ForgeVote { from, to, term, last } => {
                let message = Message::VoteRequest { last: last.0, transfer: false };
                forge(cluster, *from, *to, *term, message);
            }
            Verb::ForgeHeartbeat { from, to, term, commit } => {
                let message = Message::Heartbeat { sequence: 1, commit: LogIndex(*commit) };
                forge(cluster, *from, *to, *term, message);
            }
            other => return Err(format!("{other:?} is not run by anyone").into()),
        }
        Ok(())
    }

    fn start(&mut self, verb: &Verb) -> Result<(), Box<dyn Error>> {
        let Verb::Cluster { nodes, config: policy, leader, election, heartbeat, .. } = verb else {
            return Err("a cluster begins with `cluster`".into());
        };
        let Verb::Cluster { prevote, checkquorum, sticky, forward, leave, failover, lease, .. } =
            verb
        else {
            return Err("a cluster begins with `cluster`".into());
        };
        let Verb::Cluster { persist, apply, load, snapshot, priorities, .. } = verb else {
            return Err("a cluster begins with `cluster`".into());
        };
        let configure = |id| {
            let mut config = match policy.as_deref() {
                Some("plain") => {
                    Config::plain(id, heartbeat.unwrap_or(100), election.unwrap_or(1000))
                }
                _ => Config::new(id, 1),
            };
            if let Some(election) = election {
                config.election_timeout = ElectionTimeout::Exact(*election);
            }
            config.heartbeat_interval_ms = heartbeat.unwrap_or(config.heartbeat_interval_ms);
            let set = |policy: &mut bool, switch: &Option<Switch>| {
                *policy = switch.map_or(*policy, |switch| switch == Switch::On);
            };
            set(&mut config.pre_vote, prevote);
            set(&mut config.check_quorum, checkquorum);
            set(&mut config.sticky_leader, sticky);
            set(&mut config.forward_proposals, forward);
            config.fast_failover_ms = *failover;
            config.priorities = priorities.clone().unwrap_or_default().0;
            config.lease_reads = lease.map(|lease| LeaseReads {
                clock_drift_parts_per_million: 100_000,
                serve: lease == Lease::On,
                ..LeaseReads::new(config.election_timeout.minimum_ms())
            });
            config.leave_joint_by_itself = *leave != Some(By::Script);
            config
        };
        self.cluster = Cluster::new(*nodes, Manual::default(), configure);
        if let Some(leader) = leader {
            self.cluster.with(NodeId(*leader), |node| node.campaign());
            self.cluster.stabilize();
        }
        let by_script = |by: &Option<By>| *by == Some(By::Script);
        self.cluster.manual = Manual {
            persist: by_script(persist),
            apply: by_script(apply),
            load: by_script(load),
            snapshot: by_script(snapshot),
        };
        // Every script begins in the same way, so this is not shown.
        self.cluster.output.clear();
        Ok(())
    }
}

fn set_manual(manual: &mut bool, by: Option<By>) {
    *manual = by.map_or(*manual, |by| by == By::Script);
}

fn parse_entries(text: &str) -> Result<Vec<Entry>, Box<dyn Error>> {
    let ids = text.split('/').filter(|id| !id.is_empty());
    let entry = |id: &str| Ok(Entry { id: id.parse::<Id>()?.0, payload: Payload::Empty });
    ids.map(entry).collect()
}

fn forge(cluster: &mut Cluster, from: u64, to: u64, term: u64, message: Message) {
    let (from, to, term) = (NodeId(from), NodeId(to), Term(term));
    let envelope = Envelope { group: GroupId(0), from, to, term, message };
    cluster.with(to, |node| node.step(envelope));
}

fn filter(
    from: &Option<u64>,
    to: &Option<u64>,
    kind: &Option<String>,
    count: &Option<usize>,
) -> Filter {
    Filter { from: *from, to: *to, kind: kind.clone(), count: *count }
}

fn one_or_all(cluster: &Cluster, node: Option<u64>) -> Vec<NodeId> {
    node.map_or_else(|| cluster.members.keys().copied().collect(), |node| vec![NodeId(node)])
}

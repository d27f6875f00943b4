//! A machine, its disk, and the replica that runs on it.

use std::collections::BTreeMap;

use quorate_raft::{
    Config, Configuration, ConfigurationChange, Envelope, MemberChange, Millis, NodeId, Payload,
    Role,
};
use quorate_raft_founding::healing::{End, Healer, Problem, Remedy};
use quorate_raft_founding::history::{Disk, Disks, History};
use quorate_raft_founding::meeting::{Introduction, Quorum};
use quorate_replica::{Action, Event, Host, HostConfig, Reinstatement, Replica, ReplicaConfig};

use super::oracle::{Causes, Oracle};
use super::start::Starting;
use crate::instant_log::InstantLog;
use crate::violation::{Checker, Violation};

/// Marks the number of a disk whose member knows that it lost the one before.
pub(super) const REBORN: u64 = 1 << 40;
/// Marks the record that gives such a member its vote back.
const REINSTATED: u64 = 1 << 41;
const READ_INTERVAL_MS: u64 = 500;

pub(super) fn disk(number: u64) -> Disk {
    if number < REBORN { Disk::First(number) } else { Disk::Later(number % REBORN) }
}

pub(super) fn recorded(configuration: &Configuration) -> Disks {
    let known = configuration.members.iter().filter(|(_, member)| member.incarnation != 0);
    known.map(|(&id, member)| (id, disk(member.incarnation))).collect()
}

pub(super) struct Machine {
    pub(super) address: usize,
    pub(super) state: State,
    /// The machines of the cluster to which it has given way. It is lost with the disk.
    pub(super) superseded_by: Vec<usize>,
}

pub(super) enum State {
    Down {
        until_ms: u64,
        data: Option<Box<Data>>,
    },
    Starting(Box<Starting>),
    Running(Box<Member>),
    /// It keeps its data, and waits for an operator.
    Stopped,
}

/// What is on a disk.
pub(super) struct Data {
    pub(super) id: NodeId,
    pub(super) number: u64,
    pub(super) history: History,
    pub(super) log: InstantLog,
    /// The member list at its first start.
    pub(super) joined: Configuration,
    /// Where it has last found each peer.
    pub(super) addresses: BTreeMap<NodeId, usize>,
    pub(super) causes: Causes,
}

pub(super) struct Member {
    pub(super) data: Box<Data>,
    pub(super) host: Host<(), (), ()>,
    pub(super) boot: u64,
    pub(super) connections: BTreeMap<NodeId, Connection>,
    /// The disk with which each peer has connected last.
    pub(super) seen: BTreeMap<NodeId, u64>,
    pub(super) has_alarm: bool,
    confirmed_at_ms: Option<u64>,
}

pub(super) struct Connection {
    /// Of the receiver.
    pub(super) boot: u64,
    /// The sender's history in the last handshake.
    pub(super) shown: History,
}

impl Machine {
    pub(super) fn new(address: usize, starts_at_ms: u64) -> Self {
        Self {
            address,
            state: State::Down { until_ms: starts_at_ms, data: None },
            superseded_by: Vec::new(),
        }
    }

    pub(super) fn member(&self) -> Option<&Member> {
        if let State::Running(member) = &self.state { Some(member) } else { None }
    }

    pub(super) fn member_mut(&mut self) -> Option<&mut Member> {
        if let State::Running(member) = &mut self.state { Some(member) } else { None }
    }

    pub(super) fn data(&self) -> Option<&Data> {
        match &self.state {
            State::Down { data, .. } => data.as_deref(),
            State::Starting(starting) => starting.data.as_deref(),
            _ => self.member().map(|member| &*member.data),
        }
    }

    /// Its member stops, and the shipped healer chooses the remedy. A supervisor would restart a process
    /// that has used up its restarts, so each stop gets a new healer.
    pub(super) fn stop(&mut self, problem: Problem, now_ms: u64) {
        let is_log_empty = self.data().is_some_and(|data| data.log.entries.is_empty());
        match Healer::default().remedy(End { problem, has_run: true, is_log_empty }) {
            Some(Remedy::Restart | Remedy::WaitForRoom) => self.crash(now_ms),
            Some(Remedy::Rejoin(_)) => self.state = State::Down { until_ms: now_ms, data: None },
            None => self.state = State::Stopped,
        }
    }

    pub(super) fn crash(&mut self, until_ms: u64) {
        let data = match std::mem::replace(&mut self.state, State::Stopped) {
            State::Down { data, .. } => data,
            State::Starting(starting) => starting.data,
            State::Running(member) => Some(member.data),
            State::Stopped => return,
        };
        self.state = State::Down { until_ms, data };
    }
}

impl Data {
    pub(super) fn holds_writes(&self) -> bool {
        self.log.entries.iter().any(|entry| matches!(entry.payload, Payload::Command { .. }))
    }
}

impl Member {
    pub(super) fn start(data: Box<Data>, boot: u64, seed: u64, now_ms: u64) -> Self {
        let recovered = data.log.recover();
        let record = recovered.configuration().members.get(&data.id);
        let quarantined = data.number >= REBORN
            && record.is_none_or(|own| own.incarnation != data.number | REINSTATED);
        let raft = Config { quarantined, ..Config::new(data.id, seed) };
        let replica = Replica::new(ReplicaConfig::new(raft, boot), recovered, Millis(now_ms));
        let config = HostConfig {
            boot,
            incarnation: data.number,
            committed: data.log.first.clone(),
            promoted: |member| Some(member.clone()),
            is_reborn: |number| (REBORN..REINSTATED).contains(&number),
        };
        let mut host = Host::new(replica, config).with_reinstatement(Reinstatement {
            reinstated: |number| number | REINSTATED,
            is_replaced_by: |number, other| number % REBORN < other % REBORN,
        });
        host.set_reinstating(true);
        Self {
            data,
            host,
            boot,
            connections: BTreeMap::new(),
            seen: BTreeMap::new(),
            has_alarm: false,
            confirmed_at_ms: None,
        }
    }

    /// Its latest member list.
    pub(super) fn members(&self) -> &Configuration {
        let logged = self.host.replica().node().configuration();
        let is_current = logged.version >= self.data.joined.version && !logged.members.is_empty();
        if is_current { logged } else { &self.data.joined }
    }

    /// The number of the latest disk that it knows of a member, or 0.
    pub(super) fn disk_of(&self, id: NodeId) -> u64 {
        let recorded = self.members().members.get(&id).map(|member| member.incarnation);
        let founder = match self.data.history.founders.get(&id) {
            Some(&Disk::First(number)) => Some(number),
            _ => None,
        };
        let known = [recorded, self.seen.get(&id).copied(), founder].into_iter().flatten();
        known.max_by_key(|number| number % REBORN).unwrap_or(0)
    }

    pub(super) fn introduction(&self) -> Introduction {
        Introduction {
            cluster: 1,
            member: self.data.id,
            disk: disk(self.data.number),
            history: self.data.history.clone(),
            recorded: recorded(self.members()),
            names: self.members().members.keys().map(|&id| (id, id.0.to_string())).collect(),
            has_entries: !self.data.log.entries.is_empty(),
            is_rebuilt: false,
        }
    }

    pub(super) fn quorum(&self, now_ms: u64) -> Quorum {
        match self.confirmed_at_ms {
            Some(at_ms) if now_ms <= at_ms + 2 * READ_INTERVAL_MS => Quorum::Confirmed,
            _ => Quorum::Unconfirmed,
        }
    }

    pub(super) fn leads(&self) -> bool {
        self.host.replica().status().role.role == Role::Leader
    }

    pub(super) fn write(&mut self) {
        self.host.propose([0].into(), ()).expect("the log is never behind");
    }

    /// Returns whether the log has the new learner.
    pub(super) fn add(&mut self, id: NodeId) -> bool {
        let steps = vec![MemberChange::AddLearner { id, member: Default::default() }];
        self.host.change(ConfigurationChange { expected: None, steps, always_joint: false }, None);
        self.members().members.contains_key(&id)
    }

    pub(super) fn tick(&mut self, now_ms: u64) {
        self.host.begin(Millis(now_ms), false);
        self.host.event(Event::Tick);
        if now_ms.is_multiple_of(READ_INTERVAL_MS) {
            self.host.read(());
        }
    }

    /// Does the work that the replica asks for, and returns its messages.
    pub(super) fn act(
        &mut self,
        now_ms: u64,
        oracle: &mut Oracle,
    ) -> Result<Vec<Envelope>, Violation> {
        let mut messages = Vec::new();
        for action in self.host.take_actions() {
            match action {
                Action::Send(envelope) => messages.push(envelope),
                Action::Persist { persist, .. } => {
                    self.host.event(Event::Persisted(self.data.log.persist(persist)));
                    oracle.check_log(&self.data)?;
                }
                Action::Load(load) => {
                    let entries = self.data.log.load(&load);
                    self.host.event(Event::EntriesLoaded { load: load.id, entries });
                }
                Action::Apply(entries) => {
                    for (entry, _) in entries {
                        self.host.event(Event::Applied(entry.id.index));
                        oracle.apply(entry);
                    }
                }
                Action::ServeReads { .. } => self.confirmed_at_ms = Some(now_ms),
                Action::Stop(cause) => {
                    return Err(Violation::new(
                        Checker::Fault,
                        format!("{}: {cause:?}", self.data.id),
                    ));
                }
                _ => {}
            }
        }
        Ok(messages)
    }
}

use quorate_fuzz::Random;
use quorate_raft::{NodeId, Payload, Persist};

use super::*;
use crate::support::{Model, vote};

/// More disk operations than any step takes.
const OPERATIONS_MAX: u64 = 100;

#[derive(Clone, Debug, Default)]
struct Groups(BTreeMap<GroupId, Group>);

#[derive(Clone, Debug)]
struct Group {
    log: Model,
    commit: LogIndex,
}

enum Step {
    Append(Vec<GroupWrite>),
    FreeOldest,
}

impl Step {
    fn run(&self, log: &mut SharedWal) -> Result<(), WalError> {
        match self {
            Self::Append(writes) => log.append(writes),
            Self::FreeOldest => log.free_oldest(),
        }
    }
}

impl Group {
    /// Chooses a write, and applies it to the model.
    fn write(&mut self, group: GroupId, random: &mut Random) -> GroupWrite {
        let (last, log) = (self.log.last(), &mut self.log);
        let mut base = snapshot(0, 0);
        base.configuration.version = random.number();
        let term = log.hard_state.term.0;
        let mut write = persist(Vec::new());
        let mut first = last.index.0 + 1;
        match random.below(10) {
            0 => return create(group),
            1 => {
                let index = LogIndex(random.below(first as usize + 2) as u64);
                self.commit = self.commit.max(index.min(last.index));
                return GroupWrite::Commit { group, index };
            }
            kind @ (2 | 3) if !log.entries.is_empty() => {
                base.last = random.choose(&log.entries).id;
                self.commit = self.commit.max(base.last.index);
                if kind == 2 {
                    log.rebase(&base);
                    return GroupWrite::Compact { group, base };
                }
                write.snapshot = Some(base);
            }
            4 => {
                self.commit.0 += 1 + random.below(5) as u64;
                (base.last, first) = (snapshot(term + 1, self.commit.0).last, self.commit.0 + 1);
                write = Persist { snapshot: Some(base), ..vote(term + 1, 2) };
            }
            5 => {
                first -= random.below((first - self.commit.0) as usize) as u64;
                write = vote(term + 1, random.number());
            }
            _ => {}
        }
        let term = write.hard_state.map_or(term, |it| it.term.0);
        for index in first..first + random.below(4) as u64 {
            let mut entry = entry(term, index, &vec![random.below(4) as u8; random.below(1500)]);
            if random.below(8) == 0 {
                let configuration = quorate_raft::Configuration::of_voters([NodeId(index)]).into();
                entry.payload = Payload::Configuration { request: None, configuration };
            }
            write.entries.push(entry);
        }
        log.apply(&write);
        GroupWrite::Persist { group, persist: write }
    }
}

impl Groups {
    /// Chooses a step, and applies it to the model.
    fn step(&mut self, groups: usize, writes_max: usize, random: &mut Random) -> Step {
        if random.below(6) == 0 {
            return Step::FreeOldest;
        }
        let writes = (0..=random.below(writes_max)).map(|_| {
            let group = GroupId(random.below(groups) as u64);
            let Some(model) = self.0.get_mut(&group) else {
                self.0.insert(group, Group { log: Model::new(), commit: LogIndex(0) });
                return create(group);
            };
            if random.below(12) > 0 {
                return model.write(group, random);
            }
            self.0.remove(&group);
            GroupWrite::Drop { group }
        });
        Step::Append(writes.collect())
    }

    fn check(&self, log: &SharedWal) {
        for (&group, Group { log: model, commit }) in &self.0 {
            let found = log.group(group).unwrap();
            model.check_summary(&found.recovered);
            let (hard_state, snapshot) = (found.recovered.hard_state, found.recovered.snapshot);
            assert_eq!(Model { hard_state, snapshot, entries: read_all(log, group) }, *model);
            assert_eq!((found.commit, found.remains), (*commit, None));
        }
    }

    /// Whether each group has or owes all that the model has.
    fn is_promised_by(&self, opened: &Opened) -> bool {
        self.0.keys().eq(opened.groups.keys())
            && self.0.iter().all(|(id, Group { log, commit })| {
                let (found, recovered) = (&opened.groups[id], &opened.groups[id].recovered);
                let owed = found.remains.as_ref().map(|it| (it.owed, it.commit));
                owed.unwrap_or((recovered.last_id(), found.commit)) == (log.last(), *commit)
                    && (recovered.hard_state, &recovered.snapshot)
                        == (log.hard_state, &log.snapshot)
                    && log.entries.starts_with(&read_all(&opened.log, *id))
            })
    }

    /// Pays the debts, which must begin with an entry of the interrupted step.
    fn pay(&self, opened: &mut Opened, step: &Step) {
        for (&group, found) in opened.groups.iter().filter(|(_, it)| it.remains.is_some()) {
            let mut lost = self.0[&group].log.entries.clone();
            lost.retain(|entry| entry.id.index > found.recovered.last);
            let Step::Append(writes) = step else { panic!("a move has lost an entry") };
            let has_it = |write: &GroupWrite| match write {
                GroupWrite::Persist { persist, .. } => persist.entries.contains(&lost[0]),
                _ => false,
            };
            assert!(writes.iter().any(has_it), "an acknowledged entry is lost");
            opened.log.append(&[GroupWrite::Persist { group, persist: persist(lost) }]).unwrap();
        }
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..quorate_fuzz::number("QUORATE_SEEDS", 3)
}

#[test]
fn many_groups_behave_as_their_models_across_restarts() {
    for seed in seeds() {
        let (disk, mut random, mut model) =
            (MemoryDisk::new(seed), Random::new(seed), Groups::default());
        let mut log = new_log(&disk);
        let groups = [2, 10, 100][seed as usize % 3];
        for _ in 0..12 {
            for _ in 0..10 {
                model.step(groups, groups, &mut random).run(&mut log).unwrap();
            }
            model.check(&log);
            disk.crash();
            let opened = open(&disk).unwrap();
            assert!(opened.problem.is_none() && model.is_promised_by(&opened), "seed {seed}");
            assert_eq!((opened.log.pinning(), opened.log.bytes()), (log.pinning(), log.bytes()));
            log = opened.log;
            model.check(&log);
        }
        assert!(*log.reader().segments().start() > 5, "segments were freed");
    }
}

/// The steps include moves, and groups that are dropped and created again while segments are freed.
/// Both have lost data in raft-engine (#288, #142).
#[test]
fn a_power_failure_at_any_operation_keeps_all_that_was_acknowledged() {
    let mut debts = 0;
    for seed in seeds() {
        let (disk, mut random, mut after) =
            (MemoryDisk::new(seed), Random::new(seed), Groups::default());
        let mut log = new_log(&disk);
        for _ in 0..30 {
            let before = after.clone();
            let step = after.step(4, 6, &mut random);
            for operations in 0.. {
                assert!(operations < OPERATIONS_MAX, "the step never succeeds");
                let cut = disk.fork();
                let mut log = open(&cut).unwrap().log;
                cut.cut_power_after(operations);
                let is_acknowledged = step.run(&mut log).is_ok();
                for loss in [1, 2, 4, 12] {
                    let image = cut.fork();
                    image.crash_keeping(&mut |_| random.below(loss) > 0);
                    // The start itself is interrupted too.
                    image.cut_power_after(random.below(8) as u64);
                    drop(open(&image));
                    image.crash();
                    let mut opened = open(&image).unwrap();
                    assert!(opened.problem.is_none(), "seed {seed}: {:?}", opened.problem);
                    let is_after = after.is_promised_by(&opened);
                    assert!(is_after || (!is_acknowledged && before.is_promised_by(&opened)));
                    debts += opened.groups.values().filter(|it| it.remains.is_some()).count();
                    if is_after && !is_acknowledged {
                        after.pay(&mut opened, &step);
                    }
                    if is_after { &after } else { &before }.check(&opened.log);
                }
                if is_acknowledged {
                    break;
                }
            }
            step.run(&mut log).unwrap();
        }
    }
    assert!(debts > 20, "only {debts} torn ends were tested");
}

#[test]
fn a_start_after_a_failed_sync_returns_only_durable_data() {
    let (disk, mut random, mut model) = (MemoryDisk::new(1), Random::new(1), Groups::default());
    let mut log = new_log(&disk);
    for _ in 0..40 {
        let step = model.step(4, 6, &mut random);
        for syncs in 0.. {
            assert!(syncs < OPERATIONS_MAX, "the step never succeeds");
            let disk = disk.fork();
            let mut log = open(&disk).unwrap().log;
            disk.fail_sync(syncs);
            if step.run(&mut log).is_ok() {
                break;
            }
            assert!(matches!(log.append(&[]), Err(WalError::Poisoned)));
            disk.kill();
            let groups = open(&disk).unwrap().groups;
            disk.crash_keeping(&mut |_| false);
            assert_eq!(open(&disk).unwrap().groups, groups);
        }
        step.run(&mut log).unwrap();
    }
}

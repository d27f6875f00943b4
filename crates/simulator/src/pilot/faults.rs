//! Injects the faults of a seed, and ends them.

use super::member::Member;
use super::server::Server;
use super::{AGENTS, World};
use crate::Rng;

#[derive(Clone, Copy)]
enum Fault {
    Loss,
    Partition,
    Crash,
    Outage,
    Pause,
    Replacement,
    Kill,
}

/// The faults of a seed. It has only some, because frequent faults would hide the others.
pub(super) struct Plan {
    faults: Vec<Fault>,
    /// Whether short faults follow each other quickly, while agents still recover from the last.
    is_hectic: bool,
}

pub(super) fn draw(rng: &mut Rng) -> Plan {
    use Fault::{Crash, Kill, Loss, Outage, Partition, Pause, Replacement};
    let all = [Loss, Partition, Partition, Crash, Crash, Outage, Pause, Replacement];
    let faults = all.into_iter().filter(|_| rng.chance(600)).chain([Kill]).collect();
    Plan { faults, is_hectic: rng.chance(300) }
}

impl World {
    /// Injects one of the faults. Returns the time of the next one.
    pub(super) fn inject(&mut self, plan: &Plan) -> u64 {
        let leader = self.servers.iter().position(|it| it.member().is_some_and(Member::leads));
        let (is_settled, count) = (self.is_settled(), self.servers.len());
        let ctx = &mut self.ctx;
        let is_quick = plan.is_hectic || !ctx.oracle.has_commits();
        let longest_ms = ctx.run.rng.pick(if is_quick { &[500, 3000] } else { &[3000, 30_000] });
        let until_ms = ctx.run.now_ms + ctx.run.rng.below(longest_ms);
        let place = ctx.run.rng.position(count);
        match ctx.run.rng.pick(&plan.faults) {
            Fault::Loss => {
                ctx.run.note("fault: loss and delay", format_args!("until {until_ms}"));
                ctx.network.lossy_until_ms = until_ms;
            }
            Fault::Partition => {
                let side = (0..count).filter(|_| ctx.run.rng.chance(400)).collect();
                ctx.run.note("fault: a partition", format_args!("{side:?} until {until_ms}"));
                (ctx.network.side, ctx.network.split_until_ms) = (side, until_ms);
            }
            Fault::Crash => {
                ctx.run.note("fault: a crash", format_args!("{place} until {until_ms}"));
                self.servers[place].crash(until_ms);
            }
            Fault::Outage => {
                ctx.run.note(
                    "fault: a majority is down",
                    format_args!("from {place} until {until_ms}"),
                );
                (0..=count / 2).for_each(|it| self.servers[(place + it) % count].crash(until_ms));
            }
            Fault::Pause => {
                let place = leader.unwrap_or(place);
                ctx.run.note("fault: a pause", format_args!("{place} until {until_ms}"));
                self.servers[place].paused_until_ms = until_ms;
            }
            // An operator replaces one server at a time, and only if the others have a quorum.
            Fault::Replacement if is_settled && ctx.oracle.voters() >= 3 => {
                if !self.servers[place].is_replaced() {
                    ctx.run.note("fault: a server is replaced", format_args!("{place} by {count}"));
                    self.servers[place].crash(u64::MAX);
                    let seed = self.servers.iter().position(|server| !server.is_replaced());
                    let seeds = Vec::from_iter(seed);
                    self.servers.push(Server::new(count, seeds, ctx.expected > 1, until_ms));
                }
            }
            Fault::Replacement => {}
            Fault::Kill => self.agents[ctx.run.rng.position(AGENTS)].kill(ctx, until_ms),
        }
        let longest_ms = ctx.run.rng.pick(if is_quick { &[300, 3000] } else { &[3000, 12_000] });
        ctx.run.now_ms + ctx.run.rng.below(longest_ms)
    }

    /// Ends all faults of servers. One agent is killed, so that each seed has a calm failure.
    pub(super) fn heal(&mut self) {
        const KILLED_MS: u64 = 15_000;
        let ctx = &mut self.ctx;
        ctx.run.trace.line(format_args!("the faults end"));
        (ctx.network.lossy_until_ms, ctx.network.split_until_ms) = (0, 0);
        for server in self.servers.iter_mut().filter(|server| !server.is_replaced()) {
            (server.down_until_ms, server.paused_until_ms) = (0, 0);
        }
        self.agents[0].kill(ctx, ctx.run.now_ms + KILLED_MS);
    }
}

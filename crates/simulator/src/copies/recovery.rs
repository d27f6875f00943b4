//! An operator asks for a recovery by force. The shipped guard decides; this module mirrors how
//! `quorate_raft_runtime::upkeep::Survivor` calls the other members.

use quorate_raft::NodeId;
use quorate_raft_founding::recovery::{Candidate, Refusal, Reply, Up, answer_of};

use super::directory::address_in;
use super::{Power, World};

/// Whether the operator's command can make a TLS connection to the other members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Certificates {
    Given,
    Missing,
}

/// Asks the guard whether the stopped member on this machine may be recovered.
pub(super) fn check(
    world: &World,
    place: usize,
    certificates: Certificates,
) -> Result<(), Refusal> {
    let directory = &world.machines[place].directory;
    let recovered = directory.recover();
    let configuration = recovered.configuration();
    let reply = |peer: NodeId| {
        let is_running = world.production().any(|(other, machine)| {
            machine.directory.id == peer
                && Some(machine.address) == address_in(configuration, peer)
                && machine.process().is_some()
                && world.reaches(place, other)
        });
        match certificates {
            _ if !is_running => Reply::Absent,
            Certificates::Given => Reply::Up(Up { recoveries: 0, can_elect: true }),
            Certificates::Missing => Reply::NeedsCertificates,
        }
    };
    let peers = configuration.members.keys().filter(|&&id| id != directory.id);
    let candidate = Candidate { id: directory.id, configuration, has_lost_data: false };
    candidate.check(peers.map(|&peer| (peer, answer_of([reply(peer)]))))
}

/// Starts a stopped member as `--force-new-cluster` does. After a refusal, it starts without the flag.
pub(super) fn force(world: &mut World, place: usize, certificates: Certificates) {
    if check(world, place, certificates).is_ok() {
        let directory = &mut world.machines[place].directory;
        let forced = directory.recover().force_sole_voter(directory.id);
        directory.log.persist(forced);
        world.note_at("an operator forces a recovery", place);
    } else {
        world.note_at("a recovery is refused", place);
    }
    world.machines[place].power = Power::OffUntil(0);
}

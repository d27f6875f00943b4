//! Starts members from prepared or copied disks, and asks the peers of doubtful ones.

use std::error::Error;

use quorate_raft::doubt::Heard;
use quorate_raft::unstarted::Unstarted;
use quorate_raft::{Entry, EntryId, HardState, Node, NodeId, Payload, Term};

use crate::arguments::Id;
use crate::cluster::Cluster;
use crate::network::Filter;

impl Cluster {
    pub(crate) fn copy_disk(&mut self, id: NodeId) {
        let member = self.member(id);
        member.image = Some(member.disk.clone());
    }

    pub(crate) fn restore(&mut self, id: NodeId) {
        self.crash(id);
        let member = self.member(id);
        member.disk = member.image.clone().expect("its disk was copied");
        member.has_lost_a_disk = true;
        self.restart(id);
        self.with(id, Node::doubt);
    }

    pub(crate) fn ask(&mut self, id: NodeId, peer: NodeId) {
        // The peer stops hearing the original before it answers.
        self.network.take(&Filter { from: Some(id.0), to: Some(peer.0), ..Filter::default() });
        let asked = self.node(peer);
        let (term, last, members) = (asked.term(), asked.status().last, asked.possible_members());
        let take = if asked.may_have_original() { Node::reach_member } else { Node::hear_member };
        let heard = take(self.node(id), peer, term, last, &members);
        self.report_doubt(id, &format!("hears {peer} term={term} last={last}"), heard);
    }

    pub(crate) fn vouch(&mut self, id: NodeId) {
        let heard = self.node(id).give_up_unheard();
        self.report_doubt(id, "is vouched for", heard);
    }

    pub(crate) fn skip_unstarted(&mut self, id: NodeId) {
        let heard = self.node(id).skip_unstarted();
        self.report_doubt(id, "skips unstarted learners", heard);
    }

    pub(crate) fn require_incarnations(&mut self, ids: &[u64]) {
        for &id in ids {
            self.with(NodeId(id), |node| node.treat_unstarted(Unstarted::Skipped));
        }
    }

    fn report_doubt(&mut self, id: NodeId, event: &str, heard: Heard) {
        let node = self.node(id);
        let unheard =
            Vec::from_iter(node.unheard_members().iter().map(NodeId::to_string)).join(" ");
        let result = match (heard, node.owed()) {
            (Heard::Settled, Some(owed)) => format!("settled, owes {owed}"),
            (Heard::Settled, None) => "settled".to_owned(),
            (Heard::NewPass, _) => "new pass".to_owned(),
            _ if unheard.is_empty() && node.is_held() => "is held".to_owned(),
            _ => format!("waits for {unheard}"),
        };
        self.say(&format!("{id} {event}: {result}"));
        self.with(id, |_| {});
    }
}

pub(crate) fn write_disk(
    cluster: &mut Cluster,
    id: NodeId,
    term: u64,
    vote: Option<u64>,
    log: &str,
    snapshot: Option<Id>,
) -> Result<(), Box<dyn Error>> {
    cluster.crash(id);
    let disk = &mut cluster.member(id).disk;
    disk.hard_state = HardState { term: Term(term), vote: vote.map(NodeId) };
    disk.entries.clear();
    if let Some(snapshot) = snapshot {
        disk.snapshot.last = snapshot.0;
    }
    for (at, term) in log.split('/').filter(|term| !term.is_empty()).enumerate() {
        let index = disk.snapshot.last.index.0 + at as u64 + 1;
        let id = EntryId::new(term.parse()?, index);
        disk.entries.push(Entry { id, payload: Payload::Empty });
    }
    cluster.restart(id);
    cluster.output.clear();
    Ok(())
}

//! Leaders that do not know that they are deposed, and wrong clocks (pd #4884, #8836, #9157).

use quorate_range_placement::WantedNumbers;

use super::*;

impl Scene {
    /// A leader without a quorum keeps leading for seconds.
    fn patient(mut settings: Settings) -> Checked<Self> {
        settings.host.election_timeout_ms = 3000;
        let mut scene = Self::with(settings, 0)?;
        scene.put(N1, &["a"])?;
        Ok(scene)
    }

    /// Cuts off node 1, with its `side`. The others commit while it still believes that it leads.
    fn depose(side: &[NodeNumber], nodes: usize) -> Checked<Self> {
        let mut scene = Self::patient(large_log(nodes))?;
        scene.partition(side, LONG);
        scene.successor(SYSTEM)?;
        scene.put(N3, &["a"])?;
        assert!(scene.status(N1).replicas.iter().all(|replica| replica.serves));
        Ok(scene)
    }

    /// The others lose their connections to node 1, and replace it before it misses their frames.
    fn depose_unnoticed(&mut self) -> Checked {
        for node in [N2, N3] {
            self.disconnect(N1, node);
        }
        self.partition(&[N1], LONG);
        self.successor(SYSTEM)?;
        self.put(N3, &["a"])?;
        assert!(self.status(N1).nodes.values().all(|peer| peer.boot.is_some()));
        Ok(())
    }

    /// The checks of the history decide whether the answers are right.
    fn ask_and_finish(mut self, node: NodeNumber) -> Checked {
        let timestamp = self.spawn(node, async |client| client.timestamp().await);
        let read = self.spawn(node, async |client| client.run(get("a")).await);
        self.run_for(100 * MS)?;
        self.heal()?;
        self.join(&timestamp)?.unwrap().unwrap();
        self.join(&read)?.unwrap().unwrap();
        self.finish()
    }
}

#[test]
fn a_deposed_leader_serves_no_timestamp_and_no_read() -> Checked {
    Scene::depose(&[N1], 3)?.ask_and_finish(N1)
}

#[test]
fn one_term_report_is_no_quorum_of_five() -> Checked {
    Scene::depose(&[N1, NodeNumber(4)], 5)?.ask_and_finish(NodeNumber(4))
}

/// Node 4 has no replica. It reaches all nodes, and still takes node 1 for the leader.
#[test]
fn a_caller_discards_an_answer_that_its_poll_contradicts() -> Checked {
    let mut settings = without_detours(large_log(4));
    settings.host.election_timeout_ms = 3000;
    let mut scene = Scene::with(settings, 0)?;
    scene.put(N4, &["a"])?;
    scene.call(N4, async |client| client.timestamp().await)?.unwrap();
    for node in [N2, N3] {
        scene.cut(N1, node, LONG);
        scene.cut(node, N1, LONG);
    }
    scene.successor(SYSTEM)?;
    scene.put(N3, &["a"])?;
    assert!(scene.status(N1).replicas.iter().all(|replica| replica.serves));
    scene.ask_and_finish(N4)
}

/// After its restart, node 2 knows the new term, but reaches only the old leader.
#[test]
fn a_report_of_a_later_term_proves_nothing() -> Checked {
    let mut scene = Scene::depose(&[N1], 3)?;
    scene.kill(N2);
    scene.network.heal();
    scene.partition(&[N3], LONG);
    scene.start(N2)?;
    scene.ask_and_finish(N2)
}

/// Node 1 reads the answer to its round before the message that deposes it.
#[test]
fn a_voter_of_a_later_term_confirms_no_round() -> Checked {
    let mut scene = Scene::patient(without_detours(large_log(3)))?;
    scene.depose_unnoticed()?;
    let follower = if scene.leader(SYSTEM) == Some(N2) { N3 } else { N2 };
    scene.cut(N1, follower, 0);
    scene.cut(follower, N1, 0);
    scene.ask_and_finish(N1)
}

/// The answers to an earlier round are on their way while the others elect a new leader.
#[test]
fn a_barrier_takes_no_answer_from_before_its_need() -> Checked {
    let mut scene = Scene::patient(without_detours(large_log(3)))?;
    for node in [N2, N3] {
        scene.network.link(node, N1).busy_until = scene.now() + 300 * MS;
    }
    let read = async |client: Client| client.run(single(Step::GetLatest("a".into()))).await;
    scene.spawn(N1, read);
    scene.run_for(5 * MS)?;
    scene.depose_unnoticed()?;
    let later = scene.spawn(N1, read);
    scene.run_for(300 * MS)?;
    scene.heal()?;
    scene.join(&later)?.unwrap().unwrap();
    scene.finish()
}

#[test]
fn a_term_report_counts_only_once_the_leader_has_applied_its_split() -> Checked {
    let mut scene = Scene::new(3)?;
    let is_steady = |scene: &Scene| scene.replica(N1, FIRST).unwrap().is_steady;
    scene.lead(SYSTEM, N2)?;
    assert!(is_steady(&scene));
    scene.stall(N1, quorate_range_cluster::Lane::Apply, 200 * MS);
    let split = scene.spawn(N1, async |client| client.node.split("m".into()).await);
    scene.run_for(150 * MS)?;
    assert!(scene.knows_of_split(N2) && !is_steady(&scene));
    scene.join(&split)?.unwrap().unwrap();
    scene.run_for(10 * MS)?;
    assert!(is_steady(&scene));
    scene.finish()
}

#[test]
fn a_leader_that_is_elected_again_continues_above_its_successor() -> Checked {
    let mut scene = Scene::new(3)?;
    for leader in [N1, N2, N1] {
        scene.lead(SYSTEM, leader)?;
        scene.call(N3, async |client| client.timestamp().await)?.unwrap();
    }
    scene.finish()
}

/// Node 1 still has numbers from its term. Node 4 has no replica, so it polls the voters.
#[test]
fn a_deposed_leader_hands_out_no_number() -> Checked {
    let draw = async |client: Client| client.node.draw_numbers(WantedNumbers::next(1)).await;
    for caller in [N1, N4] {
        let mut scene = Scene::patient(without_detours(large_log(4)))?;
        scene.call(caller, draw)?.unwrap();
        for node in [N2, N3] {
            scene.cut(N1, node, LONG);
            scene.cut(node, N1, LONG);
        }
        scene.successor(SYSTEM)?;
        let earlier = scene.call(N3, draw)?.unwrap();
        assert!(scene.status(N1).replicas.iter().all(|replica| replica.serves));
        let later = scene.spawn(caller, draw);
        scene.run_for(100 * MS)?;
        scene.heal()?;
        assert!(scene.join(&later)?.unwrap().unwrap() > earlier);
        scene.finish()?;
    }
    Ok(())
}

/// The answer to the first caller is on its way when another node gets a later timestamp.
#[test]
fn a_caller_joins_no_request_that_was_sent() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N2, &["a"])?;
    scene.network.link(N1, N2).busy_until = scene.now() + 50 * MS;
    scene.spawn(N2, async |client| client.timestamp().await);
    scene.run_for(10 * MS)?;
    scene.put(N3, &["a"])?;
    scene.ask_and_finish(N2)
}

/// yugabyte #975.
#[test]
fn commits_keep_their_order_under_any_clock() -> Checked {
    let mut scene = Scene::new(3)?;
    for (leader, error_ms) in [(N2, 86_400_000), (N3, -86_400_000), (N1, i64::MAX), (N1, i64::MIN)]
    {
        scene.set_wall_clock(leader, error_ms);
        scene.lead(SYSTEM, leader)?;
        scene.put(leader, &["a"])?;
    }
    scene.black_out();
    scene.finish()
}

/// Node 2 has an acknowledged entry, but wins its election before it learns of the commit. Its
/// commit index stays behind while node 3 cannot write, although a term report confirms its term.
#[test]
fn a_new_leader_first_applies_the_entries_of_earlier_terms() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.cut(N1, N3, LONG);
    scene.put(N1, &["a"])?;
    scene.kill(N1);
    scene.crash(N3, Crash::Kill, 0);
    let deadline = scene.now() + 5000 * MS;
    while scene.replica(N2, FIRST).unwrap().leader != Some(N2) {
        assert!(scene.now() < deadline);
        scene.run_for(200)?;
    }
    scene.stall(N3, quorate_range_cluster::Lane::Log, LONG);
    scene.ask_and_finish(N3)
}

//! All members answer as one store: clients write and read on all of them at once, and no answer
//! may be older than an earlier one, even while members are killed. `cargo xtask
//! consistency` and `cargo xtask kill-all` run longer versions.

mod clients;
mod history;

pub(crate) use clients::Clients;

use testkit::cluster::Cluster;

use crate::number;

const MEMBERS: [usize; 3] = [0, 1, 2];
/// Answers of each member between two steps of a test.
const ANSWERS: usize = 100;

#[tokio::test]
#[ignore = "slow"]
async fn members_answer_as_one_store() {
    let cluster = Cluster::start(MEMBERS.len()).await;
    let clients = Clients::start(&cluster).await;
    for _ in 0..number("QUORATE_ROUNDS", 5) {
        clients.wait_for_answers(&MEMBERS, ANSWERS).await;
    }
    clients.finish().await;
}

/// Alternately kills a member and pauses the leader. A resumed leader does not know yet that
/// another one was elected.
#[tokio::test]
#[ignore = "slow"]
async fn members_that_are_killed_or_stopped_answer_as_one_store() {
    let mut cluster = Cluster::start(MEMBERS.len()).await;
    let clients = Clients::start_linearizable(&cluster).await;
    for round in 0..number("QUORATE_ROUNDS", 4) {
        clients.wait_for_answers(&MEMBERS, ANSWERS).await;
        let kill = round % 2 == 0;
        let away = if kill { round / 2 % MEMBERS.len() } else { cluster.leader().await };
        match kill {
            true => cluster.kill(away),
            false => cluster.process(away).pause(),
        }
        let others: Vec<usize> = MEMBERS.into_iter().filter(|&member| member != away).collect();
        clients.wait_for_answers(&others, ANSWERS).await;
        match kill {
            true => cluster.start_member(away),
            false => cluster.process(away).resume(),
        }
        clients.wait_for_answers(&[away], 1).await;
        clients.check();
    }
    clients.finish().await;
}

/// Kills all members at once and restarts them, `QUORATE_ROUNDS` times. Even serializable reads
/// must then not return older data than before.
#[tokio::test]
#[ignore = "slow"]
async fn members_that_were_all_killed_answer_nothing_older() {
    let mut cluster = Cluster::start(MEMBERS.len()).await;
    let clients = Clients::start(&cluster).await;
    for _ in 0..number("QUORATE_ROUNDS", 3) {
        clients.wait_for_answers(&MEMBERS, ANSWERS).await;
        MEMBERS.into_iter().for_each(|member| cluster.kill(member));
        MEMBERS.into_iter().for_each(|member| cluster.start_member(member));
        clients.wait_for_answers(&MEMBERS, 1).await;
        clients.check();
    }
    clients.finish().await;
}

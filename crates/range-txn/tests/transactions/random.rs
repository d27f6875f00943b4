//! Random serializable transactions under faults, replayed on a map in timestamp order.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_fuzz::Random;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::Isolation::Serializable;
use quorate_range_txn::{
    Config, Direction, Error, Existing, Filter, LockMode, Row, ScanOptions, Transaction, Wait,
};

use crate::cluster::{Cluster, Succession, code, run_with};

type Model = BTreeMap<Bytes, Bytes>;

const KEYS: [&str; 10] = ["", "a", "a\0", "b", "c", "d", "m", "n", "x", "y"];

#[derive(Debug)]
enum Action {
    Write { key: Bytes, value: Option<Bytes> },
    Read { span: Span, options: ScanOptions, rows: Vec<Row> },
    Savepoint,
    Rollback,
}

#[test]
fn histories_are_serializable_and_leave_nothing_behind() {
    let seeds = std::env::var("SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    let mut commits = 0;
    for seed in 0..seeds {
        println!("seed {seed}");
        run_with(&Config::tiny(), async |cluster| {
            if seed % 2 == 0 {
                cluster.report_quorums();
            }
            if seed % 3 != 0 {
                cluster.raise_level();
            }
            cluster.set_chaos(Some(Random::new(seed)));
            let mut clients = Vec::new();
            for node in 1..=4 {
                clients.push(
                    cluster
                        .start(client(
                            cluster.clone(),
                            node,
                            Random::new(seed * 8 + u64::from(node)),
                        ))
                        .await,
                );
            }
            disturb(cluster, Random::new(!seed)).await;
            let mut history = BTreeMap::new();
            for client in clients {
                history.extend(client.end().await);
            }
            commits += history.len() as u64;
            let mut model = Model::new();
            history.values().for_each(|actions| replay(&mut model, actions));
            cluster.set_chaos(None);
            let rows = cluster.node(1).scan(Span::all(), ScanOptions::default()).await.unwrap();
            assert_eq!(Model::from_iter(rows.into_iter().map(|row| (row.key, row.value))), model);
            cluster.sleep(5000).await;
            cluster.assert_clean();
            cluster.node(1).collect(cluster.timestamp().await).await;
            assert!(!cluster.stored().contains(' '), "only heads remain: {}", cluster.stored());
        });
    }
    assert!(commits > seeds * 15, "only {commits} commits");
}

fn any_key(random: &mut Random) -> Bytes {
    KEYS[random.below(KEYS.len())].into()
}

async fn disturb(cluster: &Cluster, mut random: Random) {
    let mut last_range = 3;
    for _ in 0..16 {
        cluster.sleep(random.below_u64(200)).await;
        cluster.suspect(None);
        let (range, node) = (2 + random.below_u64(last_range - 1), 1 + random.below(4) as u32);
        match random.below(7) {
            0 => last_range = cluster.split(any_key(&mut random), node),
            1 => cluster.elect(range, node, Succession::Transfer),
            2 => cluster.elect(range, node, Succession::Crash),
            3 => cluster.elect(range, node, Succession::CrashLosingEntries),
            4 => cluster.elect(range, node, Succession::Partition),
            5 => cluster.suspect(Some(node)),
            _ => {
                let starts =
                    (1..=4).map(|node| cluster.node(node).oldest_start().unwrap_or_default());
                cluster.node(node).collect(starts.min().unwrap()).await;
            }
        }
    }
    cluster.suspect(None);
    (2..=last_range).for_each(|range| cluster.elect(range, 2, Succession::Crash));
}

async fn client(
    cluster: Cluster,
    node: u32,
    mut random: Random,
) -> BTreeMap<Timestamp, Vec<Action>> {
    let mut history = BTreeMap::new();
    for _ in 0..12 {
        let mut transaction = cluster.node(node).begin(Serializable);
        let snapshot = transaction.snapshot().await.unwrap();
        let attempt = async {
            let actions = act(&mut transaction, &mut random).await?;
            history.insert(transaction.commit().await?.unwrap_or(snapshot), actions);
            Ok(())
        };
        let outcome = code(attempt.await);
        assert!(["ok", "40001", "40P01", "23505"].contains(&outcome), "{outcome}");
    }
    history
}

async fn act(transaction: &mut Transaction, random: &mut Random) -> Result<Vec<Action>, Error> {
    let (mut actions, mut savepoints) = (Vec::new(), Vec::new());
    let length_max = if random.below(3) == 0 { 12 } else { 3 };
    for _ in 0..=random.below_u64(length_max) {
        let (key, value) = (any_key(random), Bytes::from(random.below_u64(1 << 30).to_string()));
        let put = |key: &Bytes| Action::Write { key: key.clone(), value: Some(value.clone()) };
        let read = |row: Option<Row>| Action::Read {
            span: Span::of_key(&key),
            options: ScanOptions::default(),
            rows: Vec::from_iter(row),
        };
        match random.below(12) {
            0 | 1 => actions.push(read(transaction.get(key.clone()).await?)),
            2 => {
                let mode = LockMode::ALL[random.below(4)];
                actions
                    .push(read(transaction.lock(key.clone(), mode, Wait::Block).await?.into_row()));
            }
            3 => {
                transaction.put(key.clone(), value.clone()).await?;
                actions.push(put(&key));
            }
            4 => {
                transaction.put_blind(key.clone(), value.clone()).await?;
                actions.push(put(&key));
            }
            5 => {
                transaction.insert(key.clone(), value.clone()).await?;
                actions.extend([read(None), put(&key)]);
            }
            6 => {
                transaction.delete(key.clone()).await?;
                actions.push(Action::Write { key, value: None });
            }
            7 => {
                let keys = [key, any_key(random), any_key(random)];
                actions.extend(keys.iter().map(put));
                transaction
                    .write_sorted(keys.map(|key| (key, value.clone())), Existing::Replace)
                    .await?;
            }
            8 => {
                savepoints.push(transaction.savepoint()?);
                actions.push(Action::Savepoint);
            }
            9 => match savepoints.pop() {
                Some(savepoint) => {
                    transaction.rollback_to(&savepoint);
                    actions.push(Action::Rollback);
                }
                None => transaction.flush().await?,
            },
            _ => {
                let span = Span::new(key, any_key(random));
                let direction = [Direction::Forward, Direction::Backward][random.below(2)];
                let options =
                    ScanOptions { direction, limit: Some(random.below(8)), filter: Filter::All };
                let rows = transaction.scan(span.clone(), options.clone()).await?;
                actions.push(Action::Read { span, options, rows });
            }
        }
    }
    Ok(actions)
}

fn replay(model: &mut Model, actions: &[Action]) {
    let mut saved = Vec::new();
    for action in actions {
        match action {
            Action::Write { key, value: Some(value) } => {
                model.insert(key.clone(), value.clone());
            }
            Action::Write { key, value: None } => drop(model.remove(key)),
            Action::Savepoint => saved.push(model.clone()),
            Action::Rollback => *model = saved.pop().unwrap(),
            Action::Read { span, options, rows } => {
                let mut expected =
                    Vec::from_iter(model.iter().filter(|(key, _)| span.contains(key)));
                expected.sort_by(|left, right| options.direction.compare(left.0, right.0));
                expected.truncate(options.limit.unwrap_or(usize::MAX));
                let found = Vec::from_iter(rows.iter().map(|row| (&row.key, &row.value)));
                assert_eq!(found, expected, "{action:?} in {actions:?}");
            }
        }
    }
}

//! Checks that transactions on lists are strictly serializable, by the method of Elle (Kingsbury and
//! Alvaro, VLDB 2020). It uses only what clients saw, and none of the database's timestamps.
//!
//! Each number is appended once. So a final list gives the order of its writers, and each read lies
//! between two of them. These orders, and that of real time, must have no cycle.

use std::collections::HashMap;

#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Append(String, u64),
    /// The transaction has not appended to this key before.
    Read(String, Vec<u64>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// At this time.
    Committed(u64),
    Failed,
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) began: u64,
    pub(crate) end: End,
    /// Has reads only if it has committed.
    pub(crate) operations: Vec<Operation>,
}

/// Names attempts by their positions in the history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Anomaly {
    /// A list has this number twice, or without an append.
    Invented(u64),
    /// It was acknowledged, and an append is missing.
    Lost(usize),
    /// It was refused, and an append is there.
    Revived(usize),
    /// Only some of its appends are there.
    Torn(usize),
    /// It read a list with which the final one does not begin.
    Diverged(usize),
    Cycle(Vec<usize>),
}

pub(crate) type Lists = HashMap<String, Vec<u64>>;

/// `lists` were read after all attempts.
pub(crate) fn check(history: &[Attempt], lists: &Lists) -> Result<(), Anomaly> {
    let list = |key: &String| lists.get(key).map_or(&[][..], Vec::as_slice);
    let writers = find_writers(history, lists)?;
    // For each attempt, the attempts that must come before it.
    let mut earlier = vec![Vec::new(); history.len()];
    let mut order =
        |first: usize, then: usize| earlier[then].extend((first != then).then_some(first));
    for pair in lists.values().flat_map(|list| list.windows(2)) {
        order(writers[&pair[0]], writers[&pair[1]]);
    }
    for (reader, attempt) in history.iter().enumerate() {
        for operation in &attempt.operations {
            let Operation::Read(key, seen) = operation else { continue };
            let unseen = list(key).strip_prefix(&seen[..]).ok_or(Anomaly::Diverged(reader))?;
            seen.last().into_iter().for_each(|number| order(writers[number], reader));
            unseen.first().into_iter().for_each(|number| order(reader, writers[number]));
        }
    }
    add_real_time(history, &mut earlier);
    let Some(mut cycle) = find_cycle(&earlier) else { return Ok(()) };
    cycle.retain(|&node| node < history.len());
    cycle.sort_unstable();
    Err(Anomaly::Cycle(cycle))
}

/// The attempt that has appended each number of the lists.
fn find_writers(history: &[Attempt], lists: &Lists) -> Result<HashMap<u64, usize>, Anomaly> {
    let mut unexplained = HashMap::new();
    for (key, list) in lists {
        if let Some(&twice) = list.iter().find(|&&number| unexplained.insert(number, key).is_some())
        {
            return Err(Anomaly::Invented(twice));
        }
    }
    let mut writers = HashMap::new();
    for (index, attempt) in history.iter().enumerate() {
        let (mut present, mut missing) = (0, 0);
        for operation in &attempt.operations {
            let Operation::Append(key, number) = operation else { continue };
            if unexplained.get(number) == Some(&key) {
                unexplained.remove(number);
                writers.insert(*number, index);
                present += 1;
            } else {
                missing += 1;
            }
        }
        match attempt.end {
            End::Committed(_) if missing > 0 => return Err(Anomaly::Lost(index)),
            End::Failed if present > 0 => return Err(Anomaly::Revived(index)),
            End::Unknown if present > 0 && missing > 0 => return Err(Anomaly::Torn(index)),
            _ => {}
        }
    }
    unexplained.keys().next().map_or(Ok(writers), |&number| Err(Anomaly::Invented(number)))
}

/// Adds a chain with a node for each acknowledgement, which needs fewer edges than all pairs.
fn add_real_time(history: &[Attempt], earlier: &mut Vec<Vec<usize>>) {
    let mut ends =
        Vec::from_iter(history.iter().zip(0..).filter_map(|(attempt, index)| match attempt.end {
            End::Committed(at) => Some((at, index)),
            End::Failed | End::Unknown => None,
        }));
    ends.sort_unstable();
    let last_of = |count: usize| count.checked_sub(1).map(|link| history.len() + link);
    for (count, &(_, index)) in ends.iter().enumerate() {
        earlier.push([index].into_iter().chain(last_of(count)).collect());
    }
    for (index, attempt) in history.iter().enumerate() {
        earlier[index].extend(last_of(ends.partition_point(|&(at, _)| at < attempt.began)));
    }
}

/// A depth-first search, without recursion because the paths are long.
fn find_cycle(edges: &[Vec<usize>]) -> Option<Vec<usize>> {
    let mut unvisited = Vec::from_iter(edges.iter().map(|edges| edges.iter()));
    let (mut path, mut place_in_path) = (Vec::new(), vec![None; edges.len()]);
    for root in 0..edges.len() {
        path.push(root);
        while let Some(&node) = path.last() {
            place_in_path[node] = Some(path.len() - 1);
            let Some(&next) = unvisited[node].next() else {
                place_in_path[node] = None;
                path.pop();
                continue;
            };
            if let Some(place) = place_in_path[next] {
                return Some(path.split_off(place));
            }
            path.push(next);
        }
    }
    None
}

#[test]
fn the_checker_finds_each_anomaly() {
    let append = |key: &str, number| Operation::Append(key.to_owned(), number);
    let read = |key: &str, seen: &[u64]| Operation::Read(key.to_owned(), seen.to_vec());
    let done = End::Committed(9);
    // The first attempt runs from 0 to 5. It finds y empty, and appends to x.
    let beside = |began, end, operations: &[Operation]| {
        let first = Attempt {
            began: 0,
            end: End::Committed(5),
            operations: vec![read("y", &[]), append("x", 1)],
        };
        let lists = Lists::from([("x".to_owned(), vec![1]), ("y".to_owned(), vec![2])]);
        check(&[first, Attempt { began, end, operations: operations.to_vec() }], &lists).err()
    };
    assert_eq!(beside(1, done, &[read("x", &[1]), append("y", 2)]), None);
    assert_eq!(beside(1, End::Unknown, &[append("y", 2)]), None);
    assert_eq!(
        beside(1, done, &[read("x", &[]), append("y", 2)]),
        Some(Anomaly::Cycle(vec![0, 1]))
    );
    assert_eq!(beside(1, done, &[read("x", &[7]), append("y", 2)]), Some(Anomaly::Diverged(1)));
    assert_eq!(beside(1, done, &[append("y", 2), append("x", 3)]), Some(Anomaly::Lost(1)));
    assert_eq!(beside(1, End::Unknown, &[append("y", 2), append("x", 3)]), Some(Anomaly::Torn(1)));
    assert_eq!(beside(1, End::Failed, &[append("y", 2)]), Some(Anomaly::Revived(1)));
    assert_eq!(beside(1, done, &[]), Some(Anomaly::Invented(2)));

    let empty_read_from = |began| {
        let write = Attempt { began: 0, end: End::Committed(5), operations: vec![append("x", 1)] };
        let read = Attempt { began, end: done, operations: vec![read("x", &[])] };
        check(&[write, read], &Lists::from([("x".to_owned(), vec![1])])).err()
    };
    assert_eq!(empty_read_from(4), None);
    assert_eq!(empty_read_from(6), Some(Anomaly::Cycle(vec![0, 1])));
}

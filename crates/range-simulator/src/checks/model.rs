//! Replays the committed transactions in the order of their timestamps.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_range_txn::{Direction, KeyChange, Row};

use super::{ChangesRead, Checked, Checker, Claim, Commit, Found, Read, ensure};

pub(super) struct Model<'a> {
    pub(super) commits: BTreeMap<Timestamp, &'a Commit>,
    versions: BTreeMap<Bytes, BTreeMap<Timestamp, Option<Bytes>>>,
}

impl<'a> Model<'a> {
    pub(super) fn new(commits: &'a [Commit]) -> Self {
        let commits = commits.iter().filter_map(|commit| Some((commit.timestamp()?, commit)));
        let mut model = Self { commits: commits.collect(), versions: BTreeMap::new() };
        for (&at, commit) in &model.commits {
            for (key, value) in &commit.writes {
                let versions = model.versions.entry(key.clone()).or_default();
                // Deleting an absent row changes nothing.
                if value.is_some() || versions.values().next_back().is_some_and(Option::is_some) {
                    versions.insert(at, value.clone());
                }
            }
        }
        model
    }

    /// The right result of a read at this timestamp.
    fn rows(&self, read: &Read, at: Timestamp) -> Vec<Row> {
        let mut visible = BTreeMap::new();
        for span in &read.spans {
            for (key, versions) in self.versions.range::<Bytes, _>(&span.start..&span.end) {
                let newest = versions.range(..=at).next_back();
                visible.extend(newest.map(|(&version, value)| (key, (value, Some(version)))));
            }
            let own = read.own.range::<Bytes, _>(&span.start..&span.end);
            visible.extend(own.map(|(key, value)| (key, (value, None))));
        }
        let mut rows = Vec::from_iter(visible.into_iter().filter_map(|(key, (value, version))| {
            Some(Row { key: key.clone(), value: value.clone()?, version })
        }));
        rows.retain(|row| read.options.filter.matches(row));
        if read.options.direction == Direction::Backward {
            rows.reverse();
        }
        rows.truncate(read.options.limit.unwrap_or(usize::MAX));
        rows
    }

    pub(super) fn explains(&self, read: &Read, at: Timestamp) -> bool {
        match &read.found {
            Found::Rows(rows) => self.rows(read, at) == *rows,
            Found::AnyRow => !self.rows(read, at).is_empty(),
        }
    }

    pub(super) fn check_read(&self, read: &Read, at: Timestamp, checker: Checker) -> Checked {
        if self.explains(read, at) {
            return Ok(());
        }
        let Read { call, moment, spans, found, .. } = read;
        Err(checker.violation(format_args!(
            "c{} read {spans:?} at {moment:?} and found {found:?}, but the rows at {at} are {:?}",
            call.client,
            self.rows(read, at)
        )))
    }

    pub(super) fn check_changes(&self, read: &ChangesRead) -> Checked {
        let mut changes = Vec::new();
        for (key, versions) in self.versions.range::<Bytes, _>(&read.span.start..&read.span.end) {
            let mut previous = None;
            for (&at, new) in versions.range(..=read.until) {
                let old = std::mem::replace(&mut previous, new.clone());
                changes.push(KeyChange { key: key.clone(), at, old, new: new.clone() });
            }
        }
        changes.retain(|change| change.at > read.after);
        ensure!(read.found == changes, Changes, "{read:?}, but the changes are {changes:?}");
        Ok(())
    }

    /// Checks what each transaction may assume about the moment of its commit.
    pub(super) fn check_commits(&self) -> Checked {
        let mut holders = BTreeMap::<&Bytes, Vec<Holder<'_>>>::new();
        for (&at, &commit) in &self.commits {
            let before = Timestamp(at.0 - 1);
            for read in &commit.reads {
                self.check_read(read, before, Checker::Isolation)?;
            }
            for claim in &commit.claims {
                if let Some(read) = &claim.relies_on {
                    self.check_read(read, before, Checker::Locks)?;
                }
                let holders = holders.entry(&claim.key).or_default();
                for earlier in holders.iter().filter(|earlier| earlier.at < at) {
                    self.check_succession(earlier, commit, claim)?;
                }
                holders.push(Holder { at, commit, claim });
            }
        }
        Ok(())
    }

    fn check_succession(&self, earlier: &Holder<'_>, commit: &Commit, claim: &Claim) -> Checked {
        let Claim { key, mode, granted, .. } = claim;
        // PostgreSQL's table of row locks, from KEY SHARE to UPDATE.
        const CONFLICTS: [&[u8; 4]; 4] = [b"...X", b"..XX", b".XXX", b"XXXX"];
        if CONFLICTS[*mode as usize][earlier.claim.mode as usize] != b'X' {
            return Ok(());
        }
        let (first, second) = (earlier.commit.call.client, commit.call.client);
        ensure!(
            granted.is_none_or(|granted| earlier.commit.call.began < granted),
            Locks,
            "c{first} committed {:?} on {key:?} while c{second} held {mode:?}, and both succeeded",
            earlier.claim.mode
        );
        let is_unseen = commit.snapshot.is_some_and(|snapshot| snapshot < earlier.at)
            && self.versions.get(key).is_some_and(|versions| versions.contains_key(&earlier.at));
        ensure!(
            !is_unseen,
            Isolation,
            "c{second} committed {mode:?} on {key:?}, which c{first} changed after its snapshot"
        );
        Ok(())
    }
}

struct Holder<'a> {
    at: Timestamp,
    commit: &'a Commit,
    claim: &'a Claim,
}

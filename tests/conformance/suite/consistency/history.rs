//! The requests and answers of all clients, and a check that one store explains them.
//!
//! etcd numbers all writes, and every answer contains the number of the last write that it
//! reflects. So the order of all operations is known, and checking it takes no search. A history is
//! correct if:
//!
//! - the revision of an answer is at least that of every answer before its request was sent, and
//!   greater for a write. For linearizable operations, the answers of all members count; for reads
//!   from a member's own state, only its own answers.
//! - each key has, at each revision, the last value that was written to it by then.
//!
//! A write without an answer may or may not have happened. It counts as soon as an answer shows it.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

/// The earlier answers that an answer must not be older than.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The answers of all members: for a write or a linearizable read.
    Cluster,
    /// The answers of the same member: for a serializable read, or the start of a watch.
    Member,
}

/// A value of a key, and the revision that wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) revision: i64,
    /// No two writes have the same value.
    pub(crate) value: u64,
}

/// The content of an answer, besides its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The key's value at the answer's revision.
    Read { key: usize, found: Option<Version> },
    /// This value was written at the answer's revision, in place of `replaced`.
    Wrote { key: usize, value: u64, replaced: Option<Version> },
    /// Nothing.
    Revision,
}

/// An answered request. Times are relative to the start of the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) member: usize,
    pub(crate) scope: Scope,
    pub(crate) asked: Duration,
    pub(crate) answered: Duration,
    pub(crate) revision: i64,
    pub(crate) content: Content,
}

/// A write that was sent, with or without an answer.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    key: usize,
    asked: Duration,
}

/// All requests and answers.
#[derive(Debug, Default)]
pub(crate) struct History {
    answers: Vec<Answer>,
    attempts: HashMap<u64, Attempt>,
}

/// Why no single store explains a history.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation(String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl History {
    /// Records that a write is about to be sent.
    pub(crate) fn attempt(&mut self, key: usize, value: u64, asked: Duration) {
        let before = self.attempts.insert(value, Attempt { key, asked });
        assert!(before.is_none(), "the value {value} was written before");
    }

    pub(crate) fn answer(&mut self, answer: Answer) {
        self.answers.push(answer);
    }

    /// How many answers there are.
    pub(crate) fn len(&self) -> usize {
        self.answers.len()
    }

    /// The writes that were acknowledged, each with its key and the time of the answer.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (usize, Version, Duration)> {
        self.answers.iter().filter_map(|answer| match answer.content {
            Content::Wrote { key, value, .. } => {
                Some((key, Version { revision: answer.revision, value }, answer.answered))
            }
            Content::Read { .. } | Content::Revision => None,
        })
    }

    /// Whether one store explains all answers.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        let cluster = Newest::of(self.answers.iter());
        let members = self.answers.iter().map(|answer| answer.member).max().map_or(0, |m| m + 1);
        let member = |index| Newest::of(self.answers.iter().filter(move |a| a.member == index));
        let members: Vec<Newest<'_>> = (0..members).map(member).collect();
        for answer in &self.answers {
            let newest = match answer.scope {
                Scope::Cluster => &cluster,
                Scope::Member => &members[answer.member],
            };
            let Some(earlier) = newest.before(answer.asked) else { continue };
            let writes = matches!(answer.content, Content::Wrote { .. });
            if answer.revision < earlier.revision + i64::from(writes) {
                return Err(Violation(format!(
                    "an answer is older than one before it:\n  {earlier:?}\n  {answer:?}"
                )));
            }
        }
        self.check_values(&cluster)
    }

    /// Checks that every read returned the last value written before its revision.
    fn check_values(&self, cluster: &Newest<'_>) -> Result<(), Violation> {
        let versions = self.versions(cluster)?;
        for answer in &self.answers {
            let (key, at, found) = match answer.content {
                Content::Read { key, found } => (key, answer.revision, found),
                Content::Wrote { key, replaced, .. } => (key, answer.revision - 1, replaced),
                Content::Revision => continue,
            };
            let written = versions.range((key, 0)..=(key, at)).next_back();
            let expected = written.map(|(&(_, revision), &value)| Version { revision, value });
            if found != expected {
                return Err(Violation(format!(
                    "key {key} was {expected:?} at revision {at}, but the answer is\n  {answer:?}"
                )));
            }
        }
        Ok(())
    }

    /// The values of every key by key and revision, as far as answers show them.
    fn versions(&self, cluster: &Newest<'_>) -> Result<BTreeMap<(usize, i64), u64>, Violation> {
        let mut versions = BTreeMap::new();
        let mut written_at = HashMap::new();
        for answer in &self.answers {
            let (key, shown) = match answer.content {
                Content::Read { key, found } => (key, [found, None]),
                Content::Wrote { key, value, replaced } => {
                    (key, [Some(Version { revision: answer.revision, value }), replaced])
                }
                Content::Revision => continue,
            };
            for version in shown.into_iter().flatten() {
                let Version { revision, value } = version;
                let wrong = |why: &str| Violation(format!("{why}: {version:?} in\n  {answer:?}"));
                let attempt = self.attempts.get(&value).filter(|attempt| attempt.key == key);
                let attempt = attempt.ok_or_else(|| wrong("a value that was never written"))?;
                if attempt.asked > answer.answered {
                    return Err(wrong("a value from the future"));
                }
                if cluster.before(attempt.asked).is_some_and(|earlier| earlier.revision >= revision)
                {
                    return Err(wrong("a write that came after this revision"));
                }
                if *written_at.entry(value).or_insert(revision) != revision {
                    return Err(wrong("one write at two revisions"));
                }
                if *versions.entry((key, revision)).or_insert(value) != value {
                    return Err(wrong("two writes at one revision"));
                }
            }
        }
        Ok(versions)
    }
}

/// The newest answer at each time.
struct Newest<'a>(Vec<(Duration, &'a Answer)>);

impl<'a> Newest<'a> {
    fn of(answers: impl Iterator<Item = &'a Answer>) -> Self {
        let mut by_time: Vec<_> = answers.map(|answer| (answer.answered, answer)).collect();
        by_time.sort_by_key(|&(answered, _)| answered);
        let mut newest: Option<&Answer> = None;
        for (_, answer) in &mut by_time {
            let so_far = newest.filter(|newest| newest.revision >= answer.revision);
            *answer = *newest.insert(so_far.unwrap_or(answer));
        }
        Self(by_time)
    }

    /// The newest answer before this time.
    fn before(&self, time: Duration) -> Option<&'a Answer> {
        let count = self.0.partition_point(|&(answered, _)| answered < time);
        Some(self.0[count.checked_sub(1)?].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: usize = 0;

    fn version(revision: i64, value: u64) -> Option<Version> {
        Some(Version { revision, value })
    }

    /// Histories in short form: requests are sent and answered at whole seconds.
    impl History {
        fn sent(mut self, value: u64, asked: u64) -> Self {
            self.attempt(KEY, value, Duration::from_secs(asked));
            self
        }

        fn answered(
            mut self,
            (member, scope): (usize, Scope),
            (asked, answered): (u64, u64),
            revision: i64,
            content: Content,
        ) -> Self {
            let (asked, answered) = (Duration::from_secs(asked), Duration::from_secs(answered));
            self.answer(Answer { member, scope, asked, answered, revision, content });
            self
        }

        fn wrote(
            self,
            times: (u64, u64),
            revision: i64,
            value: u64,
            replaced: Option<Version>,
        ) -> Self {
            let content = Content::Wrote { key: KEY, value, replaced };
            self.sent(value, times.0).answered((0, Scope::Cluster), times, revision, content)
        }

        fn read(self, times: (u64, u64), revision: i64, found: Option<Version>) -> Self {
            self.answered((1, Scope::Cluster), times, revision, Content::Read { key: KEY, found })
        }

        fn read_locally(
            self,
            member: usize,
            times: (u64, u64),
            revision: i64,
            found: Option<Version>,
        ) -> Self {
            let content = Content::Read { key: KEY, found };
            self.answered((member, Scope::Member), times, revision, content)
        }
    }

    /// The value 10 is written at revision 2 in second 1, the value 20 at revision 3 in second 3.
    fn two_writes() -> History {
        History::default().wrote((1, 2), 2, 10, None).wrote((3, 4), 3, 20, version(2, 10))
    }

    #[track_caller]
    fn refused(history: &History, why: &str) {
        let violation = history.check().expect_err(why);
        assert!(violation.0.contains(why), "{violation}");
    }

    #[test]
    fn reads_may_see_either_side_of_a_write_under_way() {
        for (revision, found) in [(2, version(2, 10)), (3, version(3, 20))] {
            assert_eq!(two_writes().read((3, 5), revision, found).check(), Ok(()));
        }
        assert_eq!(two_writes().read((0, 1), 1, None).check(), Ok(()));
    }

    #[test]
    fn a_read_after_a_write_sees_it() {
        let stale = two_writes().read((5, 6), 2, version(2, 10));
        refused(&stale, "an answer is older than one before it");
        let stale = two_writes().read((5, 6), 3, version(2, 10));
        refused(&stale, "key 0 was");
        refused(&two_writes().read((5, 6), 3, None), "key 0 was");
    }

    #[test]
    fn a_read_after_a_read_sees_as_much() {
        let history = two_writes().read((3, 5), 3, version(3, 20));
        refused(&history.read((6, 7), 2, version(2, 10)), "an answer is older");
    }

    #[test]
    fn a_member_may_lag_but_not_go_back() {
        let lags = two_writes().read_locally(1, (5, 6), 2, version(2, 10));
        assert_eq!(lags.check(), Ok(()));
        refused(&lags.read_locally(1, (7, 8), 1, None), "an answer is older");
        let other_member = two_writes().read_locally(1, (5, 6), 3, version(3, 20));
        assert_eq!(other_member.read_locally(2, (7, 8), 1, None).check(), Ok(()));
    }

    #[test]
    fn a_write_without_an_answer_may_have_happened() {
        let lost = || two_writes().sent(30, 5);
        assert_eq!(lost().read((8, 9), 3, version(3, 20)).check(), Ok(()));
        let seen = lost().read((8, 9), 4, version(4, 30));
        assert_eq!(seen.check(), Ok(()));
        refused(&seen.read((10, 11), 5, version(5, 30)), "one write at two revisions");
        refused(&lost().read((3, 4), 4, version(4, 30)), "a value from the future");
        refused(&lost().read((8, 9), 3, version(3, 30)), "a write that came after this revision");
    }

    #[test]
    fn values_come_from_writes() {
        refused(&two_writes().read((5, 6), 4, version(4, 99)), "a value that was never written");
        let history = two_writes().sent(30, 3).read((5, 6), 3, version(3, 30));
        refused(&history, "two writes at one revision");
    }

    #[test]
    fn writes_have_revisions_of_their_own_in_the_order_of_time() {
        refused(&two_writes().wrote((5, 6), 3, 30, version(2, 10)), "an answer is older");
        let lost_update = two_writes().wrote((5, 6), 4, 30, version(2, 10));
        refused(&lost_update, "key 0 was");
    }
}

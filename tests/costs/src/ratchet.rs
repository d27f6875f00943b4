//! Compares measured counts with the record, and moves the record.

use crate::case::Build;
use crate::counts::{Unit, rounded};
use crate::record::{Key, Line, Record};

/// The spread of a steady count, as a part of it.
const STEADY_PART: f64 = 0.02;
/// Less than one, so that one more allocation in each read fails.
const READ_ALLOCATIONS_SPREAD: f64 = 0.5;
/// Leaves room for the messages, entries and syncs of periodic work.
const EVENTS_SPREAD: f64 = 0.25;
/// The same for a whole bulk statement, whose sample lasts seconds.
const BULK_EVENTS_SPREAD: f64 = 2.5;

/// One count, as each run has measured it.
pub(crate) struct Measured {
    pub(crate) key: Key,
    /// In rising order.
    runs: Vec<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Within,
    /// Every run was below the spread.
    Fell,
    /// Every run was above the spread.
    Rose,
    Unrecorded,
    /// The count is missing, or zero although the operation needs the unit.
    Uncounted,
}

impl Verdict {
    pub(crate) fn passes(self) -> bool {
        matches!(self, Self::Within | Self::Fell)
    }
}

impl Measured {
    pub(crate) fn new(key: Key, mut runs: Vec<f64>) -> Self {
        runs.sort_by(f64::total_cmp);
        Self { key, runs }
    }

    pub(crate) fn verdict(&self, record: &Record) -> Verdict {
        if self.runs.is_empty() || (self.lowest() <= 0.0 && self.key.case.needs(self.key.unit)) {
            return Verdict::Uncounted;
        }
        match record.lines.get(&self.key) {
            None => Verdict::Unrecorded,
            Some(line) if self.lowest() > line.count + line.spread => Verdict::Rose,
            Some(line) if self.highest() < line.count - line.spread => Verdict::Fell,
            Some(_) => Verdict::Within,
        }
    }

    /// A sentence about the count, unless it is within its spread.
    pub(crate) fn finding(&self, record: &Record) -> Option<String> {
        let change = || {
            let Line { count, spread, .. } = record.lines[&self.key];
            format!("from {count} ± {spread} to {}", rounded(self.median()))
        };
        let what = match self.verdict(record) {
            Verdict::Within => return None,
            Verdict::Fell => format!("fell {}", change()),
            Verdict::Rose => format!("ROSE {}", change()),
            Verdict::Unrecorded => "are not in the file".to_owned(),
            Verdict::Uncounted => "were not counted: a counter or a symbol is missing".to_owned(),
        };
        Some(format!("{}: {} {what}", self.key.case, self.key.unit))
    }

    /// Records a new or fallen count, and with a reason also a risen one. Returns whether it did.
    ///
    /// A count within its spread stays. Otherwise lucky runs would lower it until usual runs fail.
    pub(crate) fn update(&self, record: &mut Record, build: Build, reason: Option<&str>) -> bool {
        let verdict = self.verdict(record);
        let reason = match (verdict, reason) {
            (Verdict::Rose, Some(reason)) => reason.to_owned(),
            (Verdict::Fell, _) => record.lines[&self.key].reason.clone(),
            (Verdict::Unrecorded, _) => String::new(),
            _ => return false,
        };
        let (count, spread) = (self.median(), self.spread(build));
        record.lines.insert(self.key, Line { count, spread, reason });
        true
    }

    /// It does not depend on the runs: a count that varies by more is unfit for a ratchet.
    fn spread(&self, build: Build) -> f64 {
        let Key { case, unit } = self.key;
        let rows = case.sample(build).rows;
        let part = STEADY_PART * self.median();
        match unit {
            Unit::Allocations if case.only_reads() && rows == 1 => READ_ALLOCATIONS_SPREAD,
            Unit::Instructions | Unit::Allocations => part,
            _ if rows > 1 && case.needs(unit) => part.max(BULK_EVENTS_SPREAD / f64::from(rows)),
            _ => part.max(EVENTS_SPREAD / f64::from(rows)),
        }
    }

    fn lowest(&self) -> f64 {
        self.runs[0]
    }

    fn median(&self) -> f64 {
        self.runs[self.runs.len() / 2]
    }

    fn highest(&self) -> f64 {
        self.runs[self.runs.len() - 1]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::{Case, Layout, Load};

    fn record() -> Record {
        Record::parse("one/read allocations 45 0.5 earlier\none/read syncs 0 0.25").unwrap()
    }

    fn read(unit: Unit, runs: &[f64]) -> Measured {
        let case = Case { layout: Layout::One, load: Load::Read };
        Measured::new(Key { case, unit }, runs.to_vec())
    }

    /// The new line, if the update has changed it.
    fn updated(unit: Unit, runs: &[f64], reason: Option<&str>) -> Option<String> {
        let mut record = record();
        let measured = read(unit, runs);
        measured.update(&mut record, Build::Release, reason).then(|| {
            let Line { count, spread, reason } = &record.lines[&measured.key];
            format!("{count} {spread} {reason}").trim_end().to_owned()
        })
    }

    #[test]
    fn a_count_has_changed_if_every_run_is_beyond_the_spread() {
        let verdict = |runs| read(Unit::Allocations, runs).verdict(&record());
        assert_eq!(verdict(&[45.5]), Verdict::Within);
        assert_eq!(verdict(&[46.0, 46.0]), Verdict::Rose);
        assert_eq!(verdict(&[46.0, 45.0]), Verdict::Within);
        assert_eq!(verdict(&[44.0]), Verdict::Fell);
        assert_eq!(verdict(&[44.0, 45.0]), Verdict::Within);
    }

    #[test]
    fn missing_counts_and_impossible_zeros_fail() {
        let passes = |unit, runs| read(unit, runs).verdict(&record()).passes();
        assert!(passes(Unit::Syncs, &[0.0]));
        assert!(!passes(Unit::Syncs, &[]));
        assert!(!passes(Unit::Allocations, &[45.0, 0.0]));
        assert!(!passes(Unit::Instructions, &[1000.0]));
        assert_eq!(updated(Unit::Allocations, &[0.0], Some("why")), None);
    }

    #[test]
    fn only_a_reason_raises_a_limit() {
        assert_eq!(updated(Unit::Allocations, &[46.0], None), None);
        assert_eq!(updated(Unit::Allocations, &[46.0], Some("why")).unwrap(), "46 0.5 why");
        assert_eq!(updated(Unit::Allocations, &[44.8], None), None);
        assert_eq!(updated(Unit::Allocations, &[40.0], None).unwrap(), "40 0.5 earlier");
        assert_eq!(updated(Unit::Allocations, &[30.0, 44.0], None).unwrap(), "44 0.5 earlier");
    }

    #[test]
    fn noise_does_not_widen_a_spread() {
        assert_eq!(updated(Unit::Instructions, &[999.0, 1000.0, 1001.0], None).unwrap(), "1000 20");
        assert_eq!(updated(Unit::Instructions, &[1030.0, 990.0, 1000.0], None).unwrap(), "1000 20");
    }
}

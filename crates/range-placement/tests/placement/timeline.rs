//! Which times become doubtful when clocks jump.

use std::ops::Range;

use quorate_range_placement::{ClockReading, RESERVED_MS, Timeline};

/// The most doubtful periods that a timeline keeps.
const DOUBTFUL_MAX: usize = 64;
const HOUR_S: u64 = 3600;

/// A leader that reserves once a second.
#[derive(Default)]
struct Leader {
    timeline: Timeline,
    limit_ms: u64,
}

impl Leader {
    fn run(&mut self, seconds: Range<u64>) -> &mut Self {
        seconds.for_each(|second| self.read(reading_at(second)));
        self
    }

    fn jump_to(&mut self, second: u64) -> &mut Self {
        self.read(ClockReading { has_jumped: true, ..reading_at(second) });
        self
    }

    fn read(&mut self, clock: ClockReading) {
        self.timeline.note(clock, self.limit_ms, quorate_range_placement::FormatLevel::FOUR);
        self.limit_ms = (self.limit_ms + 500).max(clock.unix_ms + RESERVED_MS);
    }

    fn doubts<const N: usize>(&self, seconds: [u64; N]) -> [bool; N] {
        seconds.map(|second| self.timeline.doubt_about(second * 1000).is_some())
    }
}

fn reading_at(second: u64) -> ClockReading {
    ClockReading { unix_ms: second * 1000, has_jumped: false }
}

#[test]
fn an_outage_leaves_no_doubt() {
    let mut leader = Leader::default();
    leader.run(100..200).run(HOUR_S..HOUR_S + 100);
    assert!(leader.timeline.doubtful().is_empty());
    assert!(leader.timeline.covers(100_000) && !leader.timeline.covers(99_000));
}

#[test]
fn times_stay_doubtful_after_the_clocks_have_caught_up() {
    let mut leader = Leader::default();
    leader.run(100..300).run(200..500);
    assert_eq!(leader.doubts([190, 200, 299, 380, 410]), [false, true, true, true, false]);
    assert_eq!(leader.timeline.doubtful().len(), 1);
}

#[test]
fn a_jump_ahead_makes_the_skipped_times_doubtful() {
    let mut leader = Leader::default();
    leader.run(100..200).jump_to(HOUR_S).run(HOUR_S..HOUR_S + 100);
    assert_eq!(leader.doubts([198, 200, HOUR_S - 1, HOUR_S]), [false, true, true, false]);
}

#[test]
fn a_start_with_wrong_clocks_shows_when_they_are_corrected() {
    let mut leader = Leader::default();
    leader.run(100..200).run(HOUR_S..HOUR_S + 100).run(310..320);
    assert_eq!(leader.doubts([198, 250, 315]), [false, true, true]);
}

#[test]
fn a_brief_jump_back_leaves_the_times_between_alone() {
    let mut leader = Leader::default();
    leader.run(100..HOUR_S).run(200..260).jump_to(HOUR_S + 60);
    assert_eq!(leader.doubts([230, 1000, HOUR_S + 20, HOUR_S + 61]), [true, false, true, false]);
}

#[test]
fn an_outage_while_timestamps_are_ahead_is_doubtful() {
    let mut leader = Leader::default();
    leader.run(100..HOUR_S).run(200..210).run(2 * HOUR_S..2 * HOUR_S + 10);
    assert_eq!(leader.doubts([150, 1000, 2 * HOUR_S]), [false, true, false]);
}

#[test]
fn a_lead_from_before_the_record_makes_all_earlier_times_doubtful() {
    let present = Timeline::default().with_present(200_000, 900_000);
    assert_eq!(present.doubt_about(5), Some(0..900_001));
    let mut leader = Leader { limit_ms: HOUR_S * 1000, ..Leader::default() };
    assert_eq!(leader.run(200..210).doubts([5, 205, 1000]), [true, true, false]);
    let present = leader.timeline.with_present(210_000, leader.limit_ms);
    assert!(present.doubt_about(1_000_000).is_some());
}

#[test]
fn the_limit_on_periods_forgets_no_doubt() {
    let mut leader = Leader::default();
    for hour in 1..200 {
        leader.jump_to(hour * HOUR_S).run(hour * HOUR_S..hour * HOUR_S + 20);
    }
    assert_eq!(leader.timeline.doubtful().len(), DOUBTFUL_MAX);
    assert!((1..199).all(|hour| leader.doubts([hour * HOUR_S + 100]) == [true]));
}

#[test]
fn the_latest_outage_stays_however_short_it_is() {
    let (mut timeline, level) = (Timeline::default(), quorate_range_placement::FormatLevel::FOUR);
    let reading = |unix_ms| ClockReading { unix_ms, has_jumped: false };
    for hour in 1..40 {
        timeline.note(reading(hour * 3_600_000), (hour - 1) * 3_600_000 + 3000, level);
    }
    let limit_ms = 39 * 3_600_000 + 3000;
    timeline.note(reading(limit_ms + 10), limit_ms, level);
    assert!(timeline.has_outages_since(limit_ms) && !timeline.has_outages_since(0));
    assert_eq!(timeline.limit_before(limit_ms), Some(limit_ms));
    assert_eq!(timeline.limit_before(limit_ms + 11), None);
}

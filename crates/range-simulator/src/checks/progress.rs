//! While a minority is sick, clients of the other nodes pause at most once, and briefly.

use std::ops::Range;

use super::{Checked, ensure};
use crate::world::{MS, Micros};

const PAUSE_MAX: Micros = 5000 * MS;

/// Takes the times of one client's transactions. Those in a row that take longer than `usual_max` are
/// one pause. Returns its length, or 0.
pub(crate) fn check_pauses(transactions: &[Range<Micros>], usual_max: Micros) -> Checked<Micros> {
    let is_slow = |time: &Range<Micros>| time.end - time.start > usual_max;
    let series = transactions.split(|time| !is_slow(time));
    let pauses =
        Vec::from_iter(series.filter_map(|slow| Some(slow.first()?.start..slow.last()?.end)));
    let longest = pauses.iter().map(|pause| pause.end - pause.start).max().unwrap_or(0);
    let in_ms = Vec::from_iter(pauses.iter().map(|pause| pause.start / MS..pause.end / MS));
    ensure!(pauses.len() <= 1 && longest <= PAUSE_MAX, Progress, "a client pauses in {in_ms:?}");
    Ok(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_pause_or_a_long_one_is_a_violation() {
        let check = |seconds: &[Range<u64>]| {
            let times = seconds.iter().map(|time| time.start * 1000 * MS..time.end * 1000 * MS);
            check_pauses(&Vec::from_iter(times), 500 * MS).ok()
        };
        assert_eq!(check(&[0..0, 0..2, 2..5, 5..5]), Some(PAUSE_MAX));
        assert_eq!(check(&[0..3, 3..6]), None);
        assert_eq!(check(&[0..1, 1..1, 1..2]), None);
    }
}

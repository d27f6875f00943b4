//! Limits the passwords that one address can try for one user.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

const ATTEMPTS_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);
/// Beyond this, the pair with the fewest attempts is forgotten.
const PAIRS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Throttle(BTreeMap<(IpAddr, String), Attempts>);

struct Attempts {
    since: Instant,
    count: u32,
}

impl Throttle {
    /// Counts an attempt before its check, so that parallel ones count too.
    pub(crate) fn admits(&mut self, address: IpAddr, user: &str, now: Instant) -> bool {
        let pair = (address, user.to_owned());
        self.0.retain(|_, attempts| now < attempts.since + WINDOW);
        if self.0.len() >= PAIRS_MAX && !self.0.contains_key(&pair) {
            let fewest = self.0.values().map(|it| it.count).min();
            self.0.extract_if(.., |_, it| Some(it.count) == fewest).next();
        }
        let attempts = self.0.entry(pair).or_insert(Attempts { since: now, count: 0 });
        attempts.count = attempts.count.saturating_add(1);
        attempts.count <= ATTEMPTS_MAX
    }

    pub(crate) fn forgive(&mut self, address: IpAddr, user: &str) {
        self.0.remove(&(address, user.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_lifts_the_limit() {
        let (mut throttle, address, now) =
            (Throttle::default(), IpAddr::from([1; 4]), Instant::now());
        assert!((0..ATTEMPTS_MAX).all(|_| throttle.admits(address, "ada", now)));
        assert!((0..PAIRS_MAX + 1).all(|other| throttle.admits(
            address,
            &format!("u{other}"),
            now
        )));
        assert_eq!(throttle.0.len(), PAIRS_MAX);
        assert!(!throttle.admits(address, "ada", now + WINDOW / 2));
        assert!(throttle.admits([2; 4].into(), "ada", now));
        assert!(throttle.admits(address, "ada", now + WINDOW));
    }
}

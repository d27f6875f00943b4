//! Chooses the instance for each connection: in turns by weight, avoiding recent failures.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_net::url::Url;

use crate::discovery::Instance;

/// How long an instance is the last choice after a failure. Health checks take over from there.
const AVOIDANCE: Duration = Duration::from_secs(10);

/// The instances of one upstream, each with a `T` for the caller's use.
pub(crate) struct Balancer<T> {
    candidates: BTreeMap<Url, Candidate<T>>,
}

#[derive(Default)]
struct Candidate<T> {
    weight: i64,
    credit: i64,
    failed: Option<Instant>,
    attachment: T,
}

impl<T: Default> Balancer<T> {
    pub(crate) fn new() -> Self {
        Self { candidates: BTreeMap::new() }
    }

    /// Keeps what it knows about the instances that remain. The `seed` picks the first turn, so
    /// that proxies with few connections do not all call the same instance.
    pub(crate) fn update(&mut self, instances: &[Instance], seed: u64) {
        let mut known = std::mem::take(&mut self.candidates);
        let first = seed.checked_rem(instances.len() as u64);
        for (index, Instance { address, weight }) in (0..).zip(instances) {
            let new = Candidate { credit: i64::from(first == Some(index)), ..Candidate::default() };
            let candidate = known.remove(address).unwrap_or(new);
            let candidate = Candidate { weight: i64::from(*weight), ..candidate };
            self.candidates.insert(address.clone(), candidate);
        }
    }

    /// Chooses among the instances that this connection has not tried.
    pub(crate) fn choose(&mut self, tried: &[Url], now: Instant) -> Option<Url> {
        let is_sound = |failed: Option<Instant>| failed.is_none_or(|at| now >= at + AVOIDANCE);
        self.take_turn(tried, is_sound).or_else(|| self.take_turn(tried, |_| true))
    }

    /// Each candidate earns its weight, and the richest pays for all. That spreads the turns of a
    /// heavy instance evenly among those of the others.
    fn take_turn(
        &mut self,
        tried: &[Url],
        accepts: impl Fn(Option<Instant>) -> bool,
    ) -> Option<Url> {
        let (mut earned, mut richest) = (0, None::<(&Url, &mut Candidate<T>)>);
        for (address, candidate) in &mut self.candidates {
            if accepts(candidate.failed) && !tried.contains(address) {
                candidate.credit += candidate.weight;
                earned += candidate.weight;
                if richest.as_ref().is_none_or(|(_, other)| candidate.credit > other.credit) {
                    richest = Some((address, candidate));
                }
            }
        }
        let (address, candidate) = richest?;
        candidate.credit -= earned;
        Some(address.clone())
    }

    /// Also resets the attachment.
    pub(crate) fn note_failure(&mut self, address: &Url, now: Instant) {
        if let Some(candidate) = self.candidates.get_mut(address) {
            (candidate.failed, candidate.attachment) = (Some(now), T::default());
        }
    }

    pub(crate) fn note_success(&mut self, address: &Url) {
        if let Some(candidate) = self.candidates.get_mut(address) {
            candidate.failed = None;
        }
    }

    pub(crate) fn attachment(&mut self, address: &Url) -> Option<&mut T> {
        Some(&mut self.candidates.get_mut(address)?.attachment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Url {
        Url::new("127.0.0.1", port)
    }

    /// Their ports count from 0.
    fn instances(weights: &[u32]) -> Vec<Instance> {
        let instance = |(port, &weight)| Instance { address: address(port), weight };
        (0..).zip(weights).map(instance).collect()
    }

    fn shares(balancer: &mut Balancer<()>, now: Instant) -> [u32; 3] {
        let mut shares = [0; 3];
        for _ in 0..12 {
            shares[usize::from(balancer.choose(&[], now).unwrap().port())] += 1;
        }
        shares
    }

    #[test]
    fn shares_follow_the_weights_except_after_a_failure() {
        let (mut balancer, now) = (Balancer::new(), Instant::now());
        balancer.update(&instances(&[1, 2, 3]), 0);
        assert_eq!(shares(&mut balancer, now), [2, 4, 6]);
        balancer.note_failure(&address(2), now);
        balancer.update(&instances(&[1, 2, 3]), 0);
        assert_eq!(shares(&mut balancer, now), [4, 8, 0]);
        assert_eq!(shares(&mut balancer, now + AVOIDANCE), [2, 4, 6]);
        balancer.update(&instances(&[1]), 0);
        assert_eq!(shares(&mut balancer, now), [12, 0, 0]);
    }

    #[test]
    fn a_failed_instance_is_better_than_none() {
        let (mut balancer, now) = (Balancer::<()>::new(), Instant::now());
        balancer.update(&instances(&[1, 1]), 0);
        balancer.note_failure(&address(0), now);
        assert_eq!(balancer.choose(&[address(1)], now), Some(address(0)));
        assert_eq!(balancer.choose(&[address(0), address(1)], now), None);
        balancer.note_success(&address(0));
        assert_eq!(shares(&mut balancer, now), [6, 6, 0]);
    }

    #[test]
    fn the_seed_picks_the_first_instance() {
        for seed in 0..3 {
            let mut balancer = Balancer::<()>::new();
            balancer.update(&instances(&[1, 1, 1]), u64::from(seed));
            assert_eq!(balancer.choose(&[], Instant::now()), Some(address(seed)));
        }
    }
}

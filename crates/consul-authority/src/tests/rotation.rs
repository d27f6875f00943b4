//! No call fails while roots change, in whatever order proxies learn of roots and leaves.

use std::process::Command;

use quorate_fuzz::{Random, number};

use super::*;
use crate::{AuthorityError, CLOCK_SKEW_MAX, FormerKeys, Handover, Lifetimes};

const MINUTE: Seconds = 60;
const STEPS: usize = 60;

/// A leaf that a proxy must accept, with the roots that it knows and by its own clock.
struct Handshake {
    chain: String,
    roots: String,
    time: Seconds,
}

/// Roots that some proxy may still have. Its own leaf ends before it can lag further.
struct View {
    roots: String,
    held_until: Seconds,
}

struct History {
    random: Random,
    /// The slowest clock.
    time: Seconds,
    authority: Authority,
    leaves: Vec<Signed>,
    views: Vec<View>,
}

fn lifetimes(leaf: Seconds) -> Lifetimes {
    Lifetimes { leaf, root: 8 * 60 * MINUTE }
}

impl History {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }

    /// The clock of some host.
    fn clock(&mut self) -> Seconds {
        self.time + self.pick(&[0, CLOCK_SKEW_MAX])
    }

    /// Gives one proxy the current roots, and another a leaf.
    fn hand_out(&mut self) {
        let held_until = self.time + self.authority.lifetimes().leaf;
        self.views.push(View { roots: self.authority.roots().unwrap().pem(), held_until });
        let now = self.clock();
        self.leaves.push(sign(&self.authority, now));
    }

    fn operate(&mut self) {
        let (now, old) = (self.clock(), self.authority.clone());
        let lifetimes = lifetimes(self.pick(&[MINUTE, 10 * MINUTE, 50 * MINUTE]));
        let (key, root) = self.pick(&[("", ""), ("", ""), (EC_KEY, EC_ROOT), (RSA_KEY, RSA_ROOT)]);
        let configuration = Configuration { lifetimes, ..supplying(key, root) };
        let changed = match self.random.below(2) {
            0 => old.rotated(Handover::CrossSigned, now),
            _ => old.configured(&configuration, Handover::CrossSigned, now),
        };
        match changed {
            Ok(new) => self.authority = new,
            Err(AuthorityError::TooManyRoots(_) | AuthorityError::KeyInUse) => {}
            Err(error) => panic!("{error}"),
        }
    }

    /// The oldest leaf with the newest roots, the reverse, and a random pair.
    fn handshakes(&mut self) -> Vec<Handshake> {
        let time = self.clock();
        self.views.retain(|view| view.held_until >= self.time);
        let valid = Vec::from_iter(self.leaves.iter().filter(|leaf| leaf.not_after >= time));
        let Some(newest) = valid.len().checked_sub(1) else { return Vec::new() };
        let any = (self.random.below(valid.len()), self.random.below(self.views.len()));
        Vec::from([(0, self.views.len() - 1), (newest, 0), any].map(|(leaf, view)| Handshake {
            chain: valid[leaf].chain.clone(),
            roots: self.views[view].roots.clone(),
            time,
        }))
    }
}

/// First no operator acts, until the root has renewed itself. Then operators act in quick succession.
fn handshakes(seed: u64) -> Vec<Handshake> {
    let configuration = Configuration { lifetimes: lifetimes(50 * MINUTE), ..Default::default() };
    let authority = Authority::new(CLUSTER, &configuration, NOW).unwrap();
    let (random, first_root) = (Random::new(seed), authority.roots().unwrap().pem());
    let mut history =
        History { random, time: NOW, authority, leaves: Vec::new(), views: Vec::new() };
    let mut all = Vec::new();
    for step in 0..STEPS {
        if step < STEPS / 3 {
            history.time += 25 * MINUTE;
        } else {
            assert!(!history.authority.roots().unwrap().pem().contains(&first_root));
            history.operate();
            history.time += history.pick(&[0, 0, MINUTE, 3 * MINUTE, 14 * MINUTE]);
        }
        let now = history.clock();
        history.authority = history.authority.maintained(now).unwrap();
        history.hand_out();
        all.extend(history.handshakes());
    }
    all
}

fn seeds(count: u64) -> std::ops::Range<u64> {
    let first = number("QUORATE_SEED", 0);
    first..first + count
}

#[test]
fn rustls_accepts_every_valid_leaf_through_rotations() {
    for seed in seeds(2) {
        for Handshake { chain, roots, time } in handshakes(seed) {
            assert_eq!(verify(&chain, &roots, time), Ok(()), "QUORATE_SEED={seed}");
        }
    }
}

#[test]
#[ignore = "needs Go: cargo xtask mesh"]
fn go_accepts_every_valid_leaf_through_rotations() {
    let all = seeds(20).flat_map(handshakes).map(|Handshake { chain, roots, time }| {
        assert_eq!(verify(&chain, &roots, time), Ok(()));
        serde_json::json!({"Chain": chain, "Roots": roots, "Time": time})
    });
    let (all, directory) = (Vec::from_iter(all), tempfile::tempdir().unwrap());
    std::fs::write(directory.path().join("handshakes.json"), serde_json::to_vec(&all).unwrap())
        .unwrap();
    std::fs::write(directory.path().join("verify.go"), include_str!("verify.go")).unwrap();
    let ended =
        Command::new("go").args(["run", "verify.go"]).current_dir(&directory).output().unwrap();
    let (output, errors) =
        (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
    assert_eq!(output, format!("{} accepted\n", all.len()), "{errors}");
}

#[test]
fn a_root_stays_until_its_last_leaf_has_expired_by_the_slowest_clock() {
    let first = generated();
    let leaf = sign(&first, NOW + CLOCK_SKEW_MAX);
    let shorter = Configuration { lifetimes: lifetimes(MINUTE), ..Default::default() };
    let next = first.configured(&shorter, Handover::CrossSigned, NOW).unwrap();
    let next = next.rotated(Handover::CrossSigned, NOW).unwrap();
    let is_trusted = |time: Seconds| {
        let roots = next.clone().maintained(time + CLOCK_SKEW_MAX).unwrap().roots().unwrap();
        roots.roots.iter().any(|root| root.id == leaf.root_id)
    };
    assert_eq!([leaf.not_after, leaf.not_after + 1].map(is_trusted), [true, false]);
}

#[test]
fn rotations_stop_before_a_chain_is_too_long() {
    let first = generated();
    let fifth =
        (0..5).fold(first.clone(), |old, _| old.rotated(Handover::CrossSigned, NOW).unwrap());
    assert!(accepts(&first, &fifth));
    let refused = fifth.clone().rotated(Handover::CrossSigned, NOW);
    assert_eq!(refused, Err(AuthorityError::TooManyRoots("2030-03-20T17:56:40Z".to_owned())));
    let alone = fifth.clone().rotated(Handover::DropOldRoots, NOW).unwrap();
    assert!(!accepts(&alone, &fifth) && !accepts(&fifth, &alone));
    let forced = first.clone().rotated(Handover::WithoutCrossSigning, NOW).unwrap();
    assert!(accepts(&forced, &first) && !accepts(&first, &forced));
}

#[test]
fn a_drop_covers_a_root_that_had_already_ended() {
    let (first, mut former) = (generated(), FormerKeys::default());
    let both = first.clone().rotated(Handover::CrossSigned, NOW).unwrap();
    let second = both.clone().maintained(NOW + 100 * 60 * MINUTE).unwrap();
    former.note(Some(&both), Some(&second), Handover::CrossSigned);
    assert_eq!(former.purge(both.clone(), NOW).unwrap(), both);

    former.note(Some(&second), Some(&second), Handover::DropOldRoots);
    assert_eq!(former.purge(both, NOW).unwrap(), second);
    assert!(!accepts(&former.purge(first.clone(), NOW).unwrap(), &first));

    former.note(Some(&second), Some(&first), Handover::CrossSigned);
    assert_eq!(former.purge(first.clone(), NOW).unwrap(), first);
}

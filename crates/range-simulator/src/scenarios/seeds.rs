//! A taste of the seeds, which are slow in a debug build.

use crate::{Detail, run_seed};

#[test]
#[ignore = "slow"]
fn a_seed_passes_twice_in_the_same_way() {
    let [first, second] = [(); 2].map(|()| run_seed(6, Detail::Events));
    assert_eq!(first.violation, None);
    assert!(first == second);
    for name in ["commits: in one round", "commits: in two rounds", "nodes: frames"] {
        assert!(first.counters.get(name) > 0, "{name}");
    }
}

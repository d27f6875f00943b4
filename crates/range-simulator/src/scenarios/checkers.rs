//! Falsifies a correct history, and expects the right checker to notice.

use super::*;
use crate::checks::{Checker, History, Outcome};

/// Two updates of one row, each followed by a read.
fn verdict(falsify: fn(&mut History)) -> Option<Checker> {
    let mut scene = Scene::new(1).unwrap();
    for _ in 0..2 {
        let put = Step::Write(Write::Put, "a".into());
        scene.run(N1, Script::new(Isolation::RepeatableRead, [put])).unwrap().unwrap();
        scene.run(N1, get("a")).unwrap().unwrap();
    }
    let mut history = scene.history.borrow_mut();
    history.commits.retain(|commit| !commit.writes.is_empty());
    falsify(&mut history);
    history.check(&scene.journal).err().map(|violation| violation.checker)
}

#[test]
fn each_anomaly_has_its_checker() {
    use Checker::{Isolation, Locks, Reads, RealTime};
    assert_eq!(verdict(|_| {}), None);
    assert_eq!(verdict(|it| it.reads[1].found = it.reads[0].found.clone()), Some(Reads));
    assert_eq!(verdict(|it| it.reads[0].found = it.reads[1].found.clone()), Some(Reads));
    assert_eq!(verdict(|it| it.timestamps.push(it.timestamps[0])), Some(RealTime));
    assert_eq!(verdict(|it| it.timestamps[1].1 = Timestamp(1)), Some(RealTime));
    assert_eq!(verdict(|it| it.commits[1].snapshot = it.commits[0].snapshot), Some(Isolation));
    assert_eq!(verdict(|it| it.commits[0].reads = it.reads.clone()), Some(Isolation));
    assert_eq!(verdict(|it| it.commits[1].claims[0].granted = Some(0)), Some(Locks));
    assert_eq!(verdict(|it| it.commits[1].answered = Outcome::Failed), Some(Checker::Outcome));
}

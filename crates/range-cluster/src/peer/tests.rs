use quorate_range_placement::Redirect;

use super::*;
use crate::calls::Call;
use crate::frame::FrameError;
use crate::system::SystemCall;

fn frames(from: &mut Peer, now: u64) -> Vec<Vec<u8>> {
    from.take_frames(now, Condition::default()).collect()
}

fn deliver(frames: &[Vec<u8>], to: &mut Peer, now: u64) -> Vec<Item> {
    let mut items = Vec::new();
    for bytes in frames {
        for item in to.receive(now, Frame::decode(bytes).unwrap()) {
            match item {
                Item::Answer(id, answer) => {
                    if let Some(caller) = to.take_caller(id) {
                        drop(caller.send(answer));
                    }
                }
                other => items.push(other),
            }
        }
    }
    items
}

fn greet(a: &mut Peer, b: &mut Peer, now: u64) {
    for _ in 0..2 {
        deliver(&frames(a, now), b, now);
        deliver(&frames(b, now), a, now);
    }
}

fn connected() -> (Peer, Peer) {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    greet(&mut a, &mut b, 0);
    assert_eq!((a.status().boot, b.status().boot), (Some(2), Some(1)));
    (a, b)
}

fn call(from: &mut Peer) -> oneshot::Receiver<Answer> {
    let (reply, answer) = oneshot::channel();
    from.call(&Encoded::call(&Call::System(SystemCall::Timestamps(1), None)), reply);
    answer
}

fn moved() -> Encoded {
    Encoded::answer(&Answer::Redirect(Redirect::default()))
}

#[test]
fn a_call_waits_as_long_as_heartbeats_pass_and_runs_once() {
    let (mut a, mut b) = connected();
    let mut answer = call(&mut a);
    let sent = frames(&mut a, 1);
    assert!(matches!(deliver(&sent, &mut b, 1)[..], [Item::Call(1, _)]));
    assert!(deliver(&sent, &mut b, 2).is_empty());
    for now in (200..9000).step_by(200) {
        greet(&mut a, &mut b, now);
        a.watch(now, 0);
    }
    b.answer(1, 1, &moved());
    deliver(&frames(&mut b, 9000), &mut a, 9000);
    assert!(matches!(answer.try_recv(), Ok(Some(_))));
}

#[test]
fn a_lost_request_fails_its_call() {
    let (mut a, mut b) = connected();
    let mut answer = call(&mut a);
    frames(&mut a, 1);
    greet(&mut a, &mut b, 101);
    assert!(answer.try_recv().is_err());
    assert_eq!(a.status().boot, Some(2));
}

#[test]
fn a_lost_answer_fails_its_call() {
    let (mut a, mut b) = connected();
    let mut answer = call(&mut a);
    deliver(&frames(&mut a, 1), &mut b, 1);
    b.answer(1, 1, &moved());
    frames(&mut b, 1);
    greet(&mut a, &mut b, 101);
    assert!(answer.try_recv().is_err());
}

#[test]
fn a_link_that_works_one_way_fails_for_both() {
    let (mut a, mut b) = connected();
    let mut answer = call(&mut a);
    b.watch(SILENCE_MS, 0);
    deliver(&frames(&mut b, SILENCE_MS), &mut a, SILENCE_MS);
    assert!(answer.try_recv().is_err());
    assert_eq!((a.status().boot, b.status().boot), (None, None));
}

#[test]
fn a_slow_frame_is_not_silence() {
    let (mut a, _) = connected();
    a.arriving(SILENCE_MS - 1);
    a.watch(SILENCE_MS, 0);
    assert_eq!(a.status().boot, Some(2));
}

#[test]
fn an_own_stall_is_not_silence() {
    let (mut a, _) = connected();
    a.watch(5000, 5000);
    assert_eq!(a.status().boot, Some(2));
}

#[test]
fn a_gap_counts_as_an_outage_only_until_the_frames_of_a_stall_have_arrived() {
    for has_caught_up in [false, true] {
        let (mut a, mut b) = connected();
        deliver(&frames(&mut b, HEARTBEAT_MS), &mut a, 5000);
        if has_caught_up {
            greet(&mut a, &mut b, 5000);
        }
        let _lost = frames(&mut b, 5100);
        let next = Frame::decode(&frames(&mut b, 5200)[0]).unwrap();
        assert_eq!(a.reveals_outage(&next.header, 5200), !has_caught_up);
    }
}

#[test]
fn an_answer_never_reaches_a_later_run() {
    let (mut a, mut b) = connected();
    drop(call(&mut a));
    deliver(&frames(&mut a, 1), &mut b, 1);
    b.answer(1, 1, &moved());
    let late = frames(&mut b, 1);
    let mut a = Peer::new(3);
    greet(&mut a, &mut b, 2);
    let mut answer = call(&mut a);
    b.answer(1, 1, &moved());
    deliver(&[late, frames(&mut b, 3)].concat(), &mut a, 3);
    assert!(matches!(answer.try_recv(), Ok(None)));
}

#[test]
fn frames_keep_their_bytes_and_name_another_version() {
    let (mut a, _) = connected();
    drop(call(&mut a));
    assert_eq!(
        frames(&mut a, 1),
        [[1, 1, 1, 2, 1, 0, 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 0, 1, 0]]
    );
    assert_eq!(Frame::decode(&[2, 0]).unwrap_err(), FrameError::Version(2));
}

#[test]
fn fuzz_frames() {
    let (mut a, mut b) = connected();
    drop(call(&mut a));
    a.answer(2, 1, &moved());
    quorate_fuzz::fuzz(1, &frames(&mut a, 1), |bytes| {
        Frame::decode(bytes).map(|frame| b.receive(1, frame)).is_ok()
    });
}

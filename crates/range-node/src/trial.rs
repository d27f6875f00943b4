//! Switches for one measurement.
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
static VALUES: [AtomicU64; 10] = [const { AtomicU64::new(0) }; 10];
pub(crate) fn get(index: usize) -> u64 {
    VALUES[index].load(Relaxed)
}
pub(crate) fn read() {
    let Some(path) = std::env::var_os("QUORATE_TRIAL") else { return };
    let text = std::fs::read_to_string(path).unwrap_or_default();
    for (value, word) in VALUES.iter().zip(text.split_whitespace()) {
        value.store(word.parse().unwrap_or(0), Relaxed);
    }
}
pub(crate) fn pause(index: usize) {
    match get(index) {
        0 => {}
        1 => std::thread::yield_now(),
        micros => std::thread::sleep(std::time::Duration::from_micros(micros)),
    }
}

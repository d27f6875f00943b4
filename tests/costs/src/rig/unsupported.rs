//! Takes the place of `kernel.rs` on other systems than Linux, so that the workspace builds there.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail};

use super::Activity;

const REFUSAL: &str = "counting costs needs Linux";

pub(super) fn current_core() -> Result<usize> {
    bail!(REFUSAL)
}

pub(super) fn confine(_command: &mut Command, _core: usize) {}

pub(super) fn interrupt(_process: i32, _thread: i32) -> bool {
    false
}

pub(super) fn processor_time(_process: u32) -> Result<Duration> {
    bail!(REFUSAL)
}

pub(super) fn activity(_process: u32) -> Result<Activity> {
    bail!(REFUSAL)
}

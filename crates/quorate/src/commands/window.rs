//! How many commands a member admits, and how many share an entry.
//!
//! Say that `apply` takes a millisecond. Then 16,384 admitted commands would be a backlog of 16 seconds,
//! and most of them would time out with an unknown outcome. So both limits follow the time that recent
//! commands have taken, and callers slow down instead.

use std::time::Duration;

use quorate_replica::LagConfig;

const COMMANDS_MAX: usize = 16_384;
/// Enough to keep the state machine busy during the next round.
const COMMANDS_MIN: usize = 4;
/// A larger entry would save nothing.
const BATCH_COMMANDS_MAX: usize = 1024;
/// Reads and responses wait for a whole entry.
const BATCH_TIME_MAX: Duration = Duration::from_millis(20);
/// The backlog gets at most this part of the request timeout, because other members add theirs.
const BACKLOG_DIVISOR: u32 = 10;
/// The windows of a few members together must not make a healthy member unfit to lead.
const BACKLOG_TIME_MAX: Duration = Duration::from_millis(LagConfig::DEFAULT_WAIT_MS_MAX / 5);
/// The estimate before the first command.
const FIRST_COMMAND_TIME: Duration = Duration::from_millis(4);

#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    backlog_time_max: Duration,
    command_time: Duration,
    /// Commands that are admitted and not applied.
    pub(super) commands_max: usize,
    pub(super) batch_commands_max: usize,
}

impl Window {
    pub(super) fn new(request_timeout: Duration) -> Self {
        Self::of(BACKLOG_TIME_MAX.min(request_timeout / BACKLOG_DIVISOR), FIRST_COMMAND_TIME)
    }

    fn of(backlog_time_max: Duration, command_time: Duration) -> Self {
        // The cast saturates.
        let within = |time: Duration| time.div_duration_f64(command_time) as usize;
        Self {
            backlog_time_max,
            command_time,
            commands_max: within(backlog_time_max).clamp(COMMANDS_MIN, COMMANDS_MAX),
            batch_commands_max: within(BATCH_TIME_MAX).clamp(1, BATCH_COMMANDS_MAX),
        }
    }

    /// The window shrinks at once, and at most doubles with each batch. It grows only while it is used,
    /// because a few cheap commands say nothing about the next burst.
    pub(super) fn observe(&mut self, commands: usize, time: Duration, admitted: usize) {
        let (measured, used_max) =
            (time.div_f64(commands as f64), self.commands_max.max(2 * admitted));
        *self = Self::of(self.backlog_time_max, measured.max(self.command_time / 2));
        self.commands_max = self.commands_max.min(used_max);
    }
}

#[test]
fn the_limits_follow_the_time_of_a_command() {
    let mut window = Window::new(Duration::from_secs(10));
    let mut after = |batches: usize, commands: usize, time_ms: u64| {
        (0..batches).for_each(|_| {
            window.observe(commands, Duration::from_millis(time_ms), window.commands_max);
        });
        (window.commands_max, window.batch_commands_max)
    };
    assert_eq!(after(0, 1, 0), (25, 5));
    assert_eq!(after(1, 5, 0), (50, 10));
    assert_eq!(after(100, 5, 0), (COMMANDS_MAX, BATCH_COMMANDS_MAX));
    assert_eq!(after(1, 1000, 1000), (100, 20));
    assert_eq!(after(1, 1, 60_000), (COMMANDS_MIN, 1));
    assert_eq!(Window::new(Duration::from_millis(400)).commands_max, 10);
}

#[test]
fn lone_commands_do_not_open_the_window() {
    let mut window = Window::new(Duration::from_secs(10));
    (0..100).for_each(|_| window.observe(1, Duration::ZERO, 1));
    assert_eq!(window.commands_max, 25);
}

//! The parts of a session that need no storage.

mod copy;
mod log_lines;
mod plan_choice;
mod secrets;

//! The parts of Consul's commands that need no agent.

#[cfg(target_os = "linux")]
mod child;
mod flags;
mod times;

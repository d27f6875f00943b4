//! Tests of the log on disks that lose, tear and damage data, and fill up.

/// The tests for any log, and broken logs that must fail them.
mod contract;
/// Starts from every disk that a crash could leave.
mod crash_images;
/// Flipped bits, and lost or moved files.
mod damage;
/// Failing and full disks, and directories with other files.
mod faults;
/// Entries of an earlier run that a leader replaces.
mod inherited;
/// A simple log in memory that can be broken in many ways.
mod journal;
/// Damage that is found and mended while the log is in use.
mod mending;
/// Random operations, compared with a vector.
mod model;
/// Starts after disk errors, and the commit index after a start.
mod restarts;
/// Starts from damaged logs, for a member that repairs them.
mod salvage;
/// The log of many groups.
mod shared;
/// Recycled segment files.
mod spares;
/// Shared helpers: small logs, entries and a model of a log.
mod support;

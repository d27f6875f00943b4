#![doc = include_str!("../README.md")]
//!
//! # Threads
//!
//! ```text
//!   main    reads the peers' sockets, keeps the core's timers, and takes signals; never waits for the disk
//!   lanes   log, apply, flush, files
//!   tasks   coordinators, reads and the serving layer; one thread for each core
//! ```
//!
//! All three take steps of the core, one at a time (`stepper.rs`).
//!
//! One more thread writes the lines of `tracing` to standard error (`log.rs`).
//!
//! A small pool opens files, looks up host names and renders HTTP pages. Lanes and tasks end when
//! the node closes its data. The ports stay open, so a node with a full disk can report that.
#![forbid(unsafe_code)]

mod address;
mod admin;
mod bell;
mod copies;
mod directory;
mod driver;
mod error;
mod flags;
mod founding;
mod frame;
mod healing;
mod health;
mod hello;
mod http;
mod init;
mod lanes;
mod link;
mod log;
mod low_level;
mod membership;
mod metrics;
mod moves;
mod node_file;
mod peers;
mod port;
mod processors;
mod replacement;
#[cfg(test)]
mod samples;
mod sender;
mod service;
mod serving_layer;
mod shared;
mod space;
mod start;
mod stepper;
mod systemd;
mod tasks;
mod watched_disk;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write as _};
use std::panic;
use std::process::ExitCode;
use std::sync::Arc;

pub use crate::address::{Address, AddressError};
pub use crate::admin::flags::{
    AdminCommand, ClusterFlags, DecommissionFlags, DoctorFlags, RecoverFlags,
};
pub use crate::admin::roll_call::{Attendance, cluster_at, roll_call};
pub use crate::copies::separation::SeparateFlags;
use crate::error::{EXIT_FAULT, NodeError};
pub use crate::flags::{InitFlags, PEER_ADDRESS, StartFlags, local_address};
pub use crate::http::{HttpBody, HttpRequest, HttpResponse};
pub use crate::metrics::MetricsPage;
pub use crate::serving_layer::{
    NodeSettings, ServingLayer, ServingLayerError, SpanName, Warning, contain_panic,
};
pub use quorate_process::printable::{printable, printable_lines};

/// Threads that do blocking work for the main thread.
const POOL_THREADS_MAX: usize = 8;

/// Runs a node until a signal arrives, and prints its error. Takes over the log and the signals of
/// the process, and ends the process after a panic in any thread.
pub fn start(flags: StartFlags, serving_layer: Arc<dyn ServingLayer>) -> ExitCode {
    if let Err(error) = log::start(flags.log_level) {
        return finish("start", Err(NodeError::Threads(error)));
    }
    prepare_process();
    let status =
        block_on(start::run(flags, serving_layer)).err().map_or(ExitCode::SUCCESS, |error| {
            log::print(complaint("start", &error));
            error.exit_status().into()
        });
    log::flush();
    status
}

/// Founds a cluster, and prints the result.
pub fn init(flags: &InitFlags) -> ExitCode {
    finish("init", block_on(init::run(flags)))
}

/// Makes a copied directory part of a new cluster, and prints the result.
pub fn separate(flags: &SeparateFlags) -> ExitCode {
    finish("separate", copies::separation::run(flags))
}

/// Runs a command against a cluster, and prints the result.
pub fn administer(command: &AdminCommand) -> ExitCode {
    let result = match command {
        AdminCommand::Decommission(flags) => block_on(admin::decommission::run(flags)),
        AdminCommand::Recover(flags) => block_on(admin::recover::run(flags)),
        AdminCommand::Doctor(flags) => block_on(admin::doctor::run(flags)),
    };
    finish(command.name(), result)
}

fn finish(name: &str, result: Result<(), NodeError>) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "{}", complaint(name, &error));
    ExitCode::from(error.exit_status())
}

fn complaint(name: &str, error: &NodeError) -> String {
    printable_lines(&format!("quorate sql {name}: {error}"))
}

fn prepare_process() {
    // The engine keeps every table open.
    quorate_process::limits::raise_file_limit();
    quorate_process::signals::survive_file_size_limit();
    // Otherwise the node would keep the locks of a dead task, or lead ranges without a log.
    panic::set_hook(Box::new(|panic| {
        // The standard hook would wait for standard error.
        tracing::error!("thread '{}' {panic}", std::thread::current().name().unwrap_or_default());
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            log::print(backtrace);
        }
        if !serving_layer::is_contained() {
            log::flush();
            std::process::exit(EXIT_FAULT.into());
        }
    }));
}

fn block_on(command: impl Future<Output = Result<(), NodeError>>) -> Result<(), NodeError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(POOL_THREADS_MAX)
        .thread_name("pool")
        .enable_all()
        .build()
        .map_err(NodeError::Threads)?;
    let result = runtime.block_on(command);
    // A hung disk or name server must not delay the exit.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

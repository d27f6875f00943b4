#![doc = include_str!("../README.md")]
//!
//! # Threads
//!
//! ```text
//!   main    reads the peers' sockets, keeps the core's timers, and takes signals; never waits for the disk
//!   lanes   log, apply, flush, files
//!   tasks   coordinators, reads and the guest; one thread for each core
//! ```
//!
//! All three take steps of the core, one at a time (`stepper.rs`).
//!
//! A small pool opens files, looks up host names and renders HTTP pages. Lanes and tasks end when
//! the node closes its data. The ports stay open, so a node with a full disk can report that.
#![forbid(unsafe_code)]

mod address;
mod admin;
mod bell;
mod directory;
mod driver;
mod error;
mod flags;
mod founding;
mod frame;
mod guest;
mod healing;
mod health;
mod hello;
mod http;
mod init;
mod joining;
mod lanes;
mod link;
mod membership;
mod metrics;
mod node_file;
mod peers;
mod port;
#[cfg(test)]
mod samples;
mod service;
mod shared;
mod space;
mod start;
mod stepper;
mod tasks;
mod watched_disk;

use std::io::{self, IsTerminal as _, Write as _};
use std::panic;
use std::process::ExitCode;
use std::sync::Arc;

pub use crate::address::{Address, AddressError};
pub use crate::admin::flags::{
    AdminCommand, ClusterFlags, DecommissionFlags, DoctorFlags, RecoverFlags,
};
pub use crate::admin::roll_call::{Attendance, cluster_at, roll_call};
use crate::error::{EXIT_FAULT, NodeError};
pub use crate::flags::{InitFlags, PEER_ADDRESS, StartFlags, local_address};
pub use crate::guest::{Guest, GuestError, Premises, SpanName, Warning, contain_panic};
pub use crate::http::{HttpBody, HttpRequest, HttpResponse};
pub use crate::metrics::MetricsPage;

/// Threads that do blocking work for the main thread.
const POOL_THREADS_MAX: usize = 8;

/// Runs a node until a signal arrives, and prints its error. Takes over the log and the signals of
/// the process, and ends the process after a panic in any thread.
pub fn start(flags: StartFlags, guest: Arc<dyn Guest>) -> ExitCode {
    prepare_process(flags.log_level);
    finish("start", block_on(start::run(flags, guest)))
}

/// Founds a cluster, and prints the result.
pub fn init(flags: &InitFlags) -> ExitCode {
    finish("init", block_on(init::run(flags)))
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
    let _ = writeln!(io::stderr(), "quorate sql {name}: {error}");
    ExitCode::from(error.exit_status())
}

fn prepare_process(level: tracing::Level) {
    // A node must keep running when its log cannot be written.
    let log = tracing_subscriber::fmt().log_internal_errors(false).with_writer(io::stderr);
    let log = log.with_max_level(level).with_target(false).with_ansi(io::stderr().is_terminal());
    // An error means that the caller has set up a log.
    let _ = log.try_init();
    // The engine keeps every table open.
    quorate_process::limits::raise_file_limit();
    quorate_process::signals::survive_file_size_limit();
    // Otherwise the node would keep the locks of a dead task, or lead ranges without a log.
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        print(panic);
        if !guest::is_contained() {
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

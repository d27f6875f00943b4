//! `quorate dev`: runs a local cluster, one of its members, or a command of the playground.

use super::{EXIT_REFUSED, EXIT_USAGE, complain, finish, server};
use crate::dev::{self, DevCommand, DevOptions};

/// Returns the exit status.
pub(super) fn run(mut options: DevOptions) -> u8 {
    let Some(command) = options.command.take() else { return finish("dev", dev::run(&options)) };
    if let Some(flag) = options.flag_of_start() {
        complain("dev", format_args!("{flag} applies only when the cluster starts: remove it"));
        return EXIT_USAGE;
    }
    match command {
        DevCommand::Control(control) => finish("dev", dev::control(&options, &control)),
        DevCommand::Member { flags } => match dev::attach_to_supervisor() {
            Ok(supervisor) => server::run(flags, Some(supervisor)),
            Err(error) => {
                complain("dev", error);
                EXIT_REFUSED
            }
        },
    }
}

//! `quorate import`: takes over the data of an etcd that runs or has stopped.

use clap::Args;

use super::client::ClientOptions;
use super::client::migration::LiveArguments;
use super::snapshot::{RestoreArguments, restore};
use super::{EXIT_USAGE, complain, finish};

#[derive(Debug, Args)]
pub(super) struct ImportArguments {
    #[command(flatten)]
    stopped: RestoreArguments,
    #[command(flatten)]
    live: LiveArguments,
    #[command(flatten)]
    options: ClientOptions,
}

/// Returns the exit status. `before` are the options before the command's name.
pub(super) fn run(
    ImportArguments { stopped, live, options }: ImportArguments,
    before: ClientOptions,
) -> u8 {
    let source = stopped.source.to_string_lossy();
    if live.is_given() {
        return live.run(&source, options, before);
    }
    if options.given().or(before.given()).is_some() || source.contains("://") {
        complain(
            "import",
            "to import from a running etcd, add --follow; a file or directory takes no client options",
        );
        return EXIT_USAGE;
    }
    finish("import", restore(&stopped))
}

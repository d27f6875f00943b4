//! The commands below `quorate sql`, as a program of their own.

use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: quorate_sql_node::SqlCommand,
}

fn main() -> std::process::ExitCode {
    quorate_sql_node::run(Arguments::parse().command)
}

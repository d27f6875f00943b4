//! The commands below `quorate sql`, as a program of their own.

use clap::Parser;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: quorate_sql_node::SqlCommand,
}

fn main() -> std::process::ExitCode {
    quorate_allocator::start();
    quorate_sql_node::run(Arguments::parse().command)
}

//! `quorate sql`, with a port for the workloads of tests and benchmarks.

mod workloads;

use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use quorate_range_cluster::Node;
use quorate_range_node::{Guest, SqlCommand};
use ranges::protocol::{ADDRESS_VARIABLE, write_lines};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use self::workloads::Session;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: SqlCommand,
}

fn main() -> ExitCode {
    let guest = |address: String| -> Guest {
        Box::new(move |node| Box::pin(listen(address.clone(), node)))
    };
    quorate_range_node::run(
        Arguments::parse().command,
        std::env::var(ADDRESS_VARIABLE).ok().map(guest),
    )
}

async fn listen(address: String, node: Node) {
    let listener = TcpListener::bind(address).await.expect("the port is free");
    while let Ok((socket, _)) = listener.accept().await {
        tokio::spawn(serve(socket, Arc::new(Session::new(node.clone()))));
    }
}

async fn serve(socket: TcpStream, session: Arc<Session>) {
    let _ = socket.set_nodelay(true);
    let ((input, output), (answers, queue)) = (socket.into_split(), mpsc::unbounded_channel());
    tokio::spawn(write_lines(output, queue));
    let mut lines = BufReader::new(input).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let (id, request): (u64, _) = match serde_json::from_str(&line) {
            Ok(message) => message,
            Err(error) => return eprintln!("a workload sent a bad request: {error}"),
        };
        let (session, answers) = (Arc::clone(&session), answers.clone());
        tokio::spawn(async move { answers.send((id, session.answer(request).await)).ok() });
    }
}

//! Compares one member with itself on one client thread. The reads are lists, and the client does not
//! decode them, so that the member gets most of the cores.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use testkit::bars::Bars;
use testkit::cluster::prefix_end;
use testkit::process::{self, free_port, succeed};
use tokio::task::JoinSet;

use super::figures::Figure::{self, Throughput};
use super::members::{Members, Program};
use super::meter::{Block, Length, Meter, numbers_until};
use super::raw::{Connection, Raw};
use super::rows::{self, READ_PREFIX, Row, VALUE_BYTES, read};
use super::socket::{self, Socket};
use super::{blocks, http, in_repository, our_program, report};
use crate::arguments::Arguments;
use crate::load::Width;
use crate::machine;

const NAMES: [&str; 2] = ["all threads", "one thread"];
const CONNECTIONS: usize = 32;
/// Calls under way on a connection of gRPC. They share the client's system calls.
const CALLS: usize = 4;
/// The gateway converts longer lists in a pool, so one client thread would already use all cores.
const KEYS: u64 = 50;
const BARS: &[(Figure, f64)] = &[(Throughput, 1.6)];

static ROWS: [Row<List>; 4] = [
    read("list", "list over gRPC", List::Plain(Api::Grpc), BARS),
    read("tls-list", "list over gRPC with TLS", List::Tls(Api::Grpc), BARS),
    read("json", "list as JSON", List::Plain(Api::Json), BARS),
    read("tls-json", "list as JSON with TLS", List::Tls(Api::Json), BARS),
];

#[derive(Clone, Copy)]
enum List {
    Plain(Api),
    Tls(Api),
}

#[derive(Clone, Copy)]
enum Api {
    Grpc,
    Json,
}

struct Side {
    member: Members,
    tls_address: String,
    authority: PathBuf,
    keys: usize,
}

pub(crate) async fn run(arguments: &mut Arguments) -> Result<Bars> {
    let rows = rows::named(&ROWS, &arguments.text("rows", "all"), &[])?;
    let output = in_repository(&arguments.text("output", "target/versus-one-thread"));
    let (path, length) = (our_program(arguments), Length::from_arguments(arguments)?);
    let all = Program::new(NAMES[0], &path, arguments.words("server-flags", ""))?;
    let one =
        Program::new(NAMES[1], &path, arguments.words("against-flags", "--client-threads 1"))?;
    let (keys, width) = (arguments.count("keys", KEYS)?, Width::from_arguments(arguments)?);
    arguments.finish()?;
    machine::print_surroundings(&std::env::temp_dir())?;
    println!("a list has {keys} keys");
    let tls = tempfile::tempdir()?;
    for line in ["cert authority", "cert member m 127.0.0.1"] {
        let mut command = process::program(&path);
        command.args(line.split(' ')).arg("--dir").arg(tls.path());
        succeed(command).await;
    }
    let start = |program| Side::start(program, tls.path(), keys, width);
    let sides: [Side; 2] = tokio::try_join!(start(&all), start(&one))?.into();
    let processes = sides.each_ref().map(|side| side.member.process_ids());
    let meter = Meter { names: NAMES, processes };
    report::measure_rows(rows, NAMES, &output, async |list| {
        meter
            .timed_row(length.pairs, async |side| sides[side].block(list, length.block).await)
            .await
    })
    .await
}

impl Side {
    async fn start(program: &Program, tls: &Path, keys: usize, width: Width) -> Result<Self> {
        let mut member = Members::prepare(program, 1)?;
        let tls_address = format!("127.0.0.1:{}", free_port());
        member.add_flags([
            format!("--listen-client-urls={},https://{tls_address}", member.cluster.client_url(0)),
            format!("--cert-file={}", tls.join("m.pem").display()),
            format!("--key-file={}", tls.join("m.key").display()),
        ]);
        member.start_member(0, None)?;
        member.until_all_serve().await?;
        blocks::put_keys_to_read(&member, width, keys as u64).await?;
        Ok(Self { member, tls_address, authority: tls.join("ca.pem"), keys })
    }

    async fn connect(&self, list: List) -> Result<Box<dyn Socket>> {
        let tls = |protocol| socket::tls(&self.tls_address, &self.authority, protocol);
        Ok(match list {
            List::Plain(_) => {
                Box::new(socket::plain(&self.member.cluster.client_address(0)).await?)
            }
            List::Tls(Api::Grpc) => tls("h2").await?,
            List::Tls(Api::Json) => tls("http/1.1").await?,
        })
    }

    async fn block(&self, list: List, duration: Duration) -> Result<Block> {
        let mut sockets = Vec::new();
        for _ in 0..CONNECTIONS {
            sockets.push(self.connect(list).await?);
        }
        let range = json!({
            "key": BASE64_STANDARD.encode(READ_PREFIX),
            "range_end": BASE64_STANDARD.encode(prefix_end(READ_PREFIX)),
        });
        let (List::Plain(api) | List::Tls(api)) = list;
        let bytes_min = self.keys * VALUE_BYTES;
        let (began, mut clients) = (Instant::now(), JoinSet::new());
        for socket in sockets {
            let numbers = numbers_until(began + duration);
            match api {
                Api::Grpc => clients
                    .spawn(Connection::new(Raw::List { bytes_min }).run(socket, CALLS, numbers)),
                Api::Json => {
                    let request = http::request("POST", "/v3/kv/range", &range.to_string());
                    clients.spawn(http::ask(
                        socket,
                        numbers.map(move |_| request.clone()),
                        bytes_min,
                    ))
                }
            };
        }
        Block::of(clients, began).await
    }
}

//! What agents cost their servers and their hosts, and the throughput of health queries beside Consul.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_consul::{Links, Prepared, Settings, Source};
use serde_json::{Value, json};
use testkit::bars::Bars;
use testkit::http_client::try_ask;
use testkit::process::{Process, free_port, program};
use testkit::statistics::{Interval, geometric_mean};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::arguments::Arguments;
use crate::machine::{Memory, memory, print_surroundings, processor_microseconds};
use crate::table::{Table, mebibytes};

const SERVICES: usize = 10;
const INSTANCES: usize = 100;
const CONNECTIONS: usize = 16;
/// Each agent compares its services with the catalog once in this time.
const IDLE: Duration = Duration::from_secs(60);
const BLOCK: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(300);
/// Makes all links use TLS.
const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZg==";

/// A process of Consul or of Quorate.
struct Agent {
    process: Process,
    http: String,
}

impl Agent {
    /// Adds ports to the settings, except that for members.
    fn start(mut command: Command, directory: &Path, mut settings: Value) -> Result<Self> {
        let http = free_port();
        for (name, port) in [
            ("http", http),
            ("dns", free_port()),
            ("serf_lan", free_port()),
            ("serf_wan", free_port()),
        ] {
            settings["ports"][name] = port.into();
        }
        let file = directory.join(format!("{http}.json"));
        std::fs::write(&file, settings.to_string())?;
        command
            .args(["agent", "-bind=127.0.0.1", "-config-file"])
            .arg(file)
            .arg("-data-dir")
            .arg(directory.join(http.to_string()));
        Ok(Self {
            process: Process::start(command.stdout(Stdio::null()).stderr(Stdio::null())),
            http: format!("127.0.0.1:{http}"),
        })
    }

    /// The length of the list at a path; 0 after an error.
    async fn count(&self, path: &str) -> usize {
        let body = try_ask(&self.http, "GET", &format!("/v1/{path}"), &[], "")
            .await
            .map(|it| it.body)
            .unwrap_or_default();
        serde_json::from_str::<Vec<Value>>(&body).map_or(0, |list| list.len())
    }

    async fn until_count(&self, path: &str, count: usize) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while self.count(path).await != count {
            ensure!(Instant::now() < deadline, "{path} does not list {count} items");
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }
}

pub(crate) async fn run(arguments: &mut Arguments) -> Result<Bars> {
    let (agents, pairs) = (arguments.count("agents", 1000)?, arguments.count("pairs", 5)?);
    let (own, other) = (arguments.text("program", ""), arguments.text("against", "consul"));
    arguments.finish()?;
    let quorate = || {
        let mut command =
            program(if own.is_empty() { testkit::program_path() } else { Path::new(&own) });
        command.arg("consul");
        command
    };
    let (directory, mut bars) = (tempfile::tempdir()?, Bars::default());
    print_surroundings(directory.path())?;
    health([quorate(), program(Path::new(&other))], directory.path(), pairs, &mut bars).await?;
    idle(&quorate, directory.path(), agents, &mut bars).await?;
    Ok(bars)
}

async fn health(
    programs: [Command; 2],
    directory: &Path,
    pairs: usize,
    bars: &mut Bars,
) -> Result<()> {
    let mut servers = Vec::new();
    for command in programs {
        let settings = json!({"server": true, "bootstrap": true, "disable_update_check": true, "ports": {"server": free_port()}});
        let server = Agent::start(command, directory, settings)?;
        server.until_count("catalog/nodes", 1).await?;
        for number in 0..INSTANCES {
            let instance = json!({
                "Node": format!("n{number}"), "Address": format!("10.0.0.{number}"),
                "Service": {"Service": "web", "Port": 80, "Tags": ["v1"]},
                "Check": {"Name": "up", "ServiceID": "web", "Status": "passing"},
            });
            try_ask(&server.http, "PUT", "/v1/catalog/register", &[], &instance.to_string())
                .await
                .ok();
        }
        server.until_count("health/service/web?passing", INSTANCES).await?;
        servers.push(server);
    }
    let (mut table, mut ratios) =
        (Table::new(&["pair", "Quorate, answers a second", "Consul"]), Vec::new());
    for pair in 0..pairs {
        let mut rates = [0.0; 2];
        // The order alternates, so that a drift cancels out.
        for side in [pair % 2, (pair + 1) % 2] {
            let end = Instant::now() + BLOCK;
            let clients = JoinSet::from_iter(
                (0..CONNECTIONS).map(|_| ask_until(servers[side].http.clone(), end)),
            );
            rates[side] =
                clients.join_all().await.into_iter().sum::<Result<f64>>()? / BLOCK.as_secs_f64();
        }
        table.row(vec![pair.to_string(), format!("{:.0}", rates[0]), format!("{:.0}", rates[1])]);
        ratios.push(rates[0] / rates[1]);
    }
    table.print();
    let Interval { mean, low, high } = geometric_mean(&ratios);
    bars.at_least(
        format!("health of {INSTANCES} instances, times Consul ({low:.1} to {high:.1})"),
        mean,
        5.0,
    );
    Ok(())
}

/// Asks on one connection, and counts the answers. Consul sends its answer in chunks.
async fn ask_until(address: String, end: Instant) -> Result<f64> {
    let request = format!("GET /v1/health/service/web?passing HTTP/1.1\r\nHost: {address}\r\n\r\n");
    let (mut stream, mut body, mut count) =
        (BufReader::new(TcpStream::connect(address).await?), Vec::new(), 0.0);
    while Instant::now() < end {
        stream.write_all(request.as_bytes()).await?;
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        ensure!(head.starts_with("HTTP/1.1 200"), "{head}");
        let length =
            head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        loop {
            let mut line = String::new();
            let bytes = match length {
                Some(length) => length,
                None => {
                    stream
                        .read_line(&mut line)
                        .await
                        .map(|_| usize::from_str_radix(line.trim(), 16))??
                        + 2
                }
            };
            body.resize(bytes.max(body.len()), 0);
            stream.read_exact(&mut body[..bytes]).await?;
            if length.is_some() || bytes == 2 {
                break;
            }
        }
        count += 1.0;
    }
    Ok(count)
}

/// One agent is a process, and the others run in this one.
async fn idle(
    quorate: &impl Fn() -> Command,
    directory: &Path,
    agents: usize,
    bars: &mut Bars,
) -> Result<()> {
    let ports = [(); 3].map(|()| free_port());
    let common = |name: String| json!({"node_name": name, "encrypt": KEY, "retry_join": ports.map(|port| format!("127.0.0.1:{port}"))});
    let mut servers = Vec::new();
    for port in ports {
        let mut settings = common(format!("s{port}"));
        (settings["server"], settings["bootstrap_expect"], settings["ports"]) =
            (true.into(), 3.into(), json!({"server": port}));
        servers.push(Agent::start(quorate(), directory, settings)?);
    }
    servers[0].until_count("catalog/nodes", servers.len()).await?;
    let of_agent = |number: usize| {
        let mut settings = common(format!("a{number}"));
        settings["services"] = (0..SERVICES).map(|it| json!({"name": format!("app{it}"), "port": 80, "check": {"ttl": "1h", "status": "passing"}})).collect();
        settings
    };
    let (alone, mut others) = (Agent::start(quorate(), directory, of_agent(0))?, JoinSet::new());
    for number in 1..agents {
        let (mut settings, data) = (of_agent(number), directory.join(format!("a{number}")));
        (settings["data_dir"], settings["bind_addr"]) = (json!(data), "127.0.0.1".into());
        std::fs::create_dir(&data)?;
        let sources = [Source::Text(settings.to_string())];
        let settings = Settings::load(&sources)?;
        let links = Links::new(&settings, settings.network()?, settings.security()?)?;
        others.spawn(
            Prepared::load(&sources, &data)?
                .start_without_member(links)
                .context("raise ulimit -n")?
                .run(),
        );
    }
    let last = format!("health/service/app{}?passing", SERVICES - 1);
    servers[0].until_count(&last, agents).await?;

    let times = || {
        servers.iter().map(|it| processor_microseconds(it.process.id())).collect::<Result<Vec<_>>>()
    };
    let before = times()?;
    sleep(IDLE).await;
    let cores = Vec::from_iter(
        times()?
            .iter()
            .zip(before)
            .map(|(after, before)| (after - before) as f64 / IDLE.as_micros() as f64),
    );
    println!("cores that each server uses for {agents} idle agents: {cores:.3?}");
    bars.at_most("cores of the busiest server", cores.into_iter().fold(0.0, f64::max), 0.2);
    bars.at_least(
        "healthy instances of a service afterwards",
        servers[0].count(&last).await as f64,
        agents as f64,
    );
    let Memory { resident_bytes, anonymous_bytes, .. } = memory(alone.process.id())?;
    // The system can drop the pages of the program, and maps more of them than are used.
    println!("an idle agent with the mapped pages of its program: {}", mebibytes(resident_bytes));
    bars.at_most("own MiB of an idle agent", anonymous_bytes as f64 / f64::from(1 << 20), 15.0);
    Ok(())
}

//! `quorate dev`: a local cluster for development and testing. A supervisor starts, restarts and
//! stops real members, and serves the playground.
//!
//! ```text
//!   page, `quorate dev stop m1` --> playground --> model --> child --rules--> member
//!                                                    ^-------------reports------'
//! ```
//!
//! A member runs as `quorate dev server`: the code of `quorate server`, and links that obey the rules.
//!
//! ```text
//!   <data-dir>/cluster.json       names, ports and token, chosen once
//!   <data-dir>/m1/                data of the first member, and so on
//!   <data-dir>/m1.log             its log; m1.log.1 is the log of the previous start
//!   <data-dir>/sql-nodes/         ports, data and logs of the nodes of --sql
//!   <data-dir>/quorate-dev.lock   locked while the cluster runs
//!   <data-dir>/processes.lock     locked until its last process has ended
//!   <data-dir>/playground.json    port and token of the playground, while the cluster runs
//!   <data-dir>/playground-story/  the cluster of a story, while the story runs
//! ```
//!
//! The fault `stop` sends SIGKILL, and `pause` SIGSTOP. `quorate dev url` lists the nodes without
//! faults first.

mod child;
mod cluster;
mod control;
mod demo;
mod error;
mod faults;
mod layout;
mod leftovers;
mod link;
mod member;
mod model;
mod playground;
mod protocol;
mod scene;
mod sql;
mod state;
mod stories;
mod welcome;

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_process::directories::state_directory;
use quorate_store_member::stop_requested;
use tokio::sync::mpsc;

use crate::printing::{counted, say};
use child::News;
use cluster::Cluster;
pub(crate) use control::{control, diagnose_database};
use demo::Demo;
pub(crate) use demo::DemoOptions;
pub(crate) use error::DevError;
use layout::{Layout, MEMBERS_MAX};
use link::PlaygroundLink;
pub(crate) use member::attach_to_supervisor;
use sql::Database;
use state::Record;
use stories::Stage;
use welcome::Welcome;

/// Maximum number of events from members that wait to be printed.
const NEWS_WAITING_MAX: usize = 64;

/// The flags of `quorate dev`.
#[derive(Debug, Default, Args)]
pub(crate) struct DevOptions {
    /// Data directory of the cluster [default: ~/.local/state/quorate/dev]
    ///
    /// If XDG_STATE_HOME is set, the default is $XDG_STATE_HOME/quorate/dev. If no cluster
    /// runs there, commands such as `stop` go to the running `quorate demo`.
    #[arg(long, value_name = "DIR", global = true, verbatim_doc_comment)]
    data_dir: Option<PathBuf>,
    /// Number of members, from 1 to 9 [default: 3, or that of the existing cluster].
    #[arg(long, value_name = "N", value_parser = members)]
    members: Option<usize>,
    /// Delete the data of the existing cluster and create a new one.
    #[arg(long)]
    fresh: bool,
    /// Port of the playground on 127.0.0.1 [default: a free one].
    #[arg(long, value_name = "PORT")]
    playground_port: Option<u16>,
    /// Also serve Consul's API, DNS and web page, on the ports from 8500 and from 8600.
    #[arg(long)]
    consul: bool,
    /// Also run a SQL database of three nodes, with PostgreSQL's protocol on the ports from 5432.
    #[arg(long)]
    sql: bool,
    /// Locale of a new SQL database, such as en_US.UTF-8 [default: C.UTF-8].
    #[arg(long, value_name = "NAME", requires = "sql")]
    #[cfg_attr(feature = "sql", arg(value_parser = quorate_sql_node::parse_locale))]
    locale: Option<String>,
    /// SQL port of the first node, if it is free; 0 for any free ports [default: 5432].
    #[arg(long, value_name = "PORT", requires = "sql")]
    #[arg(value_parser = clap::value_parser!(u16).range(..=sql::FIRST_PORT_MAX))]
    sql_port: Option<u16>,
    #[arg(skip)]
    demo: Option<Demo>,
    #[command(subcommand)]
    pub(crate) command: Option<DevCommand>,
}

/// What `quorate dev` does instead of running a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum DevCommand {
    #[command(flatten)]
    Control(control::Control),
    /// Run one member for the supervisor
    #[command(name = "server", hide = true)]
    Member {
        /// The flags of `quorate server`.
        #[arg(last = true)]
        flags: Vec<String>,
    },
}

impl DevOptions {
    /// A given flag that has no meaning for a running cluster.
    pub(crate) fn flag_of_start(&self) -> Option<&'static str> {
        let flags = [
            ("--members", self.members.is_some()),
            ("--fresh", self.fresh),
            ("--consul", self.consul),
            ("--sql", self.sql),
            ("--playground-port", self.playground_port.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }

    fn directory(&self) -> Result<PathBuf, DevError> {
        let folder = if self.demo.is_some() { demo::DIRECTORY } else { "dev" };
        let default = || Some(state_directory(&|name| std::env::var_os(name))?.join(folder));
        self.data_dir.clone().or_else(default).ok_or(DevError::NoStateDirectory)
    }

    /// The directory of the cluster that receives commands.
    fn running_directory(&self) -> Result<PathBuf, DevError> {
        let runs = |directory: &Path| {
            // The link comes after the lock, so this test does not disturb a cluster that starts.
            PlaygroundLink::load(directory).is_some()
                && File::open(directory.join(layout::LOCK_FILE))
                    .is_ok_and(|lock| lock.try_lock_shared().is_err())
        };
        let own = self.directory()?;
        let demo = own.with_file_name(demo::DIRECTORY);
        Ok(if self.data_dir.is_none() && !runs(&own) && runs(&demo) { demo } else { own })
    }
}

fn members(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(members) if (1..=MEMBERS_MAX).contains(&members) => Ok(members),
        _ => Err(format!("expected a number from 1 to {MEMBERS_MAX}")),
    }
}

/// Runs the cluster until it is interrupted.
pub(crate) fn run(options: &DevOptions) -> Result<(), DevError> {
    if options.sql && !cfg!(feature = "sql") {
        return Err(DevError::NoSql);
    }
    let directory = options.directory()?;
    layout::refuse_foreign(&directory)?;
    RealDisk.create_directory(&directory).map_err(|error| match error {
        // The error for a file system without support for new directories, such as /proc.
        DiskError::NotFound { .. } => DevError::NotMade(directory.clone()),
        error => error.into(),
    })?;
    let directory = std::path::absolute(&directory)?;
    let _lock = RealDisk.lock(&directory.join(layout::LOCK_FILE)).map_err(|error| match error {
        DiskError::Locked { .. } => DevError::InUse(directory.clone()),
        error => error.into(),
    })?;
    // Before --fresh deletes anything.
    let _processes = leftovers::outwait(&directory)?;
    let port = options.playground_port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map_err(|error| DevError::PlaygroundPort { port, error })?;
    listener.set_nonblocking(true)?;
    if options.fresh {
        layout::clear(&directory)?;
    }
    let mut layout = Layout::load_or_create(&directory, options.members)?;
    if options.consul {
        layout.add_consul()?;
    }
    let program = std::env::current_exe()?;
    if options.demo.is_some() {
        demo::claim(&directory)?;
    }
    // Each server logs this too, but into a file. Scripts read standard output.
    if let Some(warning) = quorate_version::UNOPTIMISED_WARNING {
        crate::cli::complain("dev", warning);
    }
    // The system stops the members when the thread that started them ends, so this must be the main
    // thread.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(supervise(&program, &directory, &layout, listener, options))
}

fn start_database(
    program: &Path,
    directory: &Path,
    layout: &Layout,
    link: &PlaygroundLink,
    options: &DevOptions,
) -> Result<Arc<Database>, DevError> {
    let record = Record::claim_for_database()?;
    let database = Database::start(sql::Settings {
        program: program.to_owned(),
        directory: directory.join(sql::DIRECTORY),
        locale: options.locale.clone(),
        first_port: options.sql_port.unwrap_or(sql::FIRST_PORT),
        zones: Default::default(),
        prints_news: true,
    })?;
    let welcome = Welcome {
        directory: directory.to_owned(),
        playground: link.url(),
        endpoints: layout.endpoints(),
        store_console: layout.console(),
        is_recorded: record.is_some(),
        demo: options.demo,
    };
    if let Some(record) = record {
        database.spawn(Arc::clone(&database).keep_recorded(record));
    }
    database.spawn(welcome.print_when_up(Arc::clone(&database)));
    Ok(database)
}

async fn supervise(
    program: &Path,
    directory: &Path,
    layout: &Layout,
    listener: TcpListener,
    options: &DevOptions,
) -> Result<(), DevError> {
    let record = Record::claim_of_user()?;
    let link = PlaygroundLink::new(listener.local_addr()?.port())?;
    let start = || start_database(program, directory, layout, &link, options);
    let sql = options.sql.then(start).transpose()?;
    link.store(directory)?;
    let (cluster, stage) = (Cluster::new(layout, None), Stage::new(program, directory));
    let listener = tokio::net::TcpListener::from_std(listener)?;
    tokio::spawn(playground::serve(
        listener,
        link.clone(),
        cluster.clone(),
        sql.clone(),
        Arc::clone(&stage),
    ));
    tokio::spawn(Arc::clone(&stage).end_abandoned());
    let (news, mut received) = mpsc::channel(NEWS_WAITING_MAX);
    let children = cluster.start(program, directory, |it| layout.flags(directory, it), &news);
    drop(news);
    let members = counted(layout.members.len(), "member");
    say(format_args!("quorate dev: starting {members} in {}\n", directory.display()));
    for moved in layout.moved_ports() {
        say(format_args!("quorate dev: {moved}\n"));
    }
    let mut is_up = false;
    let mut processes = BTreeMap::new();
    let stopping = stop_requested();
    tokio::pin!(stopping);
    loop {
        tokio::select! {
            _signal = &mut stopping => break,
            Some((name, news)) = received.recv() => {
                // The demo's first screen belongs to its links.
                if is_up || options.demo.is_none() || !matches!(news, News::Ready { .. }) {
                    say(format_args!("quorate dev: {name} {news}\n"));
                }
                match news {
                    News::Ready { process } => processes.insert(name, process),
                    News::NotStarted(_) | News::Held | News::Ended { .. } => processes.remove(&name),
                };
                if !is_up && processes.len() == layout.members.len() {
                    is_up = true;
                    cluster.change(|model| model.has_started = true);
                    if let Some(record) = &record {
                        record.write(&layout.endpoints())?;
                    }
                    if options.demo.is_none() {
                        say(layout.welcome(directory, &processes, record.is_some(), &link.url()));
                    }
                }
            }
        }
    }
    say("quorate dev: stopping\n");
    PlaygroundLink::remove(directory);
    let stop_sql = async {
        if let Some(nodes) = sql {
            nodes.stop().await;
        }
    };
    // The next story deletes data that remains.
    let _ = tokio::join!(children.stop(), stage.end(), stop_sql);
    if let Some(record) = &record {
        record.remove(&layout.endpoints())?;
    }
    say("quorate dev: stopped; the next start continues with the same data\n");
    Ok(())
}

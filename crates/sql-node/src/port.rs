//! The SQL port. The main thread accepts connections as long as the process runs. While the node's
//! data is open, they move to the threads for tasks; otherwise they get an error that says so.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::{Duration, Instant};
use std::{fs, io};

use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::{Listener, Socket};
use quorate_range_cluster::Node;
use quorate_range_node::{
    Address, HttpRequest, HttpResponse, MetricsPage, NodeSettings, ServingLayer, ServingLayerError,
    SpanName, Warning,
};
use quorate_range_placement::{FormatLevel, LevelTooLow, Span};
use quorate_range_txn::Task;
use quorate_sql_backup::{Agent, Health};
use quorate_sql_console::{Console, Exposure};
use quorate_sql_resources::Budget;
use quorate_sql_session::{AsciiCase, Limits, Password, Service, databases_with_ascii_case};
use quorate_sql_store::{KeyNames, stored_catalog};
use quorate_sql_wire::{FirstUser, PROTOCOL_NAME, Server, Settings, Waiver};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::backups::health;
use crate::descriptors::Descriptors;
use crate::findings;
use crate::flags::PortFlags;
use crate::platform::{CloseOnDrop, System};
use crate::serving::Serving;
use crate::shell::rescue::publish_address;

/// The pause after a failure to accept, which usually means that descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Scripts connect right after `init`, while the node still opens its data.
const START_PATIENCE: Duration = Duration::from_secs(2);
/// A node without a quorum must still stop.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(2);
const PASSWORD_CHECK_PAUSE: Duration = Duration::from_secs(1);
const OMITTED_LINES_INTERVAL: Duration = Duration::from_secs(1);
/// The SQL crates write and send the formats of this level without asking.
const LOWEST_LEVEL: FormatLevel = FormatLevel::THREE;
const LEVEL_CHECK_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct SqlPort {
    flags: PortFlags,
    open: OnceLock<Open>,
    serving: Mutex<Option<Serving>>,
    backups: Mutex<Weak<Agent>>,
    /// The node, while it waits for [`LOWEST_LEVEL`]. Only a task may keep its data open.
    waiting: Mutex<Weak<Node>>,
}

struct Open {
    server: Server,
    console: Arc<Console>,
    node_settings: NodeSettings,
    limits: Limits,
    descriptors: Descriptors,
    refuses_first_user: bool,
}

impl SqlPort {
    pub(crate) fn new(flags: PortFlags) -> Self {
        Self {
            flags,
            open: OnceLock::new(),
            serving: Mutex::default(),
            backups: Mutex::default(),
            waiting: Mutex::default(),
        }
    }

    fn opened(&self) -> &Open {
        self.open.get().expect("the node calls `listen` first")
    }

    fn serving(&self) -> MutexGuard<'_, Option<Serving>> {
        self.serving.lock().expect("nothing panics under this lock")
    }

    fn service(&self) -> Option<Arc<Service>> {
        self.serving().as_ref()?.service()
    }

    fn current_serving(&self) -> Option<Serving> {
        self.serving().clone().filter(Serving::is_open)
    }

    fn backups(&self) -> MutexGuard<'_, Weak<Agent>> {
        self.backups.lock().expect("nothing panics under this lock")
    }

    fn waiting(&self) -> MutexGuard<'_, Weak<Node>> {
        self.waiting.lock().expect("nothing panics under this lock")
    }

    async fn wait_for_level(&self, node: &Node) {
        let node = Arc::new(node.clone());
        *self.waiting() = Arc::downgrade(&node);
        while node.format_level() < LOWEST_LEVEL {
            tokio::time::sleep(LEVEL_CHECK_PAUSE).await;
        }
    }

    fn backup_health(&self) -> Health {
        self.backups().upgrade().map(|agent| agent.health()).unwrap_or_default()
    }

    fn configure(&self, node_settings: NodeSettings) -> Result<Open, ServingLayerError> {
        let (address, memory) = (&self.flags.sql_address, node_settings.memory_bytes());
        let is_guarded = !address.is_loopback() && !node_settings.is_insecure();
        if !address.is_loopback() && !is_guarded {
            tracing::warn!(
                "--insecure: --sql-address {address} requires neither TLS nor a first password"
            );
        }
        let descriptors = Descriptors::divide(node_settings.open_files_max());
        let wanted = self.flags.max_connections.map_or(memory >> 21, |it| it.get().into());
        let connections_max = wanted.min(descriptors.sessions_max);
        if connections_max < wanted {
            tracing::warn!(
                "the limit of open files permits only {connections_max} of {wanted} sessions: raise \
                 it with `ulimit -n` or LimitNOFILE"
            );
        }
        let tls = node_settings.tls(address, PROTOCOL_NAME)?;
        let rules = self.flags.hba_file.as_ref().map(|path| crate::rules::load(path, tls.as_ref()));
        let rules = rules.transpose()?;
        crate::rules::reload_on_hangup(rules.clone());
        let settings = Settings {
            tls,
            rules,
            data_directory: Some(node_settings.directory().into()),
            requires_tls: is_guarded,
            first_user: match &self.flags.password_file {
                Some(path) => FirstUser::Password(read_password(path)?),
                None if is_guarded => FirstUser::Refused,
                None if node_settings.is_insecure() => FirstUser::Trusted(Waiver::Everyone),
                None => FirstUser::Trusted(Waiver::OwnUser),
            },
            connections_max,
            // The least value holds the largest row in hexadecimal.
            // A message needs four times its size, and one session can keep a fifth of the memory.
            message_bytes_max: (memory / 24).clamp(5 << 20, quorate_sql_types::SENT_BYTES_MAX),
        };
        let exposure = match node_settings.is_insecure() {
            false => Exposure::Guarded,
            true if address.is_loopback() => Exposure::Plaintext,
            true => Exposure::Open,
        };
        let refuses_first_user = matches!(settings.first_user, FirstUser::Refused);
        let server = Server::new(settings);
        server.identify_as(&node_settings.peer_address().to_string(), None);
        Ok(Open {
            refuses_first_user,
            console: Arc::new(Console::new(
                server.authenticator(),
                exposure,
                node_settings.sites(),
                node_settings.history(),
            )),
            server,
            limits: limits(memory, connections_max, descriptors),
            descriptors,
            node_settings,
        })
    }

    async fn accept(self: Arc<Self>, listener: Listener) {
        let Open { limits, descriptors, .. } = self.opened();
        let places =
            Arc::new(Semaphore::new(limits.budget.sessions_max + descriptors.visitors_max));
        let failures = RateLimit::default();
        while let Ok(place) = Arc::clone(&places).acquire_owned().await {
            let socket = match next_socket(&listener).await {
                Ok(socket) => socket,
                Err(error) => {
                    if failures.report().is_some() {
                        tracing::warn!("cannot accept SQL connections: {error}");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            tokio::spawn(Arc::clone(&self).pass_on(socket, place));
        }
    }

    fn report_omitted_lines(&self) {
        self.opened().server.authenticator().failures.report_omitted();
        if let Some(service) = self.service() {
            service.report_omitted_lines();
        }
    }

    async fn keep_reporting_omitted_lines(self: Arc<Self>) {
        loop {
            tokio::time::sleep(OMITTED_LINES_INTERVAL).await;
            self.report_omitted_lines();
        }
    }

    async fn pass_on(self: Arc<Self>, socket: TcpStream, place: OwnedSemaphorePermit) {
        let began = Instant::now();
        let serving = loop {
            match self.current_serving() {
                Some(serving) => break serving,
                None if began.elapsed() < START_PATIENCE => tokio::time::sleep(ACCEPT_PAUSE).await,
                None => break Serving::closed(),
            }
        };
        serving.spawn("a session", move |service| async move {
            self.opened().server.serve(socket, service.as_ref()).await;
            drop(place);
        });
    }
}

/// The storage has its own limits, and takes the rest of the memory.
fn limits(memory: usize, sessions_max: usize, descriptors: Descriptors) -> Limits {
    let budget = Budget {
        sessions_max,
        share_bytes: memory / 8 / sessions_max,
        common_bytes: memory / 8 * 3,
        files_max: descriptors.temporary_files_max,
    };
    Limits { budget, cache_bytes: memory / 16, definition_bytes: memory / 2 }
}

async fn next_socket(listener: &Listener) -> io::Result<TcpStream> {
    match listener.accept().await?.0 {
        Socket::Tcp(socket) => socket.into_std(),
        Socket::Unix(_) => unreachable!("--sql-address has an IP address"),
    }
}

fn read_password(path: &Path) -> Result<String, ServingLayerError> {
    let unusable = |error| ServingLayerError::file("--password-file", path, error);
    let bytes = fs::read(path).map_err(unusable)?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        return Err(unusable(io::Error::other("it must be text in UTF-8")));
    }
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() || password.contains(['\n', '\0']) {
        return Err(unusable(io::Error::other("it must have one line, with the password")));
    }
    Ok(password.into())
}

fn add_feed_metrics(service: &Service, page: &mut MetricsPage) {
    let (feeds, notifier) = (service.feeds().stats(), service.notifier().stats());
    page.gauge("feeds", "Open change feeds and replication streams", feeds.open);
    page.gauge("feed_lag_seconds", "Age of the slowest feed's position", feeds.lag_ms / 1000);
    page.gauge("feed_shared_bytes", "Memory of the changes that feeds share", feeds.shared_bytes);
    page.gauge("listeners", "Sessions that listen on a channel", notifier.listeners);
    for (name, help, count) in [
        ("feed_rows", "Rows that feeds have decoded", feeds.rows),
        ("feed_own_reads", "Reads that a feed could not share with the others", feeds.own_reads),
        ("feeds_expired", "Feeds that were behind the kept history", feeds.expired),
        ("notifications", "Notifications that were sent to clients", notifier.delivered),
    ] {
        page.counter(name, help, count);
    }
}

fn add_time_metrics(service: &Service, page: &mut MetricsPage) {
    let (statements, commits) = (&service.counters.statement_times, &service.counters.commit_times);
    for (name, help, times) in [
        ("statement_duration_seconds", "Times of the statements that succeeded", statements),
        ("commit_duration_seconds", "Times of the successful commits of writes", commits),
    ] {
        page.histogram(name, help, times.total(), times.buckets());
    }
    let oldest = service.store().open_transactions().first().map_or(0, |open| open.age.as_secs());
    let help = "Age of the oldest transaction of a session, except feeds, backups and restores";
    page.gauge("oldest_transaction_seconds", help, oldest);
}

/// A failed login must not reveal this cause, so the log names it.
async fn warn_if_locked_out(service: Arc<Service>) {
    loop {
        match service.password(&quorate_sql_session::Login::new("postgres")).await {
            Ok(Password::None) => break,
            Ok(_) => return,
            Err(_) => tokio::time::sleep(PASSWORD_CHECK_PAUSE).await,
        }
    }
    tracing::warn!("the user postgres has no password, so it cannot log in: pass --password-file");
}

impl ServingLayer for SqlPort {
    fn listen(self: Arc<Self>, node_settings: NodeSettings) -> Task<Result<(), ServingLayerError>> {
        Box::pin(async {
            let (open, address) = (self.configure(node_settings)?, &self.flags.sql_address);
            let listener = Listener::bind(address.url()).await;
            let listener = listener.map_err(|error| {
                ServingLayerError::listen("--sql-address", address.clone(), error)
            })?;
            tracing::info!(sql = %address, "listening");
            self.open.get_or_init(|| open);
            tokio::spawn(Arc::clone(&self).keep_reporting_omitted_lines());
            tokio::spawn(self.accept(listener));
            Ok(())
        })
    }

    fn run(self: Arc<Self>, node: Node) -> Task<()> {
        Box::pin(async move {
            let open = self.opened();
            open.server.identify_as(
                &open.node_settings.peer_address().to_string(),
                Some(node.roster().cluster),
            );
            publish_address(open.node_settings.directory(), &self.flags.sql_address);
            self.wait_for_level(&node).await;
            let system = System::new(open.node_settings.clone());
            let system = CloseOnDrop(Arc::new(system));
            let service = Service::start(node, Arc::<System>::clone(&system.0), open.limits);
            service.choose_founding_locale(&self.flags.locale);
            let agent = Agent::start(service.store().clone(), self.flags.backup_key_file.clone());
            *self.backups() = Arc::downgrade(&agent);
            service.enable_backups(agent);
            if let Some(rules) = open.server.authenticator().rules().cloned() {
                service.show_rules(rules);
            }
            *self.serving() = Some(Serving::on_this_runtime(&service));
            tokio::spawn(quorate_sql_console::record(service.store().clone()));
            tokio::spawn(crate::zones::adopt_bundled_zones(service.store().clone()));
            if open.refuses_first_user {
                tokio::spawn(warn_if_locked_out(Arc::clone(&service)));
            }
            open.server.watch_clients().await;
        })
    }

    fn lowest_level(&self) -> FormatLevel {
        LOWEST_LEVEL
    }

    fn explain_wait(&self, cause: Option<&LevelTooLow>) {
        let message = cause.map(|cause| format!("this node serves no SQL, because {cause}"));
        self.opened().server.set_obstacle(message);
    }

    fn http(self: Arc<Self>, asked: HttpRequest) -> Task<Option<HttpResponse>> {
        Box::pin(async move {
            let is_wanted = !self.flags.no_console && Console::has_path(asked.request.uri().path());
            let console = Arc::clone(&self.open.get().filter(|_| is_wanted)?.console);
            let serving = self.current_serving().unwrap_or_else(Serving::closed);
            Some(crate::console::respond(console, asked, &serving).await)
        })
    }

    fn address(&self) -> Option<Address> {
        Some(self.flags.sql_address.clone())
    }

    fn obstacle(&self) -> Option<&'static str> {
        if self.waiting().strong_count() > 0 {
            return Some("the node waits for the format level to rise");
        }
        let Some(service) = self.service().filter(|it| it.store().catalog().is_loaded()) else {
            return Some("the node is loading the schema");
        };
        service.store().is_catalog_lost().then_some("the catalog has no quorum, so logins fail")
    }

    fn drain(self: Arc<Self>, timeout: Duration) -> Task<()> {
        if let Some(agent) = self.backups().upgrade() {
            agent.prepare_stop();
        }
        Box::pin(async move {
            let Open { server, console, .. } = self.opened();
            tokio::join!(server.drain(timeout), console.drain(timeout));
            self.report_omitted_lines();
            if let Some(service) = self.service() {
                let _ = tokio::time::timeout(WITHDRAWAL_TIMEOUT, service.withdraw()).await;
            }
        })
    }

    fn name_spans(&self, spans: &[Span]) -> Vec<SpanName> {
        let waiting = self.waiting().upgrade();
        let catalog = match (self.service(), waiting) {
            (Some(service), _) => service.store().local_catalog(),
            // A recovery must name the tables that it endangers, at any level.
            (None, Some(node)) => stored_catalog(&node),
            (None, None) => return spans.iter().map(SpanName::raw).collect(),
        };
        let names = KeyNames::of(&catalog);
        let name = |span| {
            let mut name = names.span(span);
            name.contents.extend(names.definition(span));
            SpanName { tables: name.contents, start: name.start_key, end: name.end_key }
        };
        spans.iter().map(name).collect()
    }

    fn settings(&self) -> BTreeMap<String, String> {
        self.service().map(|service| findings::settings(service.store())).unwrap_or_default()
    }

    fn warnings(&self) -> Vec<Warning> {
        let catalog = self.service().map(|service| service.store().local_catalog());
        let databases = catalog.iter().flat_map(|catalog| databases_with_ascii_case(catalog));
        let of_case = databases.map(|AsciiCase { database, example }| Warning {
            problem: format!(
                "database {database} has the locale C, so {example} knows the case of ASCII only"
            ),
            remedy: "if its text has other letters, choose a locale (docs/sql/locales.md)".into(),
        });
        health::warning(&self.backup_health()).into_iter().chain(of_case).collect()
    }

    fn own_warnings(&self) -> Vec<Warning> {
        let Some(service) = self.service() else { return Vec::new() };
        let old =
            findings::old_transactions(service.store(), self.opened().node_settings.history());
        findings::lost_slots(service.store()).chain(old).collect()
    }

    fn metrics(&self, page: &mut MetricsPage) {
        health::metrics(&self.backup_health(), page);
        page.gauge("sessions", "Open SQL sessions", self.opened().server.session_count());
        page.gauge(
            "sessions_max",
            "Sessions that --max-connections and the limit of open files permit",
            self.opened().limits.budget.sessions_max,
        );
        let failures = &self.opened().server.authenticator().failures;
        page.counter(
            "logins_failed",
            "Logins that the SQL port or the console refused",
            failures.count(),
        );
        let Some(service) = self.service() else {
            return;
        };
        let help = "Log lines that were left out because their user or address flooded the log";
        page.counter("log_lines_omitted", help, failures.omitted() + service.omitted_lines());
        add_time_metrics(&service, page);
        let account = service.account();
        page.gauge(
            "work_bytes",
            "Memory that sessions hold for rows, statements and writes",
            account.bytes(),
        );
        let help = "Files for rows that exceeded the memory";
        page.counter("temporary_files", help, account.files_created());
        add_feed_metrics(&service, page);
        let slots = service.store().slot_figures();
        for (name, help, value) in [
            ("slots", "Replication slots", slots.count as u64),
            ("slots_lost", "Invalid replication slots", slots.lost.len() as u64),
            ("slot_lag_seconds", "History that the slowest valid slot holds", slots.lag_s),
            ("slot_lag_max_seconds", "The value of quorate.slot_max_lag", slots.lag_max_s),
        ] {
            page.gauge(name, &format!("{help}; 0 unless the node leads the system range"), value);
        }
        let counters = &service.counters;
        for (name, help, counter) in [
            ("statements", "Statements that were run", &counters.statements),
            ("errors", "Errors that sessions reported", &counters.errors),
            ("plans", "Plans that were made, and not found in a cache", &counters.plans),
            ("retries", "Statements that the node repeated after a failover", &counters.retries),
        ] {
            page.counter(name, help, counter.load(Relaxed));
        }
    }
}

//! Sessions whose statements can wait for each other.

use std::time::Duration;

use quorate_sql_client::{Connection, Target};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// No statement here waits for this long, unless the server hangs.
const PATIENCE: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(2);
/// A lock on other nodes shows as a wait during its round trip. So a wait counts only after this many
/// looks in a row, or after three that name a blocker.
const SIGHTINGS_MIN: u32 = 60;

/// The sorted rows and the tag of a request's last statement, or `error` with the SQLSTATE.
pub(crate) type Reply = String;

pub(crate) struct Session {
    connection: Option<Connection>,
    running: Option<JoinHandle<(Connection, Vec<Reply>)>>,
    process_id: String,
}

async fn ask(connection: &mut Connection, sql: &str) -> Reply {
    match connection.query(sql).await {
        Ok(answer) => {
            let text = |row: Vec<Option<String>>| {
                Vec::from_iter(row.into_iter().map(|field| field.unwrap_or("NULL".into())))
                    .join("|")
            };
            let mut lines = Vec::from_iter(answer.rows.into_iter().map(text));
            lines.sort();
            lines.push(answer.tag);
            lines.join(", ")
        }
        Err(error) => {
            format!("error {}", error.sqlstate().unwrap_or_else(|| panic!("{sql}: {error}")))
        }
    }
}

impl Session {
    /// Opens a session in the database `compare`.
    pub(crate) async fn open(url: &str, settings: &str) -> Self {
        let mut target: Target = url.parse().expect("a URL");
        target.parameters.insert("database".into(), "compare".into());
        let mut connection = Connection::open(&target).await.expect("the server runs");
        let answer = connection.query(&format!("{settings}; SELECT pg_backend_pid()")).await;
        let process_id = answer.expect(settings).rows.remove(0).remove(0).expect("a number");
        Self { connection: Some(connection), running: None, process_id }
    }

    /// Sends requests one after the other, without waiting for their replies.
    pub(crate) fn start(&mut self, requests: Vec<String>) {
        let mut connection = self.connection.take().expect("the session is idle");
        self.running = Some(tokio::spawn(async move {
            let mut replies = Vec::new();
            for sql in requests {
                replies.push(ask(&mut connection, &sql).await);
            }
            (connection, replies)
        }));
    }

    pub(crate) async fn finish(&mut self) -> Vec<Reply> {
        let running = self.running.take().expect("the session has requests");
        let ended = timeout(PATIENCE, running).await.expect("the statement ends");
        let (connection, replies) = ended.expect("the connection lasts");
        self.connection = Some(connection);
        replies
    }

    pub(crate) async fn run(&mut self, sql: &str) -> Reply {
        self.start(vec![sql.to_owned()]);
        self.finish().await.remove(0)
    }

    /// Runs a request that must succeed.
    pub(crate) async fn insist(&mut self, sql: &str) -> Reply {
        let reply = self.run(sql).await;
        assert!(!reply.starts_with("error"), "{reply}: {sql}");
        reply
    }

    /// Returns once the other session has ended its requests, or waits for a lock. True if it waits.
    pub(crate) async fn sees_wait_of(&mut self, other: &Self) -> bool {
        let (deadline, process_id) = (Instant::now() + PATIENCE, &other.process_id);
        let waits = format!(
            "SELECT pg_blocking_pids(pid) FROM pg_stat_activity \
             WHERE pid = {process_id} AND wait_event_type = 'Lock'"
        );
        let mut sightings = 0;
        loop {
            // Sleep (pace): the pause between two looks at the locks.
            sleep(POLL).await;
            if other.running.as_ref().is_none_or(JoinHandle::is_finished) {
                return false;
            }
            sightings = match &*self.insist(&waits).await {
                "SELECT 0" => 0,
                "{}, SELECT 1" => sightings + 1,
                _ => sightings + SIGHTINGS_MIN / 3,
            };
            if sightings >= SIGHTINGS_MIN {
                return true;
            }
            assert!(Instant::now() < deadline, "session {process_id} neither ends nor waits");
        }
    }

    /// Cancels the other session's statement.
    pub(crate) async fn cancel(&mut self, other: &Self) {
        self.insist(&format!("SELECT pg_cancel_backend({})", other.process_id)).await;
    }
}

//! One connection to the port of the workloads, for any number of requests at a time.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use crate::protocol::{Failure, Figures, Level, Request, Response, Row, Step, write_lines};

type Reply = oneshot::Sender<Result<Response, Failure>>;

/// A connection. It closes with its last clone.
#[derive(Clone)]
pub struct Client {
    requests: mpsc::UnboundedSender<(u64, Request)>,
    /// `None` once the connection has closed.
    waiting: Arc<Mutex<Option<HashMap<u64, Reply>>>>,
}

impl Client {
    /// `None` if the node does not listen.
    pub async fn connect(address: &str) -> Option<Self> {
        let socket = TcpStream::connect(address).await.ok()?;
        socket.set_nodelay(true).ok()?;
        let ((input, output), (requests, queue)) = (socket.into_split(), mpsc::unbounded_channel());
        let client = Self { requests, waiting: Arc::new(Mutex::new(Some(HashMap::new()))) };
        let waiting = Arc::clone(&client.waiting);
        tokio::spawn(write_lines(output, queue));
        tokio::spawn(async move {
            let mut lines = BufReader::new(input).lines();
            // A killed node may leave half a line.
            while let Ok(Some(line)) = lines.next_line().await
                && let Ok((id, result)) = serde_json::from_str::<(u64, _)>(&line)
            {
                let reply = waiting.lock().unwrap().as_mut().and_then(|all| all.remove(&id));
                let _ = reply.expect("each request has one answer").send(result);
            }
            *waiting.lock().unwrap() = None;
        });
        Some(client)
    }

    /// Whether the node has closed the connection.
    pub fn is_closed(&self) -> bool {
        self.waiting.lock().unwrap().is_none()
    }

    /// Sends a request. If the connection closes, its outcome is unknown.
    pub async fn ask(&self, request: Request) -> Result<Response, Failure> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let (id, (reply, result)) = (NEXT.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        self.waiting.lock().unwrap().as_mut().map(|waiting| waiting.insert(id, reply));
        let _ = self.requests.send((id, request));
        result.await.unwrap_or_else(|_| Err(Failure::unknown("the connection closed")))
    }

    /// Commits a transaction, and returns the rows of each step.
    pub async fn transact(&self, level: Level, steps: Vec<Step>) -> Result<Vec<Vec<Row>>, Failure> {
        match self.ask(Request::Transact(level, steps)).await? {
            Response::Rows(rows) => Ok(rows),
            other => panic!("a transaction ended with {other:?}"),
        }
    }

    /// Commits one step under READ COMMITTED.
    pub async fn run(&self, step: Step) -> Result<Vec<Row>, Failure> {
        Ok(self.transact(Level::ReadCommitted, vec![step]).await?.remove(0))
    }

    /// The figures of the node.
    pub async fn figures(&self) -> Figures {
        match self.ask(Request::Figures).await {
            Ok(Response::Figures(figures)) => figures,
            other => panic!("no figures: {other:?}"),
        }
    }
}

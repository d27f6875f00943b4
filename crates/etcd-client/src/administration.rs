//! Requests of administrators: users and roles, alarms, compaction, and requests to each member.

use std::future::poll_fn;
use std::task::Poll;

use quorate_api::proto::etcdserverpb::auth_client::AuthClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_api::proto::etcdserverpb::*;
use tonic::{Response, Status, Streaming};

use super::connection::{is_no_answer, refused, within};
use super::credentials::Connection;
use super::{Client, ClientError, Endpoint, EndpointError, Result};

/// The answer of each member, in the order of the endpoints.
pub type Answers<T> = Vec<(Endpoint, Result<T, EndpointError>)>;

impl Client {
    /// Sends a request that changes users, roles or authentication.
    pub async fn change_auth<T>(
        &self,
        send: impl AsyncFnOnce(AuthClient<Connection>) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        self.write(async |connection| send(AuthClient::new(connection)).await).await
    }

    /// Sends a request that reads users, roles or the state of authentication.
    pub async fn read_auth<T>(
        &self,
        send: impl AsyncFn(AuthClient<Connection>) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        self.read(async |connection| send(AuthClient::new(connection)).await).await
    }

    /// Compacts the history before a revision.
    pub async fn compact(&self, request: CompactionRequest) -> Result<CompactionResponse> {
        self.write(async |connection| KvClient::new(connection).compact(request).await).await
    }

    /// Lists, activates or deactivates alarms. Repeating such a request does no harm.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse> {
        self.read(async |connection| MaintenanceClient::new(connection).alarm(request).await).await
    }

    /// Sends a request to every member, and waits for each up to the request timeout.
    pub async fn each<T>(
        &self,
        send: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Answers<T> {
        let mut answers = Vec::new();
        for endpoint in &self.endpoints {
            answers.push((endpoint.clone(), self.ask(endpoint, &send).await));
        }
        answers
    }

    /// As [`each`](Self::each), but asks all members at the same time.
    pub async fn each_at_once<T>(
        &self,
        send: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Answers<T> {
        let asking = self.endpoints.iter().map(|endpoint| Box::pin(self.ask(endpoint, &send)));
        let mut asking: Vec<_> = asking.map(|question| (question, None)).collect();
        poll_fn(|context| {
            for (question, answer) in asking.iter_mut().filter(|(_, answer)| answer.is_none()) {
                if let Poll::Ready(ready) = question.as_mut().poll(context) {
                    *answer = Some(ready);
                }
            }
            let is_done = asking.iter().all(|(_, answer)| answer.is_some());
            if is_done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let answers = asking.into_iter().filter_map(|(_, answer)| answer);
        self.endpoints.iter().cloned().zip(answers).collect()
    }

    async fn ask<T>(
        &self,
        endpoint: &Endpoint,
        send: &impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, EndpointError> {
        let deadline = self.deadline();
        let (connection, _) = self.reach(endpoint, deadline).await?;
        let answer = within(deadline, send(connection)).await;
        answer.map_err(|status| EndpointError::of_status(endpoint.clone(), &status))
    }

    /// Has the leader pass its office to another member. Returns the ID of the previous leader.
    pub async fn move_leader(&self, target_id: u64) -> Result<u64> {
        let (deadline, mut attempts) = (self.deadline(), Vec::new());
        for endpoint in &self.endpoints {
            let (connection, status) = match self.probe(endpoint, deadline).await {
                Ok((connection, Some(status))) => (connection, status),
                Ok((_, None)) => continue,
                Err(error) => {
                    attempts.push(error);
                    continue;
                }
            };
            let member = status.header.map_or(0, |header| header.member_id);
            if member != status.leader {
                continue;
            }
            let request = MoveLeaderRequest { target_id };
            let mut client = MaintenanceClient::new(connection.clone());
            return match within(deadline, client.move_leader(request)).await {
                Ok(_) => Ok(member),
                Err(status) if is_no_answer(&status) => {
                    let attempt = EndpointError::of_status(endpoint.clone(), &status);
                    Err(ClientError::Unknown { attempt })
                }
                Err(status) => Err(self.explain(refused(&status), connection, &[]).await),
            };
        }
        Err(ClientError::NoLeader { attempts })
    }

    /// Starts to receive a snapshot of the store from the first member that answers.
    pub async fn snapshot(&self) -> Result<Streaming<SnapshotResponse>> {
        self.read(async |connection| {
            let client = MaintenanceClient::new(connection);
            client.max_decoding_message_size(usize::MAX).snapshot(SnapshotRequest {}).await
        })
        .await
    }

    /// The same client with other endpoints.
    pub fn at<'a>(&self, urls: impl IntoIterator<Item = &'a String>) -> Result<Self> {
        let mut endpoints = Vec::new();
        for url in urls {
            let endpoint = Endpoint::parse(url, false)?;
            if !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }
        let client = Self::new(self.config.clone(), endpoints, &self.tls_options)?;
        Ok(Self { credentials: self.credentials.clone(), extras: self.extras.clone(), ..client })
    }
}

//! The processes of a cluster, and the model that steers them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::etcdserverpb::PutRequest;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::child::{Child, News};
use super::layout::Layout;
use super::model::{MemberModel, Model, Staging};

/// The key that the playground writes.
pub(super) const KEY: &str = "playground/value";

/// A handle to the model of a cluster. Cheap to clone.
#[derive(Clone)]
pub(super) struct Cluster(Arc<watch::Sender<Model>>);

/// The running members. Dropping this kills them.
pub(super) struct Processes {
    stop: watch::Sender<bool>,
    children: JoinSet<()>,
}

impl Cluster {
    pub(super) fn new(layout: &Layout, staging: Option<Staging>) -> Self {
        let members = layout.members.iter().map(|member| MemberModel {
            name: member.name.clone(),
            client_url: member.client_url(),
            ..MemberModel::default()
        });
        let model = Model { members: members.collect(), staging, ..Model::default() };
        Self(Arc::new(watch::Sender::new(model)))
    }

    /// Runs a process for each member, with these flags.
    pub(super) fn start(
        &self,
        program: &Path,
        directory: &Path,
        flags: impl Fn(usize) -> Vec<String>,
        news: &mpsc::Sender<(String, News)>,
    ) -> Processes {
        let (stop, mut children) = (watch::Sender::new(false), JoinSet::new());
        for member in 0..self.read(|model| model.members.len()) {
            let child = Child::new(program, directory, self.clone(), member, flags(member));
            children.spawn(child.keep_running(stop.subscribe(), news.clone()));
        }
        Processes { stop, children }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Model) -> T) -> T {
        read(&self.0.borrow())
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Model)) {
        self.0.send_modify(|model| {
            change(model);
            model.update_periods();
        });
    }

    /// Waits until the condition holds.
    pub(super) async fn until(&self, condition: impl Fn(&Model) -> bool) {
        // The channel cannot close, because this is its sender.
        let _ = self.0.subscribe().wait_for(condition).await;
    }

    /// Returns whether the condition held in time.
    pub(super) async fn within(&self, time: Duration, condition: impl Fn(&Model) -> bool) -> bool {
        tokio::time::timeout(time, self.until(condition)).await.is_ok()
    }

    /// Connects to a member as any client does, so that its users and roles apply.
    pub(super) async fn connect(&self, member: usize) -> Result<Channel, Status> {
        let url = self.read(|model| model.members[member].client_url.clone());
        let connected = async { Endpoint::from_shared(url)?.connect().await };
        connected.await.map_err(|_| Status::unavailable("it accepts no connections"))
    }

    /// Writes [`KEY`] through a member. Returns the revision.
    pub(super) async fn put(&self, member: usize, value: &str) -> Result<i64, Status> {
        let value = value.as_bytes().to_vec().into();
        let put = PutRequest { key: KEY.into(), value, ..PutRequest::default() };
        let answer = KvClient::new(self.connect(member).await?).put(put).await?;
        Ok(answer.into_inner().header.map_or(0, |header| header.revision))
    }
}

impl Processes {
    /// Stops the members, and waits for them.
    pub(super) async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.children.join_next().await.is_some() {}
    }
}

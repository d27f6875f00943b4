//! A client with the token of a user, for etcd and Quorate alike.

use quorate_api::proto::etcdserverpb::AuthenticateRequest;
use quorate_api::proto::etcdserverpb::auth_client::AuthClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use tonic::Request;
use tonic::transport::Channel;

pub(super) struct Session {
    pub(super) channel: Channel,
    token: String,
}

impl Session {
    /// The password of each user is its name.
    pub(super) async fn of(channel: Channel, user: &str) -> Result<Self, tonic::Status> {
        let request = AuthenticateRequest { name: user.into(), password: user.into() };
        let answer = AuthClient::new(channel.clone()).authenticate(request).await?;
        Ok(Self { channel, token: answer.into_inner().token })
    }

    pub(super) fn signed<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("token", self.token.parse().expect("tokens are text"));
        request
    }

    pub(super) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }
}

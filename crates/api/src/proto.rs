//! Generated types of etcd's API, for services and clients.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

#[allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::all,
    clippy::too_many_lines,
    clippy::semicolon_if_nothing_returned,
    reason = "generated; the .proto files carry the documentation, and more messages than are used"
)]
mod generated {
    /// Keys and events of etcd's API.
    pub mod mvccpb {
        tonic::include_proto!("mvccpb");
    }
    /// Users and permissions of etcd's API.
    pub mod authpb {
        tonic::include_proto!("authpb");
    }
    /// Services and messages of etcd's API.
    pub mod etcdserverpb {
        tonic::include_proto!("etcdserverpb");
    }
    /// etcd's Lock service.
    pub mod v3lockpb {
        tonic::include_proto!("v3lockpb");
    }
    /// etcd's Election service.
    pub mod v3electionpb {
        tonic::include_proto!("v3electionpb");
    }

    /// Quorate's own services.
    pub mod quorate {
        tonic::include_proto!("quorate");
    }
}

pub use generated::{authpb, etcdserverpb, mvccpb, quorate, v3electionpb, v3lockpb};

/// Prints messages with secrets without them.
macro_rules! debug_without_secrets {
    ($($message:ident: $($shown:ident)*,)*) => {$(
        impl std::fmt::Debug for etcdserverpb::$message {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let mut fields = formatter.debug_struct(stringify!($message));
                $(fields.field(stringify!($shown), &self.$shown);)*
                fields.finish_non_exhaustive()
            }
        }
    )*};
}

debug_without_secrets! {
    AuthenticateRequest: name,
    AuthenticateResponse: header,
    AuthUserAddRequest: name options,
    AuthUserChangePasswordRequest: name,
}

impl std::fmt::Debug for quorate::FollowRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("FollowRequest").finish_non_exhaustive()
    }
}

/// The descriptors of etcd's API, with etcd's names of fields.
pub fn descriptors() -> &'static DescriptorPool {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let bytes: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/etcd_descriptors.bin"));
        DescriptorPool::decode(bytes).expect("the build has checked the descriptors")
    });
    &POOL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_the_names_that_they_have_in_etcd() {
        let names = |message: &str| -> Vec<String> {
            let message = descriptors().get_message_by_name(message).unwrap();
            message.fields().map(|field| field.name().to_owned()).collect()
        };
        let header = ["cluster_id", "member_id", "revision", "raft_term"];
        assert_eq!(names("etcdserverpb.ResponseHeader"), header);
        assert_eq!(names("etcdserverpb.LeaseGrantRequest"), ["TTL", "ID"]);
        let member = ["ID", "name", "peerURLs", "clientURLs", "isLearner"];
        assert_eq!(names("etcdserverpb.Member"), member);
        assert_eq!(names("v3electionpb.LeaderKey"), ["name", "key", "rev", "lease"]);
    }
}

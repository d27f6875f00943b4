//! Recognises the intended differences in answers about users and permissions.

use testkit::cluster::proto::etcdserverpb as wire;
use tonic::{Code, Status};

use super::{Meant, masked};
use crate::differential::auth::{AuthAnswer, AuthCall};
use crate::differential::call::{Answer, Call, Outcome, operations};
use wire::request_op::Request;

type Error = (Code, &'static str);

const NO_USER: Error = (Code::InvalidArgument, "etcdserver: user name is empty");
const BAD_TOKEN: Error = (Code::Unauthenticated, "etcdserver: invalid auth token");
const DENIED: Error = (Code::PermissionDenied, "etcdserver: permission denied");
const UNKNOWN_USER: Error = (Code::FailedPrecondition, "etcdserver: user name not found");
const LONG_PASSWORD: Error = (Code::Unknown, "bcrypt: password length exceeds 72 bytes");
const LOGIN_FAILED: Error =
    (Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password");
const HAS_NO_PASSWORD: Error =
    (Code::Unknown, "auth: authentication failed, password was given for no password user");
/// What etcd finds wrong with a request for keys before it looks at the token.
const MALFORMED: [&str; 7] = [
    "etcdserver: key is not provided",
    "etcdserver: value is provided",
    "etcdserver: lease is provided",
    "etcdserver: invalid sort option",
    "etcdserver: too many operations in txn request",
    "etcdserver: duplicate key given in txn request",
    "etcdserver: request is too large",
];
/// Also etcd's error for an operation without a request.
const NO_KEY: Error = (Code::InvalidArgument, "etcdserver: key not found");

fn is(status: &Status, error: Error) -> bool {
    (status.code(), status.message()) == error
}

/// The reason why these answers, which are not equal, may differ.
pub(super) fn meant(call: &Call, etcd: &Outcome, quorate: &Outcome) -> Option<Meant> {
    match (call, etcd, quorate) {
        (Call::Auth(AuthCall::RoleGet(_)), Ok(etcd), Ok(quorate)) => {
            (by_range_end(masked(etcd)) == masked(quorate)).then_some(Meant::OrderOfPermissions)
        }
        (Call::Auth(AuthCall::Authenticate(_)), Err(etcd), Err(quorate)) => {
            (is(etcd, HAS_NO_PASSWORD) && is(quorate, LOGIN_FAILED))
                .then_some(Meant::UserWithoutPassword)
        }
        (Call::Txn(txn), Ok(_), Err(quorate)) => (names_no_key(txn) && is(quorate, NO_USER))
            .then_some(Meant::EmptyTransactionWithoutUser),
        (_, Err(etcd), Err(quorate)) => {
            names_permission_first(call, etcd, quorate).then_some(Meant::PermissionBeforeArgument)
        }
        _ => None,
    }
}

/// Sorts the permissions that have the same first key.
fn by_range_end(mut answer: Answer) -> Answer {
    if let Answer::Auth(_, AuthAnswer::RoleGet(role)) = &mut answer {
        for same_key in role.perm.chunk_by_mut(|a, b| a.key == b.key) {
            same_key.sort_by(|a, b| a.range_end.cmp(&b.range_end));
        }
    }
    answer
}

fn names_no_key(txn: &wire::TxnRequest) -> bool {
    txn.compare.is_empty()
        && operations(txn).all(|operation| match &operation.request {
            Some(Request::RequestTxn(inner)) => names_no_key(inner),
            _ => false,
        })
}

fn has_empty_operation(txn: &wire::TxnRequest) -> bool {
    operations(txn).any(|operation| match &operation.request {
        Some(Request::RequestTxn(inner)) => has_empty_operation(inner),
        request => request.is_none(),
    })
}

fn names_permission_first(call: &Call, etcd: &Status, quorate: &Status) -> bool {
    match call {
        Call::Auth(AuthCall::UserGet(user)) => {
            user.name.is_empty() && is(etcd, UNKNOWN_USER) && is(quorate, NO_USER)
        }
        Call::Auth(_) => {
            let mut refusals = [NO_USER, BAD_TOKEN, DENIED].into_iter();
            is(etcd, LONG_PASSWORD) && refusals.any(|error| is(quorate, error))
        }
        _ if !is(quorate, BAD_TOKEN) => false,
        Call::Txn(txn) if is(etcd, NO_KEY) => has_empty_operation(txn),
        // An option that streams do not have.
        Call::RangeStream(_) if etcd.code() == Code::Unimplemented => true,
        _ => MALFORMED.contains(&etcd.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused((code, text): Error) -> Outcome {
        Err(Status::new(code, text))
    }

    #[test]
    fn a_wrong_decision_about_keys_is_never_intended() {
        let compare = vec![wire::Compare::default()];
        let call = Call::Txn(wire::TxnRequest { compare, ..Default::default() });
        let done = Ok(Answer::Txn(wire::TxnResponse::default()));
        for error in [NO_USER, BAD_TOKEN, DENIED] {
            assert_eq!(meant(&call, &done, &refused(error)), None);
            assert_eq!(meant(&call, &refused(error), &done), None);
            assert_eq!(meant(&call, &refused(NO_KEY), &refused(error)), None);
        }
        let malformed = refused((Code::InvalidArgument, MALFORMED[0]));
        assert!(meant(&call, &malformed, &refused(BAD_TOKEN)).is_some());
    }
}

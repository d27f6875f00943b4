//! Calls of the Auth service, and the tokens with which all calls are made. Tokens are random, so
//! sequences name a [`Caller`] instead, and each side uses its own token.

use std::collections::BTreeMap;

use testkit::cluster::proto::etcdserverpb as wire;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::call::{Answer, Outcome};
use wire::auth_client::AuthClient;

/// The name of the user, and of the role, that may do everything.
pub(super) const ROOT: &str = "root";
/// `root` always has one of these passwords, so that the next sequence is not locked out.
pub(super) const PASSWORDS: [&str; 2] = ["first", "sécond"];

/// Who makes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// A client without a token.
    Anonymous,
    /// A client with the last token that this user got, which may have ended. Before the user's
    /// first login, it has none.
    User(&'static str),
    /// A client with a token that no server made.
    BadToken(&'static str),
}

/// Adds the token, if there is one.
pub(super) fn signed<T>(token: Option<&str>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().expect("tokens are text"));
    }
    request
}

/// Defines the calls and answers from a list of the methods, which all work alike.
macro_rules! methods {
    ($($name:ident: $method:ident($request:ident) -> $response:ident;)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub(super) enum AuthCall {
            $($name(wire::$request),)*
        }

        /// A response without its header.
        #[derive(Clone, Debug, PartialEq)]
        pub(super) enum AuthAnswer {
            $($name(wire::$response),)*
        }

        impl AuthCall {
            pub(super) fn kind(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }

            pub(super) async fn make(self, channel: Channel, token: Option<&str>) -> Outcome {
                let mut client = AuthClient::new(channel);
                match self {
                    $(Self::$name(request) => {
                        let mut answer = client.$method(signed(token, request)).await?.into_inner();
                        Ok(Answer::Auth(answer.header.take(), AuthAnswer::$name(answer)))
                    })*
                }
            }
        }
    };
}

methods! {
    AuthEnable: auth_enable(AuthEnableRequest) -> AuthEnableResponse;
    AuthDisable: auth_disable(AuthDisableRequest) -> AuthDisableResponse;
    AuthStatus: auth_status(AuthStatusRequest) -> AuthStatusResponse;
    Authenticate: authenticate(AuthenticateRequest) -> AuthenticateResponse;
    UserAdd: user_add(AuthUserAddRequest) -> AuthUserAddResponse;
    UserGet: user_get(AuthUserGetRequest) -> AuthUserGetResponse;
    UserList: user_list(AuthUserListRequest) -> AuthUserListResponse;
    UserDelete: user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse;
    UserChangePassword:
        user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse;
    UserGrantRole: user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse;
    UserRevokeRole: user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse;
    RoleAdd: role_add(AuthRoleAddRequest) -> AuthRoleAddResponse;
    RoleGet: role_get(AuthRoleGetRequest) -> AuthRoleGetResponse;
    RoleList: role_list(AuthRoleListRequest) -> AuthRoleListResponse;
    RoleDelete: role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse;
    RoleGrantPermission:
        role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse;
    RoleRevokePermission:
        role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse;
}

impl AuthCall {
    /// Whether it is a request to change users or roles, or to switch authentication.
    pub(super) fn is_change(&self) -> bool {
        use AuthCall::{AuthStatus, Authenticate, RoleGet, RoleList, UserGet, UserList};
        !matches!(
            self,
            AuthStatus(_) | Authenticate(_) | UserGet(_) | UserList(_) | RoleGet(_) | RoleList(_)
        )
    }

    /// Whether it can change which tokens are valid, or who has the role `root`. A member checks
    /// these when a request arrives, with the state that it has, as members of etcd check tokens.
    pub(super) fn changes_admission(&self) -> bool {
        use AuthCall::{AuthDisable, AuthEnable, UserChangePassword, UserDelete};
        match self {
            AuthEnable(_) | AuthDisable(_) | UserDelete(_) | UserChangePassword(_) => true,
            Self::UserGrantRole(grant) => grant.role == ROOT,
            Self::UserRevokeRole(revoke) => revoke.role == ROOT,
            _ => false,
        }
    }
}

/// What the clients of one side know about its users.
#[derive(Debug, Default)]
pub(super) struct Logins {
    /// The last token of each user.
    tokens: BTreeMap<String, String>,
    /// The revision of users and roles after the last [`Logins::reset`]. Answers count from it, so
    /// that one difference does not show in all later sequences.
    first_revision: u64,
}

impl Logins {
    pub(super) fn token(&self, caller: Caller) -> Option<&str> {
        match caller {
            Caller::Anonymous => None,
            Caller::User(name) => self.tokens.get(name).map(String::as_str),
            Caller::BadToken(token) => Some(token),
        }
    }

    /// Takes what belongs to this side out of an answer.
    pub(super) fn note(&mut self, call: &AuthCall, answer: &mut AuthAnswer) {
        match (call, answer) {
            (AuthCall::Authenticate(login), AuthAnswer::Authenticate(answer)) => {
                self.tokens.insert(login.name.clone(), std::mem::take(&mut answer.token));
            }
            (_, AuthAnswer::AuthStatus(status)) => status.auth_revision -= self.first_revision,
            _ => {}
        }
    }

    /// Disables authentication, and deletes all users and roles.
    pub(super) async fn reset(&mut self, channel: Channel) -> Result<(), Status> {
        let mut client = AuthClient::new(channel);
        for password in PASSWORDS {
            let login = wire::AuthenticateRequest { name: ROOT.into(), password: password.into() };
            // If both fail while authentication is on, the next call says so.
            if let Ok(answer) = client.authenticate(login).await {
                let token = answer.into_inner().token;
                client.auth_disable(signed(Some(&token), wire::AuthDisableRequest {})).await?;
                break;
            }
        }
        for name in client.user_list(wire::AuthUserListRequest {}).await?.into_inner().users {
            client.user_delete(wire::AuthUserDeleteRequest { name }).await?;
        }
        for role in client.role_list(wire::AuthRoleListRequest {}).await?.into_inner().roles {
            client.role_delete(wire::AuthRoleDeleteRequest { role }).await?;
        }
        let status = client.auth_status(wire::AuthStatusRequest {}).await?.into_inner();
        *self = Self { tokens: BTreeMap::new(), first_revision: status.auth_revision };
        Ok(())
    }
}

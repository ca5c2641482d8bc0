//! The JSON and YAML output about users, roles and permissions.

use serde::Serialize;
use tenure_client::{
    authpb::{self, permission::Type},
    etcdserverpb as pb,
};

use super::{Header, Text};

/// A change of a user, of a role, or of both.
#[derive(Debug, Serialize)]
pub struct AuthChange<'a> {
    pub header: Header,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<&'a str>,
}

#[derive(Debug, Serialize)]
pub struct AuthStatus {
    pub header: Header,
    pub enabled: bool,
    /// Increases with each change of a user or a role.
    pub auth_revision: u64,
}

impl From<pb::AuthStatusResponse> for AuthStatus {
    fn from(response: pb::AuthStatusResponse) -> AuthStatus {
        let pb::AuthStatusResponse { header, enabled, auth_revision } = response;
        AuthStatus { header: header.into(), enabled, auth_revision }
    }
}

#[derive(Debug, Serialize)]
pub struct Users {
    pub header: Header,
    pub users: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Roles {
    pub header: Header,
    pub roles: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct User<'a> {
    pub header: Header,
    pub user: &'a str,
    pub roles: Vec<String>,
    /// The permissions of each role, if they were requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<Vec<Role<'a>>>,
}

#[derive(Debug, Serialize)]
pub struct Role<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header: Option<Header>,
    pub role: &'a str,
    pub permissions: Vec<Permission>,
}

#[derive(Debug, Serialize)]
pub struct Permission {
    /// read, write or readwrite.
    pub permission: &'static str,
    pub key: Text,
    /// The end of the range, as in requests: empty for a single key.
    pub range_end: Text,
}

impl From<authpb::Permission> for Permission {
    fn from(permission: authpb::Permission) -> Permission {
        let allowed = allowed(permission.perm_type());
        Permission { permission: allowed, key: Text(permission.key), range_end: Text(permission.range_end) }
    }
}

/// What a permission allows, as commands take it.
pub fn allowed(allowed: Type) -> &'static str {
    match allowed {
        Type::Read => "read",
        Type::Write => "write",
        Type::Readwrite => "readwrite",
    }
}

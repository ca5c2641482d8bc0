//! Requests about users, roles and permissions. To log in, use [`Client::with_login`].
//!
//! Once authentication is enabled, all of them need the role `root`, except that each user can read its own roles and their permissions.

use tenure_proto::{
    authpb::{Permission, UserAddOptions, permission::Type},
    etcdserverpb::{self as pb, auth_client::AuthClient},
};
use tonic::Code;

use crate::{
    channel::{Client, Repeat, Rules},
    error::{ClientError, Reason},
    kv::KeyRange,
};

impl Client {
    /// Requires a login for all requests of all clients. The user `root` must exist and have the role `root`.
    pub async fn auth_enable(&self) -> Result<pb::AuthEnableResponse, ClientError> {
        self.unary(Repeat::Idempotent.with_id(), |channel| async move {
            AuthClient::new(channel).auth_enable(pb::AuthEnableRequest {}).await
        })
        .await
    }

    /// Accepts requests without a login again. Users and roles are kept.
    pub async fn auth_disable(&self) -> Result<pb::AuthDisableResponse, ClientError> {
        self.unary(Repeat::Idempotent.with_id(), |channel| async move {
            AuthClient::new(channel).auth_disable(pb::AuthDisableRequest {}).await
        })
        .await
    }

    /// Whether authentication is enabled.
    pub async fn auth_status(&self) -> Result<pb::AuthStatusResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            AuthClient::new(channel).auth_status(pb::AuthStatusRequest {}).await
        })
        .await
    }

    /// Whether authentication is enabled. Unlike [`Client::auth_status`], this also works with etcd 3.4, where it tries to log in without a
    /// name.
    pub async fn is_auth_enabled(&self) -> Result<bool, ClientError> {
        match self.auth_status().await {
            Err(ClientError::Unsupported { .. }) => {}
            status => return Ok(status?.enabled),
        }
        let login = self.unary(Repeat::Harmless, |channel| async move {
            AuthClient::new(channel).authenticate(pb::AuthenticateRequest::default()).await
        });
        match login.await {
            Err(error) if error.reason() == Some(Reason::AuthNotEnabled) => Ok(false),
            Ok(_) | Err(ClientError::Server { code: Code::InvalidArgument, .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Adds a user. Without a password, it can log in only with a client certificate that has its name.
    pub async fn user_add(
        &self,
        name: &str,
        password: Option<&str>,
    ) -> Result<pb::AuthUserAddResponse, ClientError> {
        let request = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: password.unwrap_or_default().to_owned(),
            options: Some(UserAddOptions { no_password: password.is_none() }),
            ..Default::default()
        };
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = request.clone();
            async move { AuthClient::new(channel).user_add(request).await }
        })
        .await
    }

    /// The roles of a user.
    pub async fn user_get(&self, name: &str) -> Result<pb::AuthUserGetResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| {
            let request = pb::AuthUserGetRequest { name: name.to_owned() };
            async move { AuthClient::new(channel).user_get(request).await }
        })
        .await
    }

    /// The names of all users.
    pub async fn user_list(&self) -> Result<pb::AuthUserListResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            AuthClient::new(channel).user_list(pb::AuthUserListRequest {}).await
        })
        .await
    }

    /// Deletes a user. Fails with [`Reason::UserNotFound`] if the user does not exist.
    pub async fn user_delete(&self, name: &str) -> Result<pb::AuthUserDeleteResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = pb::AuthUserDeleteRequest { name: name.to_owned() };
            async move { AuthClient::new(channel).user_delete(request).await }
        })
        .await
    }

    /// Changes a password. Clients that are logged in as this user must log in again.
    pub async fn user_change_password(
        &self,
        name: &str,
        password: &str,
    ) -> Result<pb::AuthUserChangePasswordResponse, ClientError> {
        self.unary(Repeat::Idempotent.with_id(), |channel| {
            let name = name.to_owned();
            let password = password.to_owned();
            let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
            async move { AuthClient::new(channel).user_change_password(request).await }
        })
        .await
    }

    /// Gives a user the permissions of a role. Fails with [`Reason::UserNotFound`] or [`Reason::RoleNotFound`] if one of them does not
    /// exist.
    pub async fn user_grant_role(
        &self,
        user: &str,
        role: &str,
    ) -> Result<pb::AuthUserGrantRoleResponse, ClientError> {
        self.unary(Repeat::Idempotent.with_id(), |channel| {
            let request = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
            async move { AuthClient::new(channel).user_grant_role(request).await }
        })
        .await
    }

    /// Takes a role from a user. Fails with [`Reason::RoleNotGranted`] if the user does not have it.
    pub async fn user_revoke_role(
        &self,
        user: &str,
        role: &str,
    ) -> Result<pb::AuthUserRevokeRoleResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = pb::AuthUserRevokeRoleRequest { name: user.to_owned(), role: role.to_owned() };
            async move { AuthClient::new(channel).user_revoke_role(request).await }
        })
        .await
    }

    /// Adds a role without permissions.
    pub async fn role_add(&self, name: &str) -> Result<pb::AuthRoleAddResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = pb::AuthRoleAddRequest { name: name.to_owned() };
            async move { AuthClient::new(channel).role_add(request).await }
        })
        .await
    }

    /// The permissions of a role.
    pub async fn role_get(&self, role: &str) -> Result<pb::AuthRoleGetResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| {
            let request = pb::AuthRoleGetRequest { role: role.to_owned() };
            async move { AuthClient::new(channel).role_get(request).await }
        })
        .await
    }

    /// The names of all roles.
    pub async fn role_list(&self) -> Result<pb::AuthRoleListResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            AuthClient::new(channel).role_list(pb::AuthRoleListRequest {}).await
        })
        .await
    }

    /// Deletes a role, and revokes it from all users.
    pub async fn role_delete(&self, role: &str) -> Result<pb::AuthRoleDeleteResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = pb::AuthRoleDeleteRequest { role: role.to_owned() };
            async move { AuthClient::new(channel).role_delete(request).await }
        })
        .await
    }

    /// Lets a role read or write these keys. This replaces its permission for the same range.
    pub async fn role_grant_permission(
        &self,
        role: &str,
        allowed: Type,
        keys: KeyRange,
    ) -> Result<pb::AuthRoleGrantPermissionResponse, ClientError> {
        let KeyRange { key, range_end } = keys;
        let perm = Permission { perm_type: allowed.into(), key, range_end };
        self.unary(Repeat::Idempotent.with_id(), |channel| {
            let request =
                pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm.clone()) };
            async move { AuthClient::new(channel).role_grant_permission(request).await }
        })
        .await
    }

    /// Revokes the permission for exactly this range.
    pub async fn role_revoke_permission(
        &self,
        role: &str,
        keys: KeyRange,
    ) -> Result<pb::AuthRoleRevokePermissionResponse, ClientError> {
        let KeyRange { key, range_end } = keys;
        let request = pb::AuthRoleRevokePermissionRequest { role: role.to_owned(), key, range_end };
        self.unary(Rules::WRITE_WITH_ID, |channel| {
            let request = request.clone();
            async move { AuthClient::new(channel).role_revoke_permission(request).await }
        })
        .await
    }
}

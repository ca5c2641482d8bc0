//! etcd's Auth service: users, roles, and logging in.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use tenure_proto::authpb;
use tenure_proto::etcdserverpb::{self as pb, auth_server};
use tenure_state::auth::ROOT;
use tenure_state::command::{AuthChange, PasswordHash};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tonic::{Request, Response, Status};

use super::{from_proto, to_proto};
use crate::auth::PASSWORD_LEN_MAX;
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::Context;
use crate::edge::errors::{self, Invalid};
use crate::telemetry::log_limiter::LogLimiter;

pub(crate) struct Auth {
    ctx: Context,
}

type Header = Option<pb::ResponseHeader>;

impl Auth {
    pub(crate) fn new(ctx: Context) -> Auth {
        Auth { ctx }
    }

    /// `writer` has the write ID of the call, if there is one.
    async fn change(&self, writer: &Handle, caller: &Caller, change: AuthChange) -> Result<Header, Status> {
        caller.note_admin_change(change.to_string());
        let (header, ()) = writer.change_auth(change).await.map_err(errors::failure)?;
        Ok(Some(self.ctx.header(header)))
    }

    /// The hash of a new password. This takes long, so it is only done for those who may change users. As on etcd, `hashed` counts only
    /// without a password.
    async fn hash(&self, password: String, hashed: &str) -> Result<PasswordHash, Status> {
        if password.is_empty() && !hashed.is_empty() {
            let imported = self.ctx.auth.passwords.import(hashed);
            return imported.map_err(|why| Status::invalid_argument(format!("tenure: {why}")));
        }
        if password.len() > PASSWORD_LEN_MAX {
            return Err(Invalid::PasswordTooLong.into());
        }
        self.ctx.check_root().await?;
        self.ctx.auth.passwords.hash(password).await.map_err(errors::failure)
    }

    async fn log_in(
        &self,
        name: String,
        password: String,
        caller: &Caller,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let Context { handle, auth, .. } = &self.ctx;
        // Read first: if the password changes now, the revision in a JWT is too old.
        let settings = handle.auth_settings().await.map_err(errors::failure)?.1;
        let (header, hash) = handle.password(name.clone()).await.map_err(errors::failure)?;
        // Names of users who do not exist are not logged, because people confuse the fields for name and password.
        let failed = FailedLogin { user: hash.is_some().then(|| name.clone()), client: caller.address() };
        caller.subject().change = failed.user.as_ref().map(|user| format!("a login of {user}"));
        if !settings.enabled {
            if settings.is_used() {
                let log = Arc::clone(&self.ctx.refusal_log);
                let report = move |is_right: bool| {
                    if !is_right {
                        failed.log(&log, "would fail if authentication were enabled")
                    }
                };
                auth.passwords.check_later(password, hash, report);
            }
            return Err(errors::refusal(Refusal::AuthNotEnabled));
        }
        let is_right = auth.passwords.is_right(password, hash.clone()).await.map_err(errors::failure)?;
        let Some(password) = hash.filter(|_| is_right) else {
            failed.log(&self.ctx.refusal_log, "failed");
            return Err(errors::refusal(Refusal::LoginFailed));
        };
        if let Some(jwt) = auth.jwt.clone() {
            let signed = auth.passwords.run(move || jwt.issue(&name, settings.revision)).await;
            let token = signed.map_err(errors::failure)?.ok_or(Invalid::NoPrivateKey)?;
            return Ok(pb::AuthenticateResponse { header: Some(self.ctx.header(header)), token });
        }
        let (text, token, ttl) = auth.tokens.generate();
        let header =
            self.change(handle, caller, AuthChange::Login { user: name, password, token, ttl }).await?;
        Ok(pb::AuthenticateResponse { header, token: text })
    }
}

/// For the log.
struct FailedLogin {
    /// `None`: the user does not exist, or has no password.
    user: Option<String>,
    client: Option<SocketAddr>,
}

impl FailedLogin {
    fn log(self, log: &LogLimiter, what: &str) {
        let FailedLogin { user, client } = self;
        let refusal = format!("{what} {user:?} {:?}", client.map(|client| client.ip()));
        let Some(left_out) = log.should_log(&refusal) else { return };
        let why = match &user {
            Some(_) => "the password is wrong",
            None => "the user does not exist or has no password",
        };
        let client = client.map(|client| client.to_string());
        tracing::warn!(user, client, left_out, "a login {what}: {why}");
    }
}

#[tonic::async_trait]
impl auth_server::Auth for Auth {
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let header = self.change(&writer, &caller, AuthChange::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let header = self.change(&writer, &caller, AuthChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(
        &self,
        _: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let (header, settings) = self.ctx.handle.auth_settings().await.map_err(errors::failure)?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: Some(self.ctx.header(header)),
            enabled: settings.enabled,
            auth_revision: settings.revision,
        }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let caller = Caller::of(request.extensions());
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        // Not timed: checking a password takes long on purpose.
        self.log_in(name, password, &caller).await.map(Response::new)
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request.into_inner();
        let password = match options {
            Some(authpb::UserAddOptions { no_password: true }) => None,
            _ => Some(self.hash(password, &hashed_password).await?),
        };
        let header = self.change(&writer, &caller, AuthChange::AddUser { name, password }).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let name = request.into_inner().name;
        let (header, user) = self.ctx.handle.user(name).await.map_err(errors::failure)?;
        let header = Some(self.ctx.header(header));
        let roles = user.roles.into_iter().collect();
        Ok(Response::new(pb::AuthUserGetResponse { header, roles }))
    }

    async fn user_list(
        &self,
        _: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let (header, users) = self.ctx.handle.users().await.map_err(errors::failure)?;
        Ok(Response::new(pb::AuthUserListResponse { header: Some(self.ctx.header(header)), users }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let header =
            self.change(&writer, &caller, AuthChange::DeleteUser { name: request.into_inner().name }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request.into_inner();
        let password = self.hash(password, &hashed_password).await?;
        let header = self.change(&writer, &caller, AuthChange::SetPassword { name, password }).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthUserGrantRoleRequest { user, role } = request.into_inner();
        let header = self.change(&writer, &caller, AuthChange::GrantRole { user, role }).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthUserRevokeRoleRequest { name: user, role } = request.into_inner();
        let header = self.change(&writer, &caller, AuthChange::RevokeRole { user, role }).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let header =
            self.change(&writer, &caller, AuthChange::AddRole { name: request.into_inner().name }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let name = request.into_inner().role;
        let is_root = name == ROOT;
        let (header, role) = self.ctx.handle.role(name).await.map_err(errors::failure)?;
        let perm = if is_root {
            // Whatever it was granted.
            let key = Bytes::new();
            let range_end = Bytes::from_static(&[0]);
            vec![authpb::Permission { perm_type: authpb::permission::Type::Readwrite.into(), key, range_end }]
        } else {
            let mut perm: Vec<_> = role.permissions.into_iter().map(to_proto::permission).collect();
            // As on etcd. The state has single keys first.
            perm.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
            perm
        };
        Ok(Response::new(pb::AuthRoleGetResponse { header: Some(self.ctx.header(header)), perm }))
    }

    async fn role_list(
        &self,
        _: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let (header, roles) = self.ctx.handle.roles().await.map_err(errors::failure)?;
        Ok(Response::new(pb::AuthRoleListResponse { header: Some(self.ctx.header(header)), roles }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let header =
            self.change(&writer, &caller, AuthChange::DeleteRole { name: request.into_inner().role }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthRoleGrantPermissionRequest { name: role, perm } = request.into_inner();
        let (range, access) = from_proto::permission(perm)?;
        let header =
            self.change(&writer, &caller, AuthChange::GrantPermission { role, range, access }).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let caller = Caller::of(request.extensions());
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request.into_inner();
        let range = KeyRange::new(key, range_end);
        let header = self.change(&writer, &caller, AuthChange::RevokePermission { role, range }).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}

//! Checks who may call which method when authentication is on. The replicated state itself checks all access to keys, leases, users and
//! roles. This file covers the remaining calls.

use tenure_replica::input::{Consistency, Rank};
use tenure_state::refusal::Refusal;
use tonic::Status;
use tonic::codegen::http::request::Parts;

use super::admission::admit;
use super::{Context, errors};
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;

/// What a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// The call needs nothing, not even a valid token: etcd's clients send their old one when they log in again.
    Nothing,
    /// No login. But if there is a token, it must be valid.
    ValidToken,
    /// A stream can be opened without a login. Each watch and each renewal on it is checked separately.
    LaterLogin,
    Login,
    /// The same for calls that the state does not check.
    Rank(Rank),
}

/// As on etcd. Other members check some of these calls again when they apply them.
fn need(path: &str) -> Need {
    let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
    match (service, method) {
        ("etcdserverpb.Auth", "Authenticate") | ("grpc.health.v1.Health", _) => Need::Nothing,
        // The release token is the permission.
        ("tenure.v1.Leases", "ReportExit") => Need::Nothing,
        // Each call on these streams is checked separately.
        ("tenure.v1.Calls" | "tenure.v1.Transactions", _) => Need::Nothing,
        ("etcdserverpb.Auth", "AuthStatus") => Need::ValidToken,
        ("etcdserverpb.Watch", _)
        | ("etcdserverpb.Lease", "LeaseKeepAlive")
        | ("tenure.v1.Leases", "KeepAlive") => Need::LaterLogin,
        ("etcdserverpb.Cluster", "MemberList")
        | ("etcdserverpb.Maintenance", "Status" | "Alarm")
        | ("tenure.v1.Upgrades", "Status") => Need::Rank(Rank::User),
        ("etcdserverpb.Cluster" | "etcdserverpb.Maintenance" | "tenure.v1.Upgrades", _) => {
            Need::Rank(Rank::Root)
        }
        _ => Need::Login,
    }
}

/// Returns a handle that acts on behalf of the user who calls.
pub(super) async fn check(ctx: &Context, request: &Parts) -> Result<Handle, Status> {
    let need = need(request.uri.path());
    let user = match need {
        Need::Nothing => Ok(None),
        _ => ctx.auth.user(&ctx.handle, &request.headers, &request.extensions).await,
    };
    admit(ctx, user.as_ref().ok().and_then(Option::as_ref), &request.headers, &request.extensions)?;
    let handle = match user.map_err(errors::failure)? {
        Some(user) => {
            ctx.handle.of(user).reporting_to(Caller::of(&request.extensions).missing_permission().clone())
        }
        None if matches!(need, Need::Nothing | Need::ValidToken) => ctx.handle.clone(),
        None => {
            // Clients look for a member that works before they log in.
            let caller = Caller::of(&request.extensions);
            caller.subject().is_probe = request.uri.path().ends_with("/Status");
            if need != Need::Rank(Rank::User) {
                log_missing_login(ctx, &caller, request.uri.path());
            }
            if need != Need::LaterLogin {
                return Err(errors::refusal(Refusal::UserEmpty));
            }
            ctx.handle.clone()
        }
    };
    if let Need::Rank(rank) = need {
        // Calls that need no leader must work without one.
        handle.permit(rank, Consistency::Serializable).await.map_err(errors::failure)?;
    }
    Ok(handle)
}

/// Helps operators find clients that do not log in yet.
fn log_missing_login(ctx: &Context, caller: &Caller, call: &str) {
    let agent = caller.client().map_or("", |client| &client.program);
    let refusal = format!("{:?} {agent}", caller.address().map(|address| address.ip()));
    let Some(left_out) = ctx.refusal_log.should_log(&refusal) else { return };
    let client = caller.address().map(|address| address.to_string());
    tracing::warn!(client, agent, call, left_out, "refused a request, because the client did not log in");
}

impl Context {
    /// For changes that members also propose themselves, so that the log does not say whether a client asked for them. Unlike [`check`], this
    /// knows all users and roles, even if this member was behind.
    pub(super) async fn check_root(&self) -> Result<(), Status> {
        let permitted = self.handle.permit(Rank::Root, Consistency::Linearizable).await;
        permitted.map(drop).map_err(errors::failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_the_state_does_not_check_need_a_rank() {
        for (path, expected) in [
            ("/etcdserverpb.KV/Compact", Need::Login),
            ("/etcdserverpb.Auth/UserAdd", Need::Login),
            ("/etcdserverpb.Auth/Authenticate", Need::Nothing),
            ("/etcdserverpb.Auth/AuthStatus", Need::ValidToken),
            ("/etcdserverpb.Watch/Watch", Need::LaterLogin),
            ("/etcdserverpb.Lease/LeaseKeepAlive", Need::LaterLogin),
            ("/tenure.v1.Leases/KeepAlive", Need::LaterLogin),
            ("/tenure.v1.Leases/Grant", Need::Login),
            ("/tenure.v1.Leases/List", Need::Login),
            ("/tenure.v1.Leases/ListQueues", Need::Login),
            ("/etcdserverpb.Cluster/MemberList", Need::Rank(Rank::User)),
            ("/etcdserverpb.Cluster/MemberAdd", Need::Rank(Rank::Root)),
            ("/etcdserverpb.Maintenance/Alarm", Need::Rank(Rank::User)),
            ("/etcdserverpb.Maintenance/Snapshot", Need::Rank(Rank::Root)),
            ("/tenure.v1.Upgrades/Status", Need::Rank(Rank::User)),
            ("/tenure.v1.Upgrades/Finish", Need::Rank(Rank::Root)),
            ("/", Need::Login),
        ] {
            assert_eq!(need(path), expected, "{path}");
        }
    }
}

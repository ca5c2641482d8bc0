//! Who may call what, once users must log in. The replicated state checks all access to keys, leases, users and roles. This file checks the
//! calls that it does not see.

use tenure_replica::input::{Consistency, Rank};
use tenure_state::refusal::Refusal;
use tonic::Status;
use tonic::codegen::http::request::Parts;

use super::renewers::ClientAddress;
use super::{Context, errors};
use crate::handle::Handle;

/// How much of a client's name is logged.
const AGENT_BYTES_MAX: usize = 100;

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
        ("etcdserverpb.Auth", "AuthStatus") => Need::ValidToken,
        ("etcdserverpb.Watch", _)
        | ("etcdserverpb.Lease", "LeaseKeepAlive")
        | ("tenure.v1.Leases", "KeepAlive") => Need::LaterLogin,
        ("etcdserverpb.Cluster", "MemberList") | ("etcdserverpb.Maintenance", "Status" | "Alarm") => {
            Need::Rank(Rank::User)
        }
        ("etcdserverpb.Cluster" | "etcdserverpb.Maintenance", _) => Need::Rank(Rank::Root),
        _ => Need::Login,
    }
}

/// Returns a handle that acts on behalf of the user who calls.
pub(super) async fn check(ctx: &Context, request: &Parts) -> Result<Handle, Status> {
    let need = need(request.uri.path());
    if need == Need::Nothing {
        return Ok(ctx.handle.clone());
    }
    let user = ctx.auth.user(&ctx.handle, &request.headers, &request.extensions).await;
    let user = user.map_err(errors::failure)?;
    let handle = match user {
        Some(user) => ctx.handle.of(user),
        None if need == Need::ValidToken => ctx.handle.clone(),
        None => {
            // Clients look for a member that works before they log in.
            if need != Need::Rank(Rank::User) {
                log_missing_login(ctx, request);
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
fn log_missing_login(ctx: &Context, request: &Parts) {
    let client = request.extensions.get::<ClientAddress>();
    let agent = request.headers.get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    let agent = agent.get(..AGENT_BYTES_MAX).unwrap_or(agent);
    let refusal = format!("{:?} {agent}", client.map(|client| client.0.ip()));
    let Some(left_out) = ctx.refusal_log.worth_a_line(&refusal) else { return };
    let client = client.map(ClientAddress::to_string);
    let call = request.uri.path();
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
            ("/", Need::Login),
        ] {
            assert_eq!(need(path), expected, "{path}");
        }
    }
}

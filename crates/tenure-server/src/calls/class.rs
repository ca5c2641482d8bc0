//! Classifies each gRPC method, for example as a read or a write. The class decides whether the rate limit applies, and whether the
//! call is logged.

use std::sync::LazyLock;

use crate::telemetry::metrics::grpc::METHODS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Class {
    /// Exempt from the rate limit: renewals, the calls that clients need to find a healthy member, and those that show the load.
    Vital,
    /// Also exempt, because a client whose token has expired must log in to renew. Logins have their own limited queue.
    Login,
    #[default]
    Read,
    Write,
    Admin,
}

static CLASSES: LazyLock<Vec<Class>> =
    LazyLock::new(|| METHODS.iter().map(|(path, _)| class(path)).collect());

impl Class {
    /// `method` is an index of [`METHODS`].
    pub(super) fn of(method: usize) -> Class {
        CLASSES[method]
    }

    pub(crate) fn is_limited(self) -> bool {
        !matches!(self, Class::Vital | Class::Login)
    }
}

/// A method that is not named here is logged, so that a new one cannot be missing from the logs.
fn class(path: &str) -> Class {
    let (service, method) = path.rsplit('.').next().and_then(|name| name.split_once('/')).unwrap_or_default();
    match (service, method) {
        ("Health" | "Clients", _)
        | (_, "LeaseKeepAlive" | "KeepAlive" | "Confirm" | "Status" | "MemberList") => Class::Vital,
        ("Auth", "Authenticate") => Class::Login,
        ("KV", "Range" | "RangeStream")
        | ("Watch" | "Events", _)
        | ("Lease", "LeaseTimeToLive" | "LeaseLeases")
        | ("Maintenance", "Hash" | "HashKV")
        | ("Auth", "AuthStatus" | "UserGet" | "UserList" | "RoleGet" | "RoleList")
        | ("Election", "Leader" | "Observe")
        | ("Leases", "List" | "ListQueues" | "Watch")
        | ("Caches", "ListPrefixes") => Class::Read,
        ("KV", "Put" | "DeleteRange" | "Txn")
        | ("Lease" | "Leases" | "Caches" | "Lock" | "Election" | "Pools", _) => Class::Write,
        _ => Class::Admin,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_have_their_classes() {
        for (path, expected) in [
            ("/etcdserverpb.Lease/LeaseKeepAlive", Class::Vital),
            ("/tenure.v1.Leases/KeepAlive", Class::Vital),
            ("/tenure.v1.Caches/Confirm", Class::Vital),
            ("/grpc.health.v1.Health/Watch", Class::Vital),
            ("/etcdserverpb.Auth/Authenticate", Class::Login),
            ("/etcdserverpb.Watch/Watch", Class::Read),
            ("/tenure.v1.Events/List", Class::Read),
            ("/tenure.v1.Leases/Break", Class::Write),
            ("/v3lockpb.Lock/Unlock", Class::Write),
            ("/etcdserverpb.KV/Compact", Class::Admin),
            ("/etcdserverpb.Maintenance/Snapshot", Class::Admin),
            ("/tenure.v1.New/Method", Class::Admin),
        ] {
            assert_eq!(class(path), expected, "{path}");
        }
    }
}

//! The paths of the gateway, and the gRPC methods that they call.

use std::collections::HashMap;
use std::sync::LazyLock;

use hyper::Uri;
use rustc_hash::FxBuildHasher;

use super::schema::{MessageId, SCHEMA};

/// Paths below `/v3/`, as on etcd. `RangeStream` has none there.
const ETCD: [(&str, &str); 52] = [
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/rangestream", "/etcdserverpb.KV/RangeStream"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("watch", "/etcdserverpb.Watch/Watch"),
    ("lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "/etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "/etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "/etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "/etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "/etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "/etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "/etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "/etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "/etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "/etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "/etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "/etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "/v3lockpb.Lock/Lock"),
    ("lock/unlock", "/v3lockpb.Lock/Unlock"),
    ("election/campaign", "/v3electionpb.Election/Campaign"),
    ("election/proclaim", "/v3electionpb.Election/Proclaim"),
    ("election/leader", "/v3electionpb.Election/Leader"),
    ("election/observe", "/v3electionpb.Election/Observe"),
    ("election/resign", "/v3electionpb.Election/Resign"),
];

/// Paths below `/tenure/v1/`.
const TENURE: [(&str, &str); 23] = [
    ("leases/grant", "/tenure.v1.Leases/Grant"),
    ("leases/grantreserved", "/tenure.v1.Leases/GrantReserved"),
    ("leases/grantholderonly", "/tenure.v1.Leases/GrantHolderOnly"),
    ("leases/keepalive", "/tenure.v1.Leases/KeepAlive"),
    ("leases/revoke", "/tenure.v1.Leases/Revoke"),
    ("leases/reportexit", "/tenure.v1.Leases/ReportExit"),
    ("leases/break", "/tenure.v1.Leases/Break"),
    ("leases/list", "/tenure.v1.Leases/List"),
    ("leases/listqueues", "/tenure.v1.Leases/ListQueues"),
    ("leases/watch", "/tenure.v1.Leases/Watch"),
    ("caches/allow", "/tenure.v1.Caches/Allow"),
    ("caches/disallow", "/tenure.v1.Caches/Disallow"),
    ("caches/listprefixes", "/tenure.v1.Caches/ListPrefixes"),
    ("caches/confirm", "/tenure.v1.Caches/Confirm"),
    ("clients/list", "/tenure.v1.Clients/List"),
    ("clients/identify", "/tenure.v1.Clients/Identify"),
    ("events/list", "/tenure.v1.Events/List"),
    ("events/lastchange", "/tenure.v1.Events/LastChange"),
    ("pools/set", "/tenure.v1.Pools/Set"),
    ("pools/join", "/tenure.v1.Pools/Join"),
    ("pools/release", "/tenure.v1.Pools/Release"),
    ("upgrades/status", "/tenure.v1.Upgrades/Status"),
    ("upgrades/finish", "/tenure.v1.Upgrades/Finish"),
];

/// All routes, by their paths.
pub(super) static ROUTES: LazyLock<HashMap<String, Route, FxBuildHasher>> = LazyLock::new(|| {
    let mut routes = HashMap::default();
    for (prefix, paths) in [("/v3/", &ETCD[..]), ("/v3beta/", &ETCD), ("/tenure/v1/", &TENURE)] {
        routes.extend(paths.iter().map(|(path, method)| (format!("{prefix}{path}"), Route::to(method))));
    }
    routes
});

/// The gRPC method of a path.
pub(in crate::http) struct Route {
    pub(super) method: Uri,
    pub(super) request: MessageId,
    pub(super) response: MessageId,
    pub(super) has_request_stream: bool,
    pub(super) has_response_stream: bool,
}

pub(in crate::http) fn route(path: &str) -> Option<&'static Route> {
    ROUTES.get(path)
}

impl Route {
    pub(super) fn is_watch(&self) -> bool {
        self.method.path() == "/etcdserverpb.Watch/Watch"
    }

    fn to(path: &'static str) -> Route {
        let method = SCHEMA.method(path);
        Route {
            method: Uri::from_static(path),
            request: SCHEMA.id(method.input_type()),
            response: SCHEMA.id(method.output_type()),
            has_request_stream: method.client_streaming(),
            has_response_stream: method.server_streaming(),
        }
    }
}

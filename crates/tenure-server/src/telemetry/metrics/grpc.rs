//! Counts gRPC calls. All counters exist before the first call. So a call only hashes its path once to find its method, and then uses
//! relaxed atomics.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use prometheus::core::Collector;
use prometheus::proto::{Metric, MetricType};
use prometheus::{Histogram, HistogramOpts, HistogramVec};
use rustc_hash::FxHasher;

use super::exposition::{Exposition, counter};

/// Which side sends a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

impl Kind {
    fn label(self) -> &'static str {
        match self {
            Kind::Unary => "unary",
            Kind::ServerStream => "server_stream",
            Kind::BidiStream => "bidi_stream",
        }
    }
}

/// All methods, with their kinds. Calls of other methods are not counted, so that clients cannot add metrics with invented names.
pub(crate) const METHODS: [(&str, Kind); 74] = {
    use Kind::{BidiStream, ServerStream, Unary};
    [
        ("/etcdserverpb.KV/Range", Unary),
        ("/etcdserverpb.KV/RangeStream", ServerStream),
        ("/etcdserverpb.KV/Put", Unary),
        ("/etcdserverpb.KV/DeleteRange", Unary),
        ("/etcdserverpb.KV/Txn", Unary),
        ("/etcdserverpb.KV/Compact", Unary),
        ("/etcdserverpb.Watch/Watch", BidiStream),
        ("/etcdserverpb.Lease/LeaseGrant", Unary),
        ("/etcdserverpb.Lease/LeaseRevoke", Unary),
        ("/etcdserverpb.Lease/LeaseKeepAlive", BidiStream),
        ("/etcdserverpb.Lease/LeaseTimeToLive", Unary),
        ("/etcdserverpb.Lease/LeaseLeases", Unary),
        ("/etcdserverpb.Cluster/MemberAdd", Unary),
        ("/etcdserverpb.Cluster/MemberRemove", Unary),
        ("/etcdserverpb.Cluster/MemberUpdate", Unary),
        ("/etcdserverpb.Cluster/MemberList", Unary),
        ("/etcdserverpb.Cluster/MemberPromote", Unary),
        ("/etcdserverpb.Maintenance/Alarm", Unary),
        ("/etcdserverpb.Maintenance/Status", Unary),
        ("/etcdserverpb.Maintenance/Defragment", Unary),
        ("/etcdserverpb.Maintenance/Hash", Unary),
        ("/etcdserverpb.Maintenance/HashKV", Unary),
        ("/etcdserverpb.Maintenance/Snapshot", ServerStream),
        ("/etcdserverpb.Maintenance/MoveLeader", Unary),
        ("/etcdserverpb.Maintenance/Downgrade", Unary),
        ("/etcdserverpb.Auth/AuthEnable", Unary),
        ("/etcdserverpb.Auth/AuthDisable", Unary),
        ("/etcdserverpb.Auth/AuthStatus", Unary),
        ("/etcdserverpb.Auth/Authenticate", Unary),
        ("/etcdserverpb.Auth/UserAdd", Unary),
        ("/etcdserverpb.Auth/UserGet", Unary),
        ("/etcdserverpb.Auth/UserList", Unary),
        ("/etcdserverpb.Auth/UserDelete", Unary),
        ("/etcdserverpb.Auth/UserChangePassword", Unary),
        ("/etcdserverpb.Auth/UserGrantRole", Unary),
        ("/etcdserverpb.Auth/UserRevokeRole", Unary),
        ("/etcdserverpb.Auth/RoleAdd", Unary),
        ("/etcdserverpb.Auth/RoleGet", Unary),
        ("/etcdserverpb.Auth/RoleList", Unary),
        ("/etcdserverpb.Auth/RoleDelete", Unary),
        ("/etcdserverpb.Auth/RoleGrantPermission", Unary),
        ("/etcdserverpb.Auth/RoleRevokePermission", Unary),
        ("/v3lockpb.Lock/Lock", Unary),
        ("/v3lockpb.Lock/Unlock", Unary),
        ("/v3electionpb.Election/Campaign", Unary),
        ("/v3electionpb.Election/Proclaim", Unary),
        ("/v3electionpb.Election/Leader", Unary),
        ("/v3electionpb.Election/Observe", ServerStream),
        ("/v3electionpb.Election/Resign", Unary),
        ("/tenure.v1.Leases/Grant", Unary),
        ("/tenure.v1.Leases/GrantReserved", Unary),
        ("/tenure.v1.Leases/GrantHolderOnly", Unary),
        ("/tenure.v1.Leases/KeepAlive", BidiStream),
        ("/tenure.v1.Leases/Revoke", Unary),
        ("/tenure.v1.Leases/ReportExit", Unary),
        ("/tenure.v1.Leases/Break", Unary),
        ("/tenure.v1.Leases/List", Unary),
        ("/tenure.v1.Leases/ListQueues", Unary),
        ("/tenure.v1.Leases/Watch", ServerStream),
        ("/tenure.v1.Caches/Allow", Unary),
        ("/tenure.v1.Caches/Disallow", Unary),
        ("/tenure.v1.Caches/ListPrefixes", Unary),
        ("/tenure.v1.Caches/Confirm", BidiStream),
        ("/tenure.v1.Clients/List", Unary),
        ("/tenure.v1.Clients/Identify", Unary),
        ("/tenure.v1.Events/List", Unary),
        ("/tenure.v1.Events/LastChange", Unary),
        ("/tenure.v1.Pools/Set", Unary),
        ("/tenure.v1.Pools/Join", Unary),
        ("/tenure.v1.Pools/Release", Unary),
        ("/tenure.v1.Upgrades/Status", Unary),
        ("/tenure.v1.Upgrades/Finish", Unary),
        ("/grpc.health.v1.Health/Check", Unary),
        ("/grpc.health.v1.Health/Watch", ServerStream),
    ]
};

/// The methods that etcd times by type, with their types.
const REQUESTS: [(&str, &str); 9] = [
    ("/etcdserverpb.KV/Range", "Range"),
    ("/etcdserverpb.KV/Put", "Put"),
    ("/etcdserverpb.KV/DeleteRange", "DeleteRange"),
    ("/etcdserverpb.KV/Txn", "Txn"),
    ("/etcdserverpb.KV/Compact", "Compaction"),
    ("/etcdserverpb.Lease/LeaseGrant", "LeaseGrant"),
    ("/etcdserverpb.Lease/LeaseRevoke", "LeaseRevoke"),
    ("/etcdserverpb.Maintenance/Alarm", "Alarm"),
    ("/etcdserverpb.Auth/AuthStatus", "AuthStatus"),
];

/// The names of gRPC's codes, by number.
pub(crate) const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
pub(crate) const OK: u16 = 0;
pub(crate) const CANCELED: u16 = 1;
pub(crate) const UNKNOWN: u16 = 2;
const INVALID_ARGUMENT: u16 = 3;
/// NotFound, ResourceExhausted, FailedPrecondition, OutOfRange and DataLoss: the state refused the request.
const REFUSALS: [u16; 5] = [5, 8, 9, 11, 15];

/// Maximum number of client versions that are counted separately. All others count as "other", so that clients cannot add metrics without
/// limit.
const CLIENT_VERSIONS_MAX: usize = 15;
const CLIENT_VERSION_LEN_MAX: usize = 32;

/// Counts all calls of a server.
pub(crate) struct GrpcMetrics {
    by_path: HashMap<&'static str, usize, BuildHasherDefault<FxHasher>>,
    methods: Vec<Method>,
    durations: HistogramVec,
    /// Read-only transactions have their own type.
    read_only_txns: [Histogram; 2],
    ranges: HistogramVec,
    hash: Histogram,
    hash_rev: Histogram,
    handling: Option<HistogramVec>,
    client_versions: [ClientVersion; CLIENT_VERSIONS_MAX],
    /// Calls without a client version, and calls whose version is not counted separately. Each has unary calls and streams.
    client_unknown: [AtomicU64; 2],
    client_other: [AtomicU64; 2],
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

/// Aligned to cache lines, so that cores that count different methods do not slow each other down.
#[repr(align(128))]
pub(crate) struct Method {
    path: &'static str,
    pub(crate) kind: Kind,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    received: AtomicU64,
    sent: AtomicU64,
    /// Failed and successful requests.
    durations: Option<[Histogram; 2]>,
    /// The same in etcd's separate metric for this operation.
    operation: Option<[Histogram; 2]>,
    handling: Option<Histogram>,
}

#[derive(Default)]
struct ClientVersion {
    name: OnceLock<Box<str>>,
    calls: [AtomicU64; 2],
}

impl GrpcMetrics {
    pub(super) fn new(extensive: bool) -> GrpcMetrics {
        let durations = HistogramVec::new(
            HistogramOpts::new("etcd_server_request_duration_seconds", "Duration of requests, by type.")
                .buckets(super::doubling(0.0001, 18)),
            &["type", "success"],
        )
        .expect("names and buckets are valid");
        let ranges = HistogramVec::new(
            HistogramOpts::new("etcd_server_range_duration_seconds", "Duration of range reads.")
                .buckets(super::doubling(0.0001, 20)),
            &["success"],
        )
        .expect("names and buckets are valid");
        let histogram = |name: &str, help: &str| {
            let options = HistogramOpts::new(name, help).buckets(super::doubling(0.01, 15));
            Histogram::with_opts(options).expect("names and buckets are valid")
        };
        let hash = histogram("etcd_mvcc_hash_duration_seconds", "Duration of hashing the whole state.");
        let hash_rev = histogram(
            "etcd_mvcc_hash_rev_duration_seconds",
            "Duration of hashing the records up to a revision.",
        );
        let handling = extensive.then(|| {
            HistogramVec::new(
                HistogramOpts::new(
                    "grpc_server_handling_seconds",
                    "Duration of calls, including whole streams.",
                )
                .buckets(super::doubling(0.0001, 18)),
                &["grpc_service", "grpc_method", "grpc_type"],
            )
            .expect("names and buckets are valid")
        });
        let by_success =
            |kind: &str| ["false", "true"].map(|success| durations.with_label_values(&[kind, success]));
        let methods: Vec<Method> = METHODS
            .iter()
            .map(|(path, kind)| {
                let (service, method) = split(path);
                Method {
                    path,
                    kind: *kind,
                    started: AtomicU64::new(0),
                    handled: std::array::from_fn(|_| AtomicU64::new(0)),
                    received: AtomicU64::new(0),
                    sent: AtomicU64::new(0),
                    durations: REQUESTS
                        .iter()
                        .find(|(known, _)| known == path)
                        .map(|(_, kind)| by_success(kind)),
                    operation: match *path {
                        "/etcdserverpb.KV/Range" => {
                            Some(["false", "true"].map(|success| ranges.with_label_values(&[success])))
                        }
                        "/etcdserverpb.Maintenance/Hash" => Some([hash.clone(), hash.clone()]),
                        "/etcdserverpb.Maintenance/HashKV" => Some([hash_rev.clone(), hash_rev.clone()]),
                        _ => None,
                    },
                    handling: handling
                        .as_ref()
                        .map(|handling| handling.with_label_values(&[service, method, kind.label()])),
                }
            })
            .collect();
        GrpcMetrics {
            by_path: METHODS.iter().enumerate().map(|(i, (path, _))| (*path, i)).collect(),
            methods,
            read_only_txns: by_success("ReadonlyTxn"),
            durations,
            ranges,
            hash,
            hash_rev,
            handling,
            client_versions: std::array::from_fn(|_| ClientVersion::default()),
            client_unknown: Default::default(),
            client_other: Default::default(),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        }
    }

    /// Finds the method for a path. The other functions take the result.
    pub(crate) fn find(&self, path: &str) -> Option<usize> {
        self.by_path.get(path).copied()
    }

    /// Counts the start of a call. `client` is the version that the client sent.
    pub(crate) fn started(&self, method: usize, client: Option<&[u8]>) {
        let method = &self.methods[method];
        method.started.fetch_add(1, Relaxed);
        self.client_calls(client)[usize::from(method.kind != Kind::Unary)].fetch_add(1, Relaxed);
    }

    /// Counts the end of a call. `is_read_only` is true for read-only transactions.
    pub(crate) fn handled(&self, method: usize, code: u16, took: Duration, is_read_only: bool) {
        let method = &self.methods[method];
        let code = if usize::from(code) < CODES.len() { code } else { UNKNOWN };
        method.handled[usize::from(code)].fetch_add(1, Relaxed);
        let durations = if is_read_only { Some(&self.read_only_txns) } else { method.durations.as_ref() };
        if let (Some(durations), Some(succeeded)) = (durations, succeeded(method.path, code)) {
            durations[usize::from(succeeded)].observe(took.as_secs_f64());
        }
        if let Some(operation) = &method.operation {
            operation[usize::from(code == OK)].observe(took.as_secs_f64());
        }
        if let Some(handling) = &method.handling {
            handling.observe(took.as_secs_f64());
        }
    }

    pub(crate) fn received(&self, method: usize, messages: u64, bytes: u64) {
        self.methods[method].received.fetch_add(messages, Relaxed);
        self.received_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn sent(&self, method: usize, messages: u64, bytes: u64) {
        self.methods[method].sent.fetch_add(messages, Relaxed);
        self.sent_bytes.fetch_add(bytes, Relaxed);
    }

    /// Number of running calls of this method.
    fn in_flight(&self, path: &str) -> f64 {
        let method = &self.methods[self.by_path[path]];
        // Ended calls are read first. Otherwise the result could be negative if a call ends in between.
        let over: u64 = method.handled.iter().map(|count| count.load(Relaxed)).sum();
        method.started.load(Relaxed).saturating_sub(over) as f64
    }

    fn client_calls(&self, version: Option<&[u8]>) -> &[AtomicU64; 2] {
        let Some(version) = version.filter(|version| !version.is_empty()) else {
            return &self.client_unknown;
        };
        for known in &self.client_versions {
            match known.name.get() {
                Some(name) if name.as_bytes() == version => return &known.calls,
                Some(_) => {}
                None => {
                    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".-+_".contains(byte);
                    if version.len() > CLIENT_VERSION_LEN_MAX || !version.iter().all(plain) {
                        return &self.client_other;
                    }
                    // Two calls may try to use the slot at the same time. The one that loses continues if the other version differs.
                    let name = known.name.get_or_init(|| String::from_utf8_lossy(version).into());
                    if name.as_bytes() == version {
                        return &known.calls;
                    }
                }
            }
        }
        &self.client_other
    }

    pub(super) fn expose(&self, out: &mut Exposition) {
        let labelled = |method: &Method, value: u64| {
            let (service, name) = split(method.path);
            let labels =
                [("grpc_method", name), ("grpc_service", service), ("grpc_type", method.kind.label())];
            counter(&labels, value as f64)
        };
        let all = |value: fn(&Method) -> &AtomicU64| -> Vec<Metric> {
            self.methods.iter().map(|method| labelled(method, value(method).load(Relaxed))).collect()
        };
        let counters = MetricType::COUNTER;
        out.samples("grpc_server_started_total", "Started calls.", counters, all(|m| &m.started));
        out.samples("grpc_server_msg_received_total", "Received messages.", counters, all(|m| &m.received));
        out.samples("grpc_server_msg_sent_total", "Sent messages.", counters, all(|m| &m.sent));
        let handled = self.methods.iter().flat_map(|method| {
            let (service, name) = split(method.path);
            CODES.iter().zip(&method.handled).map(move |(code, count)| {
                let labels = [
                    ("grpc_code", *code),
                    ("grpc_method", name),
                    ("grpc_service", service),
                    ("grpc_type", method.kind.label()),
                ];
                counter(&labels, count.load(Relaxed) as f64)
            })
        });
        out.samples("grpc_server_handled_total", "Completed calls, by code.", counters, handled.collect());

        let named = self.client_versions.iter().filter_map(|v| v.name.get().map(|name| (&**name, &v.calls)));
        let calls = named.chain([("unknown", &self.client_unknown), ("other", &self.client_other)]);
        let requests = calls.flat_map(|(version, calls)| {
            ["unary", "stream"].into_iter().zip(calls).filter_map(move |(kind, calls)| {
                let calls = calls.load(Relaxed);
                let labels = [("client_api_version", version), ("type", kind)];
                (calls > 0).then(|| counter(&labels, calls as f64))
            })
        });
        out.samples(
            "etcd_server_client_requests_total",
            "Client calls, by the version that the client reports.",
            counters,
            requests.collect(),
        );
        out.counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes of messages received from clients.",
            self.received_bytes.load(Relaxed),
        );
        out.counter(
            "etcd_network_client_grpc_sent_bytes_total",
            "Bytes of messages sent to clients.",
            self.sent_bytes.load(Relaxed),
        );
        out.gauge(
            "etcd_disk_defrag_inflight",
            "Defragmentations in progress.",
            self.in_flight("/etcdserverpb.Maintenance/Defragment"),
        );
        out.gauge(
            "etcd_mvcc_db_open_read_transactions",
            "Open reads of the checkpoint: snapshots being sent to clients.",
            self.in_flight("/etcdserverpb.Maintenance/Snapshot"),
        );
        for collector in [&self.durations as &dyn Collector, &self.ranges, &self.hash, &self.hash_rev] {
            out.extend(collector.collect());
        }
        if let Some(handling) = &self.handling {
            out.extend(handling.collect());
        }
    }
}

/// Splits "/package.Service/Method" into service and method.
fn split(path: &'static str) -> (&'static str, &'static str) {
    path[1..].split_once('/').expect("every path in the table has a service and a method")
}

/// The label `success` of etcd's request durations. `None` for invalid requests, which etcd does not time. A write that the state refuses
/// counts as successful, because it was committed and answered.
fn succeeded(path: &str, code: u16) -> Option<bool> {
    let is_write = path != "/etcdserverpb.KV/Range";
    (code != INVALID_ARGUMENT).then_some(code == OK || is_write && REFUSALS.contains(&code))
}

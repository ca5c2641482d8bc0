//! Which calls fit on a stream of `Calls.Multiplex`. The server declines all others.

/// The methods, with the most frequent first.
pub const METHODS: &[&str] = &[
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/tenure.v1.Leases/Grant",
    "/tenure.v1.Leases/GrantReserved",
    "/tenure.v1.Leases/GrantHolderOnly",
    "/tenure.v1.Leases/Revoke",
    "/tenure.v1.Leases/List",
];

/// The names of the metadata that can differ between the calls of a stream.
pub const METADATA: &[&str] =
    &["tenure-failover", "tenure-write-id", "token", "hasleader", "tenure-release", "tenure-receipts"];

/// The size of the largest [`MultiplexRequest`](crate::leases::MultiplexRequest). A larger one ends the stream.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The longest [`CallWait`](crate::leases::CallWait). Longer waits need a watch, which operators can see in `tenure top`.
pub const WAIT_MS_MAX: u32 = 1_000;

/// A client announces this value as its HTTP/2 setting `MAX_HEADER_LIST_SIZE`. A gRPC proxy sends its own settings, so the server knows
/// whether there is one. It then refuses streams of calls, which would bypass the proxy's rules and logs.
pub const DIRECT_HEADER_LIST_BYTES: u32 = 65_521;

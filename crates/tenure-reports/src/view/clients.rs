//! The JSON output about the load that clients put on members.

use serde::Serialize;

/// The output of `tenure top`.
#[derive(Debug, Clone, Serialize)]
pub struct Clients {
    /// A client of several members has a row for each.
    pub clients: Vec<ClientLoad>,
    /// How many rows the limit has left out.
    pub more: u64,
    /// The members whose clients are missing.
    pub missing: Vec<MissingMember>,
}

/// What all connections of one address, user and program do at one member.
#[derive(Debug, Clone, Serialize)]
pub struct ClientLoad {
    pub member: String,
    /// The address of the client. `null` for a Unix socket.
    pub address: Option<String>,
    pub user: Option<String>,
    /// The header `User-Agent`.
    pub program: String,
    pub connections: u64,
    pub requests_per_second: f64,
    /// The requests per second that the rate limit refused.
    pub limited_per_second: f64,
    pub received_bytes_per_second: f64,
    pub sent_bytes_per_second: f64,
    pub watches: u64,
    /// The live leases that this client was the last to grant, or to start renewing, at this member.
    pub leases: u64,
}

/// A member that could not list its clients, with the reason.
#[derive(Debug, Clone, Serialize)]
pub struct MissingMember {
    pub member: String,
    pub error: String,
}

//! The identity of this server, for response headers and lists of members.

use tenure_state::ids::MemberId;

/// Does not change while the process runs.
#[derive(Clone, Debug)]
pub struct Identity {
    pub cluster: u64,
    pub member: MemberId,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

/// The version of etcd whose API this server implements. Clients parse it.
pub const ETCD_VERSION: &str = "3.7.3";
/// The matching cluster and storage version of etcd.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";
/// The same without the patch number, as in etcd's metrics and responses to downgrades.
pub const ETCD_CLUSTER_MINOR: &str = "3.7";

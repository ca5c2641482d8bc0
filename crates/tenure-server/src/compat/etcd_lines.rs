//! Writes log lines with exactly the words and fields of etcd, if the program runs under the name `etcd`. Bitnami's image,
//! Testcontainers and etcd's own tests wait for these lines, often without a time limit.

use tenure_state::ids::MemberId;

use crate::config::identity::Identity;
use crate::config::url::{Host, ListenUrl};
use crate::telemetry::logging::ETCD;

/// etcd's error in a member that was removed.
pub(crate) const REMOVED: &str = "the member has been permanently removed from the cluster";

pub(crate) fn serving(clients: &[ListenUrl], peers: &[ListenUrl], metrics: &[ListenUrl]) {
    for url in peers {
        tracing::info!(target: ETCD, address = address(url), "serving peer traffic");
    }
    for url in metrics {
        tracing::info!(target: ETCD, address = %url, "serving metrics");
    }
    for url in clients {
        let how = if url.is_tls() { "securely" } else { "insecurely; this is strongly discouraged!" };
        tracing::info!(target: ETCD, traffic = "grpc+http", address = address(url), "serving client traffic {how}");
    }
}

pub(crate) fn published(me: &Identity) {
    tracing::info!(
        target: ETCD,
        { "local-member-id" = id(me.member.0), "cluster-id" = id(me.cluster) },
        "published local member to cluster through raft"
    );
}

/// Scripts conclude that this member still belongs to its cluster. So this is only for connections that the other member wanted.
pub(crate) fn established(me: MemberId, peer: MemberId) {
    tracing::info!(
        target: ETCD,
        { "local-member-id" = id(me.0), "remote-peer-id" = id(peer.0) },
        "established TCP streaming connection with remote peer"
    );
}

/// A member of the same cluster expects another ID at this member's URL.
pub(crate) fn member_mismatch(me: MemberId, expected: MemberId) {
    tracing::warn!(
        target: ETCD,
        { "local-member-id" = id(me.0), "remote-peer-id-header" = id(expected.0) },
        "ignored streaming request; ID mismatch"
    );
}

pub(crate) fn cluster_mismatch(me: MemberId, peer: MemberId) {
    tracing::warn!(
        target: ETCD,
        { "remote-peer-id" = id(peer.0), "local-member-id" = id(me.0), error = "cluster ID mismatch" },
        "request sent was ignored by remote peer due to cluster ID mismatch"
    );
}

pub(crate) fn closed() {
    tracing::info!(target: ETCD, "closed etcd server");
}

/// Without leading zeros.
fn id(id: u64) -> String {
    format!("{id:x}")
}

/// As Go shows the address of a listener.
fn address(url: &ListenUrl) -> String {
    match url {
        ListenUrl::Tcp { host: Host::Ip(ip), port, .. } if ip.is_unspecified() => format!("[::]:{port}"),
        ListenUrl::Tcp { host: Host::Ip(ip), port, .. } => std::net::SocketAddr::new(*ip, *port).to_string(),
        ListenUrl::Tcp { host: Host::Localhost, port, .. } => format!("127.0.0.1:{port}"),
        ListenUrl::Unix(path) => path.display().to_string(),
    }
}

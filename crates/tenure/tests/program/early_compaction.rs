//! Tests `--compact-when-full`, with which a server discards old revisions early when space runs out.

use tenure_client::Put;
use tokio::task::JoinSet;

use crate::harness::{Cluster, Endpoints, Server, block_on};

const FLAGS: [&str; 2] = ["--compact-when-full", "--quota-backend-bytes=8000000"];

/// Writes four times the quota. No write may fail, and only old history may be gone.
fn overwrite(store: &impl Endpoints) {
    block_on(async {
        let writer = |_| {
            let client = store.client();
            async move {
                for _ in 0..80 {
                    client.put(Put::new("k", vec![b'v'; 100_000])).await.expect("there is room");
                }
            }
        };
        (0..4).map(writer).collect::<JoinSet<_>>().join_all().await;
    });
    store.done(&["get", "k", "--rev", "305"]);
    assert!(store.run(&["get", "k", "--rev", "2"]).2.contains("compacted"));
}

#[test]
fn fast_writers_do_not_fill_a_cluster_within_the_retention() {
    let cluster = Cluster::start(3, &[FLAGS[0], FLAGS[1], "--auto-compaction-retention=1h"]);
    overwrite(&cluster);
}

#[test]
fn it_needs_no_retention_and_no_user() {
    let server = Server::start_with(&FLAGS);
    server.add_users(&["k"]);
    overwrite(&server.user("ann"));
    server.process().wait_for("compacted early");
}

//! Stores that are larger than the memory of their members.

use std::os::unix::fs::FileExt as _;

use tenure_client::{Client, Get, Put, Reason};

use crate::harness::{Cluster, Endpoints, ServerProcess, block_on, wait_for};

/// Repeats the put while the checkpoint is behind.
async fn put(client: &Client, key: String, value: Vec<u8>) {
    let put = Put::new(key, value);
    while let Err(error) = client.put(put.clone()).await {
        assert_eq!(error.reason(), Some(Reason::TooManyRequests), "{error}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_store_beyond_a_hard_limit_restarts_and_arrives_in_one_response() {
    const MIB_COUNT: u8 = 250;
    let dir = tempfile::tempdir().expect("a directory");
    let limited = ["sh", "-c", "ulimit -d 240000 && exec \"$@\"", "sh"];
    let start = || ServerProcess::spawn_under(&limited, dir.path(), &["--unsafe-no-fsync", "--runtimes=2"]);
    let mut server = start();
    let client = server.must_serve();
    block_on(async {
        for number in 0..MIB_COUNT {
            put(&client, format!("k{number:03}"), vec![number; 1 << 20]).await;
        }
    });
    server.kill();
    let mut server = start();
    let client = server.must_serve();
    let all = block_on(async { client.get(Get::prefix("k")).await }).expect("it arrives");
    assert!(all.kvs.into_iter().map(|kv| kv.value).eq((0..MIB_COUNT).map(|number| vec![number; 1 << 20])));
}

#[test]
fn a_value_that_is_damaged_after_the_start_ends_the_server_instead_of_reaching_a_client() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = || ServerProcess::spawn(dir.path(), &["--store-memory-bytes=1"]);
    let mut server = start();
    block_on(put(&server.must_serve(), "k".into(), vec![b'v'; 10_000]));
    server.stop();
    let mut server = start();
    let client = server.must_serve();
    let path = dir.path().join("checkpoint/data.mdb");
    let offset = std::fs::read(&path).unwrap().windows(100).position(|bytes| bytes == [b'v'; 100]).unwrap();
    std::fs::File::options().write(true).open(path).unwrap().write_all_at(b"w", offset as u64).unwrap();
    let endpoint = client.endpoints().next().expect("one").to_owned();
    assert_eq!(endpoint.run(&["get", "k", "--command-timeout=3s"]).1, "");
    let (status, log) = server.ends();
    assert!(!status.success() && log.contains("the checksum of the row does not match"), "{log}");
}

#[test]
fn a_member_without_memory_for_two_states_installs_a_snapshot() {
    let mut cluster = Cluster::start(3, &[]);
    let (client, behind) = (cluster.client(), cluster.follower());
    // Keys cannot leave memory.
    block_on(async {
        for number in 0..12 {
            put(&client, format!("{number}{}", "k".repeat(1 << 20)), Vec::new()).await;
        }
    });
    cluster.members[behind].done(&["get", "k", "--prefix"]);
    cluster.stop(behind);
    cluster.members[(behind + 1) % 3].done(&["put", "large", &"v".repeat(10_000)]);
    // After a restart, the others have no log before their checkpoints.
    for other in (0..3).filter(|other| *other != behind) {
        cluster.stop(other);
        cluster.launch(other, &[]);
    }
    cluster.launch(behind, &["--memory-limit-bytes=50000000"]);
    cluster.wait_for(behind, "this member pauses to load it");
    wait_for("it has the value", || {
        cluster.members[behind].run(&["get", "large"]).1.contains(&"v".repeat(10_000))
    });
}

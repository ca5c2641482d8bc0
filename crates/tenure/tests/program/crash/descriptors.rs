//! Low file descriptor limits. The server refuses to start if the limit is too low. With the lowest sufficient limit,
//! many connections cannot use up the descriptors that the log needs.

use std::net::TcpStream;

use tenure_client::Put;

use crate::harness::{ServerProcess, block_on};

/// Starts a server with a limit for open files.
fn limited(dir: &std::path::Path, limit: u64) -> ServerProcess {
    let script = format!("ulimit -n {limit} && exec \"$0\" \"$@\"");
    ServerProcess::spawn_under(&["sh", "-c", &script], dir, &["--wal-spare-segments=2", "--runtimes=2"])
}

#[test]
fn the_lowest_accepted_descriptor_limit_withstands_many_connections() {
    let dir = tempfile::tempdir().expect("a directory");
    let (status, log) = limited(dir.path(), 64).ends();
    assert_eq!(status.code(), Some(1), "{log}");
    let needed = log
        .split_once("may open only 64 files, but needs at least ")
        .and_then(|(_, rest)| rest.split_once(';'));
    let needed: u64 = needed.and_then(|(needed, _)| needed.parse().ok()).unwrap_or_else(|| panic!("{log}"));
    assert!(log.contains("ulimit -n") && log.contains("LimitNOFILE="), "{log}");
    assert!(!dir.path().join("identity").exists(), "nothing was begun");
    let (status, log) = limited(dir.path(), needed - 1).ends();
    assert_eq!(status.code(), Some(1), "{log}");

    let mut server = limited(dir.path(), needed);
    let client = server.must_serve();
    block_on(async {
        client.put(Put::new("first", "v")).await.expect("it serves");
        let address = client.endpoints().next().expect("one").trim_start_matches("http://").to_owned();
        let crowd: Vec<_> =
            (0..2 * needed).map(|_| TcpStream::connect(&address).expect("the kernel takes it")).collect();
        server.wait_for("cannot accept a connection");
        // Enough data to fill several log segments.
        for number in 0..100 {
            let value = vec![b'v'; 100_000];
            client.put(Put::new(format!("key/{number}"), value)).await.expect("who is connected is served");
        }
        assert!(server.is_running(), "{}", server.log());
        drop(crowd);
    });
    assert!(server.is_running(), "{}", server.log());
    assert!(server.find("Too many open files").is_none(), "{}", server.log());
}

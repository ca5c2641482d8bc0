//! `ulimit -d` and `ulimit -v` also count memory that is only reserved.

use std::fs;

use tenure_client::Put;

use crate::harness::{Endpoints, ServerProcess, block_on};

#[test]
fn reservations_leave_room_under_ulimits() {
    for (limit, field, used_mib_max) in [("-d 1075200", "VmData:", 256), ("-v 2097152", "VmSize:", 1536)] {
        let dir = tempfile::tempdir().expect("a directory");
        let script = format!("ulimit {limit} && exec \"$0\" \"$@\"");
        let mut server = ServerProcess::spawn_under(&["sh", "-c", &script], dir.path(), &["--runtimes=2"]);
        let client = server.must_serve();
        block_on(async { client.put(Put::new("k", vec![b'v'; 1 << 20])).await }).expect("it serves");
        client.endpoints().next().expect("one").to_owned().done(&["defrag"]);
        let status = fs::read_to_string(format!("/proc/{}/status", server.id())).expect("it runs");
        let used_kib = status
            .split_once(field)
            .and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<u64>().ok());
        assert!(used_kib.is_some_and(|kib| kib >> 10 < used_mib_max), "{limit}: {status}");
        server.stop();
    }
}

//! Large writes to the checkpoint are synced in pieces, so that the log's fsync does not wait long behind them.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;

use tenure_replica::effect::Append;
use tenure_storage::StorageOptions;
use tenure_testenv::without_strace;

use crate::storage::{entry, judge, open, scratch, vote};

const WORK_IN: &str = "TENURE_TEST_WORK_IN";
const KEY_COUNT: u64 = 200_000;

#[test]
#[ignore = "the child of the test below"]
fn child_that_writes_much() {
    let Some(root) = std::env::var_os(WORK_IN) else { return };
    let (_, running) = open(Path::new(&root), &StorageOptions::small()).expect("the directory is new");
    let entries = (1..=KEY_COUNT).map(entry).collect();
    running.append(Append { batch: 1, entries, hard_state: Some(vote(KEY_COUNT + 3)) });
    running.checkpoint(KEY_COUNT);
    let (done, result) = mpsc::channel();
    running.storage.defragment(Box::new(move |result| done.send(result).expect("the test waits")));
    result.recv().expect("the storage answers").expect("there is space");
}

#[test]
fn a_large_commit_and_a_defragmentation_are_synced_in_pieces() {
    if without_strace() {
        return;
    }
    let dir = scratch();
    let (root, trace) = (dir.path().join("data"), dir.path().join("trace"));
    let status = Command::new("strace")
        .args([
            "-f",
            "-y",
            "-s0",
            "--seccomp-bpf",
            "-e",
            "trace=write,writev,pwrite64,pwritev,fsync,fdatasync",
            "-o",
        ])
        .arg(&trace)
        .arg(std::env::current_exe().expect("this test"))
        .args(["--ignored", "--exact", "pieces::child_that_writes_much"])
        .env(WORK_IN, &root)
        .stdout(Stdio::null())
        .status();
    assert!(status.expect("strace runs").success());

    let calls = tenure_strace::read(&std::fs::read_to_string(trace).expect("strace wrote it"));
    for file in ["data.mdb>", "data.new>"] {
        let calls: Vec<_> = calls.iter().filter(|call| call.arguments.contains(file)).collect();
        let pieces: Vec<u64> = calls
            .split(|call| call.name.ends_with("sync"))
            .map(|writes| writes.iter().map(|write| write.result.parse::<u64>().expect("a size")).sum())
            .collect();
        assert!(pieces.iter().sum::<u64>() > 20 << 20, "{file} {pieces:?}");
        assert!(pieces.iter().all(|bytes| *bytes < 10 << 20), "{file} {pieces:?}");
    }
    let (recovered, _running) = open(&root, &StorageOptions::small()).expect("the directory is sound");
    assert_eq!(judge(&recovered), KEY_COUNT);
}

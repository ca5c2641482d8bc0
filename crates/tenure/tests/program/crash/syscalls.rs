//! Failed system calls. strace injects the errors into a real process. The test then removes what the process had
//! written but not synced, as if the disk had lost it.

use std::{
    collections::{BTreeMap, HashSet},
    fs::{self, File},
    os::unix::{fs::FileExt, process::ExitStatusExt},
    sync::atomic::{AtomicU64, Ordering},
};

use tenure_client::{Get, Put};

use super::in_full;
use crate::harness::{ServerProcess, Weight, block_on, reserve, wait_for, without_strace};

/// A number of puts that none of these tests reaches before the injected error occurs.
const PUTS_MAX: u64 = 2_000;

const SYNCS: &str = "fsync,fdatasync";
const WRITES: &str = "pwrite64,pwritev,writev";

/// The call that fails: the `nth` of these calls in any thread, or the `nth` one for a file.
struct Fault<'a> {
    calls: &'a str,
    nth: u64,
    file: Option<&'a str>,
}

/// Puts one key after another until the process exits, and restarts it. Returns the logged error.
fn fails(fault: &Fault<'_>) -> String {
    let Fault { calls, nth, file } = fault;
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let trace = dir.path().join("trace");
    let (trace_path, inject) =
        (trace.to_str().expect("text"), format!("inject={calls}:error=EIO:when={nth}"));
    let traced = format!("trace={SYNCS},{WRITES}");
    let path = file.map(|file| data.join(file).to_str().expect("text").to_owned());
    let mut wrapper = vec!["strace", "-D", "-f", "-y", "-e", "signal=SIGABRT", "-e", &traced, "-e", &inject];
    wrapper.extend(["-o", trace_path]);
    if let Some(path) = &path {
        wrapper.extend(["-s", "0", "-P", path]);
    } else {
        wrapper.extend(["-s", "65536", "-x"]);
    }
    let what = format!("{calls} number {nth} of {}", file.unwrap_or("all"));
    let mut server = ServerProcess::spawn_under(&wrapper, &data, &["--wal-spare-segments=2"]);
    let mut acknowledged = 0;
    if let Ok(client) = server.serves() {
        block_on(async {
            // Large values, so that the log needs several segments.
            let value = "v".repeat(40_000);
            let puts = async {
                while client
                    .put(Put::new(format!("key/{:06}", acknowledged + 1), value.clone()))
                    .await
                    .is_ok()
                {
                    acknowledged += 1;
                    assert!(acknowledged < PUTS_MAX, "{what} never failed");
                }
            };
            // The client would repeat the last put until its timeout.
            let exit = async {
                while server.is_running() {
                    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                }
            };
            tokio::select! {
                biased;
                () = puts => {}
                () = exit => {}
            }
        });
    }
    let (status, log) = server.ends();
    assert!(status.code() == Some(1) || status.signal() == Some(6), "{what}: {status}: {log}");
    let last = log.lines().rev().find(|line| line.contains("Input/output error"));
    let last = last.unwrap_or_else(|| panic!("{what}: it does not say why: {log}")).to_owned();
    assert!(last.contains(data.to_str().expect("text")), "{what}: it does not say where: {last}");

    // strace may still be writing its trace after the server has exited.
    let trace = wait_for("the trace has the injected error and the exit", || {
        let found = fs::read_to_string(&trace).expect("strace made it");
        let has_exit = found.lines().last().is_some_and(|line| line.contains("+++"));
        if has_exit && found.contains("(INJECTED)") { Ok(found) } else { Err(found) }
    });
    if file.is_none() {
        lose_what_was_not_synced(&trace);
    }
    let mut server = ServerProcess::spawn(&data, &[]);
    let client = server.must_serve();
    let found = block_on(client.get(Get::prefix("key/").keys_only())).expect("it serves");
    let found: HashSet<_> = found.kvs.into_iter().map(|kv| kv.key).collect();
    for number in 1..=acknowledged {
        let key = format!("key/{number:06}");
        assert!(
            found.contains(key.as_bytes()),
            "{what}: {key} of {acknowledged} is lost. It had said: {last}"
        );
    }
    last
}

/// Overwrites with zeros everything that was added to a log segment after its last successful sync.
fn lose_what_was_not_synced(trace: &str) {
    let mut unsynced: BTreeMap<&str, Vec<(usize, u64, usize)>> = BTreeMap::new();
    let mut data_ends = BTreeMap::new();
    let calls = tenure_strace::read(trace);
    for call in calls.iter().filter(|call| !call.failed()) {
        let Some(path) = call.arguments.split_once('<').and_then(|(_, rest)| Some(rest.split_once('>')?.0))
        else {
            continue;
        };
        // A segment gets its header under another name, but through the same descriptor.
        let descriptor = call.arguments.split('<').next();
        let added = (call.name == "pwrite64").then(|| added(call, data_ends.entry(descriptor).or_default()));
        if !path.ends_with(".wal") {
            continue;
        }
        let writes = unsynced.entry(path).or_default();
        if let Some((offset, length)) = added {
            writes.push((call.ended, offset, length));
        } else {
            assert!(SYNCS.contains(&call.name), "{} is not expected of a log", call.name);
            writes.retain(|(ended, ..)| *ended > call.began);
        }
    }
    for (path, writes) in unsynced {
        for (_, offset, length) in writes {
            let file = File::options().write(true).open(path).expect("it is there");
            file.write_all_at(&vec![0; length], offset).expect("there is space");
        }
    }
}

/// The offset and length of the new data in a write. The log writes whole blocks: they repeat the data up to `data_end`, and end with zeros.
fn added(call: &tenure_strace::Call, data_end: &mut u64) -> (u64, usize) {
    let offset = call.arguments.rsplit(',').next().and_then(|offset| offset.trim().parse().ok());
    let offset: u64 = offset.expect("the last argument");
    let end = offset + call.result.parse::<u64>().expect("a number of bytes");
    let start = (*data_end).clamp(offset, end);
    let hex = call.arguments.split('"').nth(1).expect("the data").trim_end_matches(r"\x00");
    if !hex.is_empty() {
        *data_end = offset + hex.len() as u64 / 4;
    }
    (start, (end - start) as usize)
}

#[test]
fn a_failed_sync_ends_the_process_and_loses_nothing_that_was_acknowledged() {
    if without_strace() {
        return;
    }
    reserve(Weight::Medium);
    // The first syncs belong to the start, the others to the log.
    let all: Vec<u64> = if in_full() { (1..=50).collect() } else { vec![2, 7, 16, 30] };
    let next = AtomicU64::new(0);
    let exit_messages = std::sync::Mutex::new(Vec::new());
    std::thread::scope(|threads| {
        for _ in 0..2 {
            threads.spawn(|| {
                while let Some(nth) = all.get(next.fetch_add(1, Ordering::Relaxed) as usize) {
                    let said = fails(&Fault { calls: SYNCS, nth: *nth, file: None });
                    exit_messages.lock().expect("no panics").push(said);
                }
            });
        }
    });
    let exit_messages = exit_messages.into_inner().expect("no panics");
    let of = |what: &str| exit_messages.iter().filter(|said| said.contains(what)).count();
    println!(
        "{} at the start, {} of the log",
        all.len() - of("cannot sync the log"),
        of("cannot sync the log")
    );
    assert!(of("cannot sync the log") >= all.len() / 2, "{exit_messages:#?}");
}

#[test]
fn a_failed_write_or_sync_of_any_file_ends_the_process() {
    if without_strace() {
        return;
    }
    let checkpoint = "checkpoint/data.mdb";
    for (calls, nth, file, says) in [
        (WRITES, 5, "log/0000000000000001.wal", "cannot write to the log"),
        (SYNCS, 7, "log/0000000000000001.wal", "cannot sync the log"),
        // The first two writes belong to the start.
        (WRITES, 4, checkpoint, "checkpoint"),
        (SYNCS, 2, checkpoint, "checkpoint"),
        (WRITES, 1, "log/spare-0000000000000001.new", "cannot prepare spare files"),
        (SYNCS, 1, "log/spare-0000000000000002.new", "cannot prepare spare files"),
        (SYNCS, 1, "ballast.new", "cannot prepare spare files"),
    ] {
        let said = fails(&Fault { calls, nth, file: Some(file) });
        assert!(said.contains(says), "{calls} of {file}: {said}");
    }
}

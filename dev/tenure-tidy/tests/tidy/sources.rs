//! Rules for the contents of Rust files.

use crate::repository::Repository;
use crate::rust::{code, code_without_tests, is_test, names};
use crate::{Complaints, judge};

const LINES_MAX: usize = 600;

/// Longer files, with their maximum length. These limits may only be lowered.
const LONGER: &[(&str, usize)] = &[];

/// Files that may read a clock, and why. The `clock.rs` files of client and server are for leases. All other files only
/// measure, wait or show times, and make no decisions about leases with them.
const CLOCKS: &[(&str, &str)] = &[
    ("crates/tenure-server/src/server/assembly.rs", "how long the server has run"),
    (
        "crates/tenure-server/src/edge/tenure/pools/balancer.rs",
        "how long the slots of a worker have waited for it",
    ),
    ("dev/tenure-testkit/src/search/cli.rs", "how long the search has run"),
    ("dev/tenure-testkit/src/member/disk.rs", "simulated time"),
    ("dev/tenure-testkit/src/member/peers.rs", "simulated time"),
    ("dev/tenure-testkit/src/network/proxy.rs", "simulated time"),
    ("dev/tenure-testkit/src/os.rs", "simulated time"),
    ("dev/tenure-testkit/src/search/caches.rs", "simulated time"),
    ("dev/tenure-testkit/src/search/consul.rs", "simulated time"),
    ("dev/tenure-testkit/src/search/world.rs", "simulated time"),
    ("dev/tenure-testkit/src/wait.rs", "simulated time"),
    ("dev/tenure-testenv/src/timeline.rs", "simulated time"),
    ("crates/tenure-mailbox/src/turns.rs", "when the next turn is due, and how long a sender has run turns"),
    ("dev/tenure-sim/src/main/clock.rs", "how long the simulator has run"),
    ("crates/tenure-bench/src/clock.rs", "how long a server took to answer"),
    ("crates/tenure/src/child.rs", "when to check the deadline of a command again"),
    ("crates/tenure/src/os/linux.rs", "the client's clock, for the supervisor and for pauses of the process"),
    ("crates/tenure/src/os/portable.rs", "the same, and the age of processes"),
    ("crates/tenure-server/src/http.rs", "the date of a response"),
    ("crates/tenure-server/src/telemetry/metrics/process.rs", "CPU time"),
    ("crates/tenure/src/child/relay.rs", "when a signal arrived"),
    ("crates/tenure/src/child/signal_probes.rs", "when a signal reached the process group"),
    ("crates/tenure-text/src/show.rs", "shows dates from a server, and does not read the clock"),
    ("crates/tenure/src/commands/config/watch/reload.rs", "when to repeat a failed command"),
    ("crates/tenure/src/commands/endpoint.rs", "how long an endpoint took to answer"),
    ("crates/tenure/src/commands/lease/watch.rs", "when a change arrived, for people"),
    ("crates/tenure/src/commands/lock/progress.rs", "how long a lock has been held, for people"),
    ("crates/tenure-agent/src/config.rs", "when a version was published, for people"),
    ("crates/tenure-agent/src/config/reader.rs", "how old the last copy is, for people"),
    ("crates/tenure-agent/src/cron/clock.rs", "when a job is due; the key of the run decides who runs it"),
    ("crates/tenure-agent/src/cron/job.rs", "when to check a job again"),
    ("crates/tenure-agent/src/cron/run.rs", "how long a run took, and its time limit"),
    ("crates/tenure/src/commands/cron/run.rs", "when to kill a run that has timed out"),
    ("crates/tenure-reports/src/problems.rs", "when to repeat a check that was denied"),
    ("crates/tenure-daemon/src/copies/problems.rs", "how old the report of problems is"),
    ("crates/tenure-daemon/src/api.rs", "when an instance became late or was lost, for people"),
    ("crates/tenure-daemon/src/api/holds.rs", "a lower bound of how long a caller has waited"),
    ("crates/tenure-daemon/src/context/logins.rs", "which login was not used for the longest time"),
    ("crates/tenure-agent/src/services/remote.rs", "how long a registration has waited"),
    ("crates/tenure-daemon/src/consul/query.rs", "how long a query may still block"),
    ("crates/tenure-daemon/src/copies/catalog.rs", "how old the copy of the service list is"),
    ("crates/tenure-daemon/src/copies/catalog/follow.rs", "the same"),
    ("crates/tenure-daemon/src/copies/catalog/list.rs", "when a caller last used a service"),
    ("crates/tenure-daemon/src/copies/catalog/singles.rs", "the same"),
    ("crates/tenure-daemon/src/copies/catalog/whole.rs", "when a caller last listed all services"),
    ("crates/tenure-daemon/src/copies/history/timeline.rs", "when to read the timeline again"),
    ("crates/tenure-daemon/src/copies/leader_poll.rs", "how old the list of members is"),
    ("crates/tenure-daemon/src/copies/servers.rs", "when a caller last read the members"),
    ("crates/tenure-daemon/src/nodes/partial.rs", "when to drop unused nodes"),
    ("crates/tenure-agent/src/services/late_watch.rs", "when to read the late leases again"),
    ("crates/tenure-client/src/channel/heartbeat.rs", "whether a heartbeat is overdue"),
    ("crates/tenure-client/src/channel/hang_detection.rs", "whether a heartbeat has arrived during a ping"),
    ("crates/tenure-client/src/channel/link.rs", "whether another caller's ping is new enough"),
    ("crates/tenure-client/src/channel/stagger.rs", "when to reconnect"),
    ("crates/tenure-client/src/channel/timeout_backoff.rs", "how long ago an outage was"),
    ("crates/tenure-client/src/channel/home.rs", "when to move to another member"),
    ("crates/tenure-client/src/channel/resumable_stream.rs", "when to send the client's time again"),
    ("crates/tenure-server/src/edge/confirmations.rs", "the time in a heartbeat"),
    ("crates/tenure-server/src/edge/etcd/watch.rs", "the same"),
    ("crates/tenure-server/src/edge/fake.rs", "how long the fake has run"),
    ("crates/tenure-bench/src/fleet.rs", "how long a phase took"),
    ("crates/tenure-daemon/src/copies/index.rs", "lets the indexes of blocking queries grow across restarts"),
    ("crates/tenure-daemon/src/copies/sets.rs", "which copy was not used for the longest time"),
    ("crates/tenure-agent/src/config/expiry.rs", "when an override ends during an outage"),
    ("crates/tenure-agent/src/config/copy_file.rs", "the same, across a restart"),
    ("crates/tenure-agent/src/services/listing/recovery.rs", "how long instances may take to return"),
    ("crates/tenure-daemon/src/copies/catalog/list/preview.rs", "when the last change arrived"),
    ("crates/tenure-daemon/src/xds/feed/clusters.rs", "how long a service has been empty"),
    ("crates/tenure-daemon/src/copies/catalog/list/unconfirmed.rs", "how long an instance has been missing"),
    ("crates/tenure-daemon/src/tasks/missing_instances.rs", "when to probe missing instances"),
    ("crates/tenure-daemon/src/xds/feed/service.rs", "how long to wait for host names"),
    ("crates/tenure-daemon/src/xds/feed/subscriber.rs", "the dates in the versions of xDS"),
    ("crates/tenure-daemon/src/tasks/own_instances.rs", "how long ago an outage ended"),
    ("crates/tenure-daemon/src/tasks/saved_copy/budget.rs", "how much the saved copy may write"),
    ("crates/tenure-daemon/src/tasks/saved_copy/clock.rs", "how old the saved copy is"),
    ("crates/tenure-daemon/src/tasks/saved_copy/restore.rs", "the same at the start"),
    ("crates/tenure-daemon/src/tasks/saved_copy/writer.rs", "when to write the saved copy again"),
    ("crates/tenure-daemon/src/copies/history/lateness.rs", "how long to wait for the event of a late lease"),
    (
        "crates/tenure-daemon/src/consul/external_nodes.rs",
        "how long a write to the catalog has been repeated",
    ),
    ("crates/tenure-daemon/src/http/live.rs", "how long a read took"),
    ("crates/tenure-daemon/src/consul_store/write.rs", "how long a write has been repeated"),
    ("crates/tenure-daemon/src/local.rs", "when the TTL of a check began"),
    ("crates/tenure-daemon/src/local/definition.rs", "the same for a new check"),
    ("crates/tenure-daemon/src/local/edits.rs", "the same after a report"),
    ("crates/tenure-daemon/src/local/saved.rs", "the same across a restart"),
    ("crates/tenure-daemon/src/xds/log.rs", "how many lines were logged in this minute"),
    ("crates/tenure-agent/src/services/health.rs", "how long a check has failed"),
    ("crates/tenure-client/src/channel/activity.rs", "how long a call has been silent"),
    ("crates/tenure-client/src/channel/call_channel/multiplexer.rs", "whether a connection is busy"),
    ("crates/tenure-client/src/channel/call_channel/stream_task.rs", "when a stream is old or silent"),
    ("crates/tenure-client/src/channel/liveness.rs", "how long a stream has been silent"),
    ("crates/tenure-client/src/channel/unary.rs", "when a request times out"),
    ("crates/tenure-client/src/events.rs", "how long a call may still wait for events"),
    ("crates/tenure-server/src/edge/tenure/events/listing.rs", "the same on the server"),
    ("crates/tenure-client/src/os.rs", "the time that a holder counts its lease by"),
    ("crates/tenure-storage/src/checkpoint.rs", "when the next checkpoint is due, and how long one took"),
    ("crates/tenure-server/src/telemetry/audit/line.rs", "the time of a line"),
    ("crates/tenure-server/src/telemetry/clients/rate.rs", "the request rate of a client"),
    ("crates/tenure-server/src/edge/tenure/clients.rs", "how long clients were counted"),
    ("crates/tenure-server/src/telemetry/log_limiter.rs", "how long ago a line was logged"),
    (
        "crates/tenure-server/src/peer/join.rs",
        "how long the members of a cluster are asked who belongs to it",
    ),
    ("crates/tenure-server/src/clock.rs", "the time that goes into Replica::step"),
    ("crates/tenure-server/src/tls.rs", "when the files of certificates were checked for changes"),
    ("crates/tenure-server/src/auth/tokens.rs", "when a token was last renewed by this member"),
    ("crates/tenure-server/src/space/compactor.rs", "how old a revision is, for compaction by time"),
    (
        "crates/tenure-server/src/space/quota_warning.rs",
        "how fast the store grows, and when to repeat the warning",
    ),
    ("crates/tenure-storage/src/log.rs", "how long an fsync took"),
    ("crates/tenure-storage/src/reserve.rs", "how long a piece of a spare file took"),
    ("crates/tenure-server/src/driver.rs", "how long a turn took"),
    ("crates/tenure-server/src/edge.rs", "how long a request took, for the log"),
    ("crates/tenure-server/src/edge/tenure/multiplex/task.rs", "how much of a timeout is left after a wait"),
    (
        "crates/tenure-server/src/listen/guard.rs",
        "how long a client may take to begin, and how fast it floods",
    ),
    ("crates/tenure-server/src/listen.rs", "how long calls may finish when the server stops"),
    ("crates/tenure-server/src/telemetry/logging/format.rs", "the time of a line, for people"),
    ("crates/tenure-server/src/calls.rs", "how long a call took"),
    (
        "crates/tenure-server/src/peer/roster.rs",
        "how long a connection lives on beside another process of the same member",
    ),
    ("crates/tenure-server/src/peer/incoming_snapshot.rs", "how long it took to make a snapshot durable"),
    ("crates/tenure-server/src/peer/round_trip.rs", "how long a member took to answer"),
    ("crates/tenure-server/src/peer/snapshot.rs", "how fast a snapshot is sent, and how long it took"),
    ("crates/tenure-server/src/peer/snapshot/receive.rs", "how long a snapshot took"),
    ("crates/tenure/src/commands/endpoint.rs", "how long an endpoint took to answer"),
    ("crates/tenure/src/commands/lease/watch.rs", "when a change arrived, for people"),
    ("crates/tenure/src/commands/lock/progress.rs", "how long a lock has been held, for people"),
    ("crates/tenure/src/commands/rotate.rs", "the name of a backup"),
    ("crates/tenure/src/print/progress.rs", "when progress was shown the last time"),
    ("crates/tenure-server/src/server.rs", "how long it has been up, and when to say how far a start is"),
    ("crates/tenure-storage/src/storage.rs", "how long a write took"),
];

/// Files that may use `unsafe`.
const UNSAFE: &[(&str, &str)] = &[
    (
        "crates/tenure-storage/src/store.rs",
        "opening a memory map is undefined behaviour if others change the file",
    ),
    ("crates/tenure/src/child/sys.rs", "ignored signals and inherited descriptors have no safe functions"),
    ("crates/tenure/src/os/linux.rs", "real-time signals and code between fork and exec"),
    ("crates/tenure/src/os/linux/reservations.rs", "the allocators need their options before `main`"),
    ("crates/tenure/src/os/portable.rs", "the group and session of any process"),
    ("crates/tenure-storage/src/os/linux.rs", "returning mapped pages and the memory of the C library"),
    ("crates/tenure-daemon/src/os/linux.rs", "the local address of a datagram has no safe functions"),
    ("crates/tenure-client/src/os.rs", "std does not offer the boot clock"),
    ("dev/tenure-testkit/src/os.rs", "it replaces functions of libc"),
    ("crates/tenure/src/memory.rs", "the allocator has a function in C to return memory"),
];

/// Files in the deterministic crates that may use hash tables. They must not iterate over them.
const HASH_TABLES: &[(&str, &str)] = &[(
    "crates/tenure-state/src/lease/index.rs",
    "a lease is found by its id; what goes through all of them takes the slab",
)];

fn module_comment(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    // `foo/tests.rs` contains the tests of `foo.rs`, so it needs no comment.
    for (name, text) in repository.rust().filter(|(name, _)| !name.ends_with("/tests.rs")) {
        let first = text.lines().next().unwrap_or_default();
        if !first.starts_with("//! ") {
            complaints.push(format!("{name}: what is it for? Its first line is not a `//!` comment"));
        }
    }
    complaints
}

#[test]
fn every_file_says_what_it_is_for() {
    judge(
        module_comment,
        &[
            &[("crates/a/src/b.rs", "use std::fs;\n//! Late.\n")],
            &[("crates/a/tests/b.rs", "// Not a module comment.\n")],
            &[("crates/a/src/main.rs", "")],
        ],
        &[("crates/a/src/b.rs", "//! Reads.\n"), ("crates/a/src/b/tests.rs", "use super::*;\n")],
    );
}

/// The number of lines without test modules.
fn length(text: &str) -> usize {
    code_without_tests(text).lines().count()
}

fn lengths(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| !is_test(name)) {
        let lines = length(text);
        match LONGER.iter().find(|(longer, _)| *longer == name) {
            Some((_, max)) if lines > *max => {
                complaints.push(format!("{name}: {lines} lines, and it had {max}"))
            }
            Some(_) if lines <= LINES_MAX => {
                complaints.push(format!("{name}: {lines} lines; take it off the list LONGER"))
            }
            None if lines > LINES_MAX => {
                complaints.push(format!("{name}: {lines} lines, more than {LINES_MAX}; divide it"))
            }
            _ => {}
        }
    }
    for (name, _) in
        LONGER.iter().filter(|(name, _)| repository.has_folder("crates/tenure") && !repository.contains(name))
    {
        complaints.push(format!("{name} is gone; take it off the list LONGER"));
    }
    complaints
}

#[test]
fn no_file_is_too_long() {
    let long = "fn a() {}\n".repeat(LINES_MAX + 1);
    let tested = format!("{}#[cfg(test)]\nmod tests {{\n{long}}}\n", "fn a() {}\n".repeat(LINES_MAX - 2));
    judge(
        lengths,
        &[&[("crates/a/src/b.rs", &long)]],
        &[("crates/a/src/b.rs", &tested), ("crates/a/src/c/tests.rs", &long)],
    );
}

fn unfinished(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust() {
        let code = code(text);
        for mark in ["todo!", "unimplemented!", "dbg!"] {
            if names(&code, mark) {
                complaints.push(format!("{name}: {mark}"));
            }
        }
    }
    complaints
}

#[test]
fn nothing_is_left_unfinished() {
    judge(
        unfinished,
        &[
            &[("crates/a/src/b.rs", "fn a() { todo!() }\n")],
            &[("crates/a/src/b.rs", "fn a() { core::unimplemented!(\"later\") }\n")],
            &[("crates/a/tests/b.rs", "fn a() { dbg!(1); }\n")],
        ],
        &[("crates/a/src/b.rs", "// todo! is refused\nfn a() { my_todo!(\"dbg!\") }\n")],
    );
}

fn bare_unwraps(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| !is_test(name)) {
        let count = code_without_tests(text).matches(".unwrap()").count();
        if count > 0 {
            complaints.push(format!("{name}: {count} bare .unwrap(); .expect(\"why this cannot fail\")"));
        }
    }
    complaints
}

#[test]
fn nothing_is_unwrapped_without_a_word() {
    judge(
        bare_unwraps,
        &[&[("crates/a/src/b.rs", "fn a() {\n    b()\n        .unwrap()\n}\n")]],
        &[
            (
                "crates/a/src/b.rs",
                "// .unwrap()\nfn a() { b().unwrap_or(1) }\n#[cfg(test)]\nmod tests { fn a() { b().unwrap() } }\n",
            ),
            ("crates/a/tests/c.rs", "fn a() { b().unwrap() }\n"),
        ],
    );
}

/// Complains about files that use one of `words` but are not on `list`, and about files on the list that use none.
fn only_listed(repository: &Repository, words: &[&str], list: &[(&str, &str)], what: &str) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| !is_test(name)) {
        let code = code_without_tests(text);
        let named = words.iter().find(|word| names(&code, word));
        let listed = list.iter().any(|(listed, _)| *listed == name);
        match named {
            Some(word) if !listed => complaints.push(format!("{name}: {word}: {what}")),
            None if listed => {
                complaints.push(format!("{name} is listed for {words:?} and names none of them"))
            }
            _ => {}
        }
    }
    complaints
}

fn raft_in_one_file(repository: &Repository) -> Complaints {
    let only = &[
        ("crates/tenure-replica/src/consensus.rs", "consensus"),
        ("crates/tenure-replica/src/consensus/convert.rs", "the library's types"),
        ("crates/tenure-replica/src/consensus/elections.rs", "the library's elections"),
        ("crates/tenure-replica/src/consensus/log.rs", "the library's storage"),
        ("crates/tenure-replica/src/consensus/logging.rs", "the library's logger"),
        ("crates/tenure-replica/src/consensus/notices.rs", "the library's messages"),
        ("crates/tenure-replica/src/consensus/unpersisted.rs", "the library's messages"),
    ];
    only_listed(
        repository,
        &["raft::", "protobuf::", "slog::"],
        only,
        "only the module consensus names the Raft library",
    )
}

#[test]
fn only_consensus_names_the_raft_library() {
    judge(
        raft_in_one_file,
        &[
            &[("crates/tenure-replica/src/lib.rs", "use raft::RawNode;\n")],
            &[("crates/tenure-replica/src/lib.rs", "fn a(b: &::raft::Config) {}\n")],
            &[("crates/tenure-replica/src/consensus.rs", "fn a() {}\n")],
        ],
        &[
            ("crates/tenure-replica/src/consensus.rs", "use raft::RawNode;\n"),
            ("crates/tenure-replica/src/lib.rs", "//! See raft::RawNode.\nuse crate::my_raft::A;\n"),
        ],
    );
}

fn unsafe_in_few_files(repository: &Repository) -> Complaints {
    only_listed(
        repository,
        &["unsafe", "unsafe_code"],
        UNSAFE,
        "only the files in the list UNSAFE of tidy/sources.rs may",
    )
}

#[test]
fn unsafe_code_is_in_the_listed_files_only() {
    judge(
        unsafe_in_few_files,
        &[
            &[("crates/a/src/b.rs", "fn a() { unsafe { b() } }\n")],
            &[("crates/a/src/b.rs", "#![allow(unsafe_code)]\n")],
        ],
        &[
            ("crates/a/src/b.rs", "//! Nothing unsafe.\n"),
            ("crates/tenure-storage/src/store.rs", "unsafe {}\n"),
        ],
    );
}

fn clocks_in_few_files(repository: &Repository) -> Complaints {
    let words = ["Instant::now", "SystemTime::now", "clock_gettime", "UNIX_EPOCH"];
    let what =
        "time comes from clock.rs; to measure only, name the file in the list CLOCKS of tidy/sources.rs";
    only_listed(repository, &words, CLOCKS, what)
}

#[test]
fn only_a_few_files_read_a_clock() {
    judge(
        clocks_in_few_files,
        &[
            &[("crates/tenure-server/src/edge/etcd/kv.rs", "fn a() { let now = Instant::now(); }\n")],
            &[("crates/tenure-replica/src/lib.rs", "fn a() { std::time::SystemTime::now(); }\n")],
            &[("crates/tenure-client/src/os.rs", "fn a() {}\n")],
        ],
        &[
            ("crates/tenure-server/src/a.rs", "//! Not Instant::now.\n"),
            ("crates/a/tests/b.rs", "fn a() { Instant::now(); }\n"),
        ],
    );
}

/// Code for one system is in the module `os`. Syncs go through std, which makes them durable on macOS too.
fn one_system(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| !is_test(name) && name.contains("/src/")) {
        let is_os = name.ends_with("/src/os.rs") || name.contains("/src/os/");
        // The test cluster exists only on Linux, so its roots leave out the whole crate.
        let is_linux_only =
            ["dev/tenure-testkit/src/lib.rs", "dev/tenure-testkit/src/main.rs"].contains(&name);
        let words: &[&str] = if is_os || is_linux_only { &[] } else { &["target_os", "\"/proc"] };
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        for word in words.iter().chain(&["::fsync", "::fdatasync"]).filter(|word| code.contains(**word)) {
            complaints.push(format!("{name}: {word} is not the same on all systems"));
        }
    }
    complaints
}

#[test]
fn code_for_one_system_is_in_one_module() {
    let (read, sync) = ("fn a() { read(\"/proc/stat\") }\n", "fn a() { rustix::fs::fsync(b) }\n");
    judge(
        one_system,
        &[
            &[("crates/a/src/b.rs", read)],
            &[("crates/a/src/b.rs", "#[cfg(target_os = \"linux\")]\nfn a() {}\n")],
            &[("crates/a/src/os/portable.rs", sync)],
        ],
        &[("crates/a/src/os/linux.rs", read), ("crates/a/tests/b.rs", read)],
    );
}

/// Whether the file belongs to the crates without clocks, I/O, threads and randomness.
fn pure(name: &str) -> bool {
    ["crates/tenure-state/src/", "crates/tenure-replica/src/"].iter().any(|folder| name.starts_with(folder))
}

fn no_std(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| name.starts_with("crates/tenure-state/src/")) {
        let code = code_without_tests(text);
        if name == "crates/tenure-state/src/lib.rs" && !code.lines().any(|line| line == "#![no_std]") {
            complaints.push(format!("{name}: #![no_std] is missing"));
        }
        if names(&code, "extern crate std") {
            complaints.push(format!("{name}: extern crate std"));
        }
    }
    complaints
}

#[test]
fn the_state_is_no_std() {
    judge(
        no_std,
        &[
            &[("crates/tenure-state/src/lib.rs", "//! State.\n")],
            &[("crates/tenure-state/src/lib.rs", "//! State.\n#![no_std]\nextern crate std;\n")],
            &[("crates/tenure-state/src/lib.rs", "#![cfg_attr(not(feature = \"std\"), no_std)]\n")],
        ],
        &[("crates/tenure-state/src/lib.rs", "//! State.\n#![no_std]\nextern crate alloc;\n")],
    );
}

fn nothing_waits(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| pure(name)) {
        let code = code(text);
        for word in ["async", ".await", "thread_local!", "static mut"] {
            if names(&code, word) {
                complaints.push(format!("{name}: {word}"));
            }
        }
    }
    complaints
}

#[test]
fn nothing_waits_in_state_or_replica() {
    judge(
        nothing_waits,
        &[
            &[("crates/tenure-replica/src/a.rs", "pub async fn a() {}\n")],
            &[("crates/tenure-state/src/a.rs", "fn a() { b().await }\n")],
            &[("crates/tenure-replica/src/a.rs", "thread_local! { static A: u8 = 1; }\n")],
        ],
        &[
            ("crates/tenure-replica/src/a.rs", "//! Nothing async.\nfn awaits() {}\n"),
            ("crates/tenure-server/src/a.rs", "async fn a() {}\n"),
        ],
    );
}

fn hash_tables(repository: &Repository) -> Complaints {
    let words = ["HashMap", "HashSet", "FxHashMap", "FxHashSet", "HashTable"];
    let mut complaints = Vec::new();
    for (name, text) in repository.rust().filter(|(name, _)| pure(name) && !is_test(name)) {
        let code = code_without_tests(text);
        let listed = HASH_TABLES.iter().any(|(listed, _)| *listed == name);
        if words.iter().any(|word| names(&code, word)) != listed {
            complaints.push(format!("{name}: a hash table's order is no order; BTreeMap, or the list HASH_TABLES of tidy/sources.rs"));
        }
    }
    complaints
}

#[test]
fn order_does_not_come_from_a_hash() {
    judge(
        hash_tables,
        &[
            &[("crates/tenure-replica/src/a.rs", "use rustc_hash::FxHashMap;\n")],
            &[("crates/tenure-state/src/a.rs", "use hashbrown::HashSet;\n")],
        ],
        &[
            ("crates/tenure-state/src/lease/index.rs", "use hashbrown::HashTable;\n"),
            ("crates/tenure-server/src/a.rs", "use std::collections::HashMap;\n"),
        ],
    );
}

fn allowed_with_reason(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in repository.rust() {
        let code = code(text);
        for start in ["#[allow(", "#![allow(", "#[expect(", "#![expect("] {
            for (at, _) in code.match_indices(start) {
                let attribute = &code[at..at + code[at..].find(']').unwrap_or(code.len() - at)];
                if !names(attribute, "reason") {
                    complaints.push(format!("{name}: {attribute}]: without a reason"));
                }
            }
        }
    }
    complaints
}

#[test]
fn a_lint_is_switched_off_with_its_reason() {
    judge(
        allowed_with_reason,
        &[
            &[("crates/a/src/b.rs", "#[allow(dead_code)]\nfn a() {}\n")],
            &[("crates/a/src/b.rs", "#![expect(\n    dead_code,\n)]\n")],
        ],
        &[("crates/a/src/b.rs", "#[expect(\n    dead_code,\n    reason = \"soon\"\n)]\nfn a() {}\n")],
    );
}

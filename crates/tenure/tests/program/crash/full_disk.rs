//! A server on a small file system that fills up. The tests check what still works, what is refused, and that the
//! server recovers when there is space again, both without and after a restart.

use std::{
    future::Future,
    path::Path,
    time::{Duration, Instant},
};

use tenure_client::{Client, ClientError, Delete, Get, Grant, KeepAlive, Put};
use tonic::Code;

use super::in_full;
use crate::harness::{ServerProcess, SmallDisk, block_on, eventually, skip, wait_for};

const HELD: usize = 100;
const HELD_TTL: Duration = Duration::from_secs(10);
/// The guaranteed time until a put succeeds after space was freed.
const SPACE_NOTICED_MAX: Duration = Duration::from_secs(5);

const FLAGS: [&str; 2] = ["--wal-spare-segments=2", "--ballast-bytes=4194304"];

/// Starts a server and waits until it has created its spare segments and its ballast.
fn start(data: &Path) -> (ServerProcess, Client) {
    let mut server = ServerProcess::spawn(data, &FLAGS);
    let client = server.must_serve();
    wait_for("the ballast exists", || data.join("ballast").exists());
    (server, client)
}

fn is_refused_for_space<T>(result: &Result<T, ClientError>) -> bool {
    match result {
        Ok(_) => false,
        Err(ClientError::Server { code: Code::ResourceExhausted, message }) => {
            assert!(message.contains("database space exceeded"), "{message}");
            true
        }
        Err(other) => panic!("{other}"),
    }
}

/// Puts keys until the disk is full. Returns their number.
async fn put_until_refused(client: &Client, prefix: &str) -> usize {
    let value = vec![b'v'; 100_000];
    for number in 0..500 {
        if is_refused_for_space(
            &insist(|| client.put(Put::new(format!("{prefix}{number}"), value.clone()))).await,
        ) {
            return number;
        }
    }
    panic!("50 MB fit on a disk of 32 MB")
}

/// Repeats a small put until it succeeds. Returns how long that took.
async fn put_until_taken(client: &Client) -> Duration {
    let began = Instant::now();
    let put = || client.put(Put::new("small", "v"));
    eventually("the server notices the space", async || !is_refused_for_space(&insist(put).await)).await;
    began.elapsed()
}

async fn count(client: &Client, prefix: &str) -> usize {
    let answer =
        insist(|| client.get(Get::prefix(prefix.to_owned()).keys_only())).await.expect("reads go on");
    answer.kvs.len()
}

async fn alarms(client: &Client) -> String {
    client.status().await.expect("it serves").errors.join(" ")
}

/// Repeats the request while the server reports a stalled disk, which happens on a busy machine.
async fn insist<T, F>(mut ask: impl FnMut() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    eventually("the server is available", async || match ask().await {
        Err(error) if error.is_unavailable() => Err(error),
        other => Ok(other),
    })
    .await
}

/// Grants a lease with a key of this name.
async fn lease(client: &Client, key: &str, ttl: Duration) -> Grant {
    let grant = insist(|| client.grant(ttl)).await.expect("there is space");
    insist(|| client.put(Put::new(key.to_owned(), "v").lease(grant.id))).await.expect("there is space");
    grant
}

#[test]
fn a_full_disk_costs_no_lease_and_is_over_as_soon_as_there_is_space() {
    let Some(disk) = SmallDisk::mount() else {
        return skip("no file system can be mounted here");
    };
    let full_for = Duration::from_secs(if in_full() { 60 } else { 4 });
    let (mut server, client) = start(&disk.root().join("data"));
    block_on(async {
        let mut held = Vec::new();
        for number in 0..HELD {
            held.push(client.hold(&lease(&client, &format!("held/{number}"), HELD_TTL).await, None));
        }
        let doomed = lease(&client, "doomed", Duration::from_secs(1_000)).await.id;
        lease(&client, "ending", full_for / 2).await;
        disk.fill(3 << 19);
        let bulk = put_until_refused(&client, "bulk/").await;
        // The size of two spare segments of 1 MiB and the ballast.
        let said = server.find("the disk is full").unwrap_or_else(|| panic!("{}", server.log()));
        assert!(said.contains("enough_bytes=6291456"), "{said}");
        eventually("the alarm is on", async || {
            let is_on = alarms(&client).await.contains("alarm:NOSPACE");
            if !is_on {
                // A checkpoint has just freed a part of the log. Fill that space too.
                disk.fill(1 << 19);
                put_until_refused(&client, "more/0/").await;
            }
            is_on
        })
        .await;

        let began = Instant::now();
        let (mut rounds, mut refused) = (0, 0);
        // On a busy machine, few rounds fit into this time, and two or three prove nothing.
        while began.elapsed() < full_for || rounds < 10 {
            rounds += 1;
            // The renewals fill log segments, so the log needs new segments while the disk is full.
            for lease in &held {
                insist(|| client.keep_alive_once(lease.id())).await.expect("renewals go on");
            }
            for lease in &held {
                assert!(lease.is_held(), "{}: {:?}", lease.id(), lease.hold());
            }
            assert_eq!(count(&client, "held/").await, HELD, "keys of living leases are gone");
            if is_refused_for_space(&insist(|| client.put(Put::new("small", "v"))).await) {
                refused += 1;
            } else {
                // A checkpoint freed a part of the log. Fill that space too.
                disk.fill(1 << 19);
                put_until_refused(&client, &format!("more/{rounds}/")).await;
            }
            if rounds == 2 {
                insist(|| client.revoke(doomed)).await.expect("revokes go on");
                assert_eq!(count(&client, "doomed").await, 0);
                insist(|| client.delete(Delete::key("bulk/0"))).await.expect("deletes go on");
                assert_eq!(count(&client, "bulk/").await, bulk - 1);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        eventually("a lease expires", async || count(&client, "ending").await == 0).await;
        assert!(server.is_running(), "{}", server.log());
        assert!(2 * refused > rounds, "full in {refused} of {rounds} rounds: {}", server.log());

        disk.give_back();
        let noticed = put_until_taken(&client).await;
        println!("{rounds} rounds on a full disk; a put was taken {noticed:?} after there was space");
        // The time is only checked in the full run, where no other tests run at the same time.
        assert!(!in_full() || noticed < SPACE_NOTICED_MAX, "{noticed:?}");
        assert_eq!(alarms(&client).await, "");
        assert_eq!(count(&client, "held/").await, HELD);
        assert!(held.iter().all(KeepAlive::is_held));
    });
    assert!(server.is_running());
}

#[test]
fn the_alarm_of_a_full_disk_does_not_outlive_it_in_the_next_process() {
    let Some(disk) = SmallDisk::mount() else {
        return skip("no file system can be mounted here");
    };
    let data = disk.root().join("data");
    let (server, client) = start(&data);
    block_on(async {
        disk.fill(1 << 20);
        put_until_refused(&client, "bulk/").await;
        server.kill();
        // The disk is still almost full. The spare segments and the ballast make room for the start.
        let mut server = ServerProcess::spawn(&data, &FLAGS);
        let client = server.must_serve();
        count(&client, "bulk/").await;
        server.kill();
        disk.give_back();
        let mut server = ServerProcess::spawn(&data, &FLAGS);
        let client = server.must_serve();
        put_until_taken(&client).await;
        assert_eq!(alarms(&client).await, "");
    });
}

/// XFS refuses some operations that need no space, such as allocating the blocks that a file has.
#[test]
fn a_server_runs_and_starts_on_an_xfs_without_a_free_block() {
    let Some(disk) = SmallDisk::mount_xfs() else {
        return skip("no XFS can be mounted here");
    };
    let data = disk.root().join("data");
    let (server, client) = start(&data);
    block_on(async {
        let held = lease(&client, "held", Duration::from_secs(1_000)).await.id;
        let check = async |client: &Client, key: &'static str| {
            insist(|| client.keep_alive_once(held)).await.expect("renewals go on");
            insist(|| client.delete(Delete::key(key))).await.expect("deletes go on");
            assert_eq!([count(client, "held").await, count(client, key).await], [1, 0]);
        };
        for key in ["first", "second"] {
            insist(|| client.put(Put::new(key, "v"))).await.expect("there is space");
        }
        disk.fill_completely();
        server.kill();
        let mut server = ServerProcess::spawn(&data, &FLAGS);
        let client = server.must_serve();
        check(&client, "first").await;
        disk.fill_completely();
        put_until_refused(&client, "bulk/").await;
        check(&client, "second").await;
        disk.give_back();
        put_until_taken(&client).await;
        assert!(server.is_running(), "{}", server.log());
    });
}

#[test]
fn a_file_system_that_reports_no_size_is_not_full() {
    let Some(disk) = SmallDisk::mount_ramfs() else {
        return skip("no ramfs can be mounted here");
    };
    let (server, client) = start(&disk.root().join("data"));
    block_on(insist(|| client.put(Put::new("k", "v")))).expect("there is space");
    assert!(!server.log().contains("does not fit the disk"), "{}", server.log());
}

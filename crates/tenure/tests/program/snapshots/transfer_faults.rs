//! Problems while a leader sends a snapshot to a member: slow, interrupted and stalled connections, and a full disk.

use super::{LARGE, OVERFLOW_WRITE_COUNT, RECEIVED, SHORT_LOG, steps::TRANSFER_TIME_MAX};
use crate::harness::{Cluster, Member, SmallDisk, block_on, eventually_within, skip};

/// A busy machine cannot delay a heartbeat this long. Only a heartbeat that waits behind a snapshot can time out.
const SLOW_ELECTIONS: [&str; 2] = ["--heartbeat-interval=300", "--election-timeout=3000"];
/// Size of the data that remains after the history of a test is compacted.
const LEFT_BYTES: u64 = 200 * LARGE as u64;

fn settings() -> Vec<&'static str> {
    [&SHORT_LOG[..], &SLOW_ELECTIONS].concat()
}

/// Writes so much that a stopped member needs a snapshot. [`LEFT_BYTES`] remain after the compaction.
async fn write_much(cluster: &Cluster, away: Option<usize>) {
    let last = cluster.put_many("late", OVERFLOW_WRITE_COUNT, LARGE).await;
    cluster.compact(away, last).await;
    cluster.checkpoint(away).await;
}

async fn received(cluster: &Cluster, place: usize) -> bool {
    cluster.members[place].status().await.is_some() && cluster.members[place].metric(RECEIVED).await >= 1.0
}

#[test]
fn a_follower_on_a_slow_link_gets_its_snapshot_and_hears_the_leader_all_the_time() {
    block_on(async {
        let (slow, proxy) = Member::behind_proxy("slow");
        let mut cluster = Cluster::start_of(vec![Member::new("n1"), Member::new("n2"), slow], &settings());
        // Make sure that the slow member is not the leader.
        let slow = 2;
        while cluster.leader() == slow {
            cluster.kill(slow);
            cluster.leader();
            cluster.start_again(slow).await;
        }
        cluster.put_many("early", 200, 100).await;
        cluster.stop(slow);
        write_much(&cluster, Some(slow)).await;
        // In the full run, the transfer takes longer than the timeout for a stalled transfer.
        proxy.slow_down(if crate::harness::in_full("TENURE_CLUSTER") { 300 << 10 } else { 2 << 20 });
        let leader = cluster.leader();
        let term = cluster.members[leader].status().await.expect("it serves").raft_term;
        cluster.start_again(slow).await;
        let mut puts = 0;
        eventually_within(TRANSFER_TIME_MAX, "it has the snapshot", async || {
            // The other members still accept writes.
            cluster.put_elsewhere(slow, "meanwhile", 10, 100).await;
            puts += 1;
            received(&cluster, slow).await
        })
        .await;
        assert!(puts > 1, "it came at once");
        cluster.wait_until_equal().await;
        let status = cluster.members[slow].status().await.expect("it serves");
        assert_eq!(status.raft_term, term, "somebody asked to be elected: {}", cluster.log(slow));
        for line in ["lost the connection while", "lost the connection of a member"] {
            assert!(!cluster.log(slow).contains(line), "{}", cluster.log(slow));
        }
    });
}

#[test]
fn an_interrupted_snapshot_transfer_resumes() {
    block_on(async {
        let mut cluster = Cluster::start_durable(1, &settings());
        write_much(&cluster, None).await;
        let (new, proxy) = Member::behind_proxy("new");
        proxy.slow_down(4 << 20);
        let new = cluster.add_learner(new);
        let cuts = 2;
        for cut in 1..=cuts {
            let enough = async || proxy.passed_bytes() > cut * LEFT_BYTES / (cuts + 1);
            eventually_within(TRANSFER_TIME_MAX, "so much of it went there", enough).await;
            proxy.cut();
        }
        eventually_within(TRANSFER_TIME_MAX, "it has the snapshot", async || received(&cluster, new).await)
            .await;
        // If each interruption restarted the transfer, it would take about twice as many bytes.
        let passed = proxy.passed_bytes();
        assert!(passed >= LEFT_BYTES, "{passed} bytes");
        assert!(passed < LEFT_BYTES + LEFT_BYTES / 4, "{passed} bytes: {}", cluster.log(new));
        assert!(cluster.log(new).contains("resumed receiving a snapshot"));
        // The member can be promoted, so it has reported that the snapshot is complete.
        cluster.promote(new);
        proxy.cut();
        cluster.put_many("on", 50, 100).await;
        cluster.wait_until_equal().await;
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn a_stalled_snapshot_transfer_times_out_and_resumes() {
    block_on(async {
        let mut cluster = Cluster::start_durable(1, &settings());
        write_much(&cluster, None).await;
        let (new, proxy) = Member::behind_proxy("new");
        proxy.slow_down(2 << 20);
        let new = cluster.add_learner(new);
        eventually_within(TRANSFER_TIME_MAX, "half of it went there", async || {
            proxy.passed_bytes() > LEFT_BYTES / 2
        })
        .await;
        proxy.set_paused(true);
        let broke = "lost the connection while sending a snapshot";
        eventually_within(TRANSFER_TIME_MAX, "the leader notices", async || cluster.log(0).contains(broke))
            .await;
        // The leader still accepts writes.
        cluster.put_elsewhere(new, "meanwhile", 50, 100).await;
        proxy.set_paused(false);
        eventually_within(TRANSFER_TIME_MAX, "it has the snapshot", async || received(&cluster, new).await)
            .await;
        cluster.promote(new);
        cluster.wait_until_equal().await;
    });
}

#[test]
fn a_follower_with_a_full_disk_keeps_its_data_and_gets_the_snapshot_later() {
    block_on(async {
        let Some(disk) = SmallDisk::mount() else {
            return skip("no file system can be mounted here");
        };
        let small = Member::with_data_dir("small", disk.root().join("data"));
        let mut cluster = Cluster::start_of(vec![Member::new("n1"), Member::new("n2"), small], &settings());
        let small = 2;
        let early = cluster.put_many("early", 200, 100).await;
        cluster.wait_until_equal().await;
        cluster.stop(small);
        write_much(&cluster, Some(small)).await;
        // The member has space for its log, but not for a snapshot.
        disk.fill(LEFT_BYTES / 2);
        let term = cluster.members[cluster.leader()].status().await.expect("it serves").raft_term;
        cluster.start_again(small).await;
        let full = "refused a snapshot: ";
        eventually_within(TRANSFER_TIME_MAX, "it says so more than once", async || {
            cluster
                .log(small)
                .lines()
                .filter(|line| line.contains(full) && line.contains("disk is full"))
                .count()
                > 1
        })
        .await;
        // The member keeps its old data, and the others still accept writes.
        let kept = cluster.count_here(small, "early/").await;
        assert_eq!(kept, 200);
        let revision =
            cluster.members[small].status().await.expect("it serves").header.expect("a header").revision;
        assert_eq!(revision, early);
        cluster.put_elsewhere(small, "meanwhile", 50, 100).await;
        let leader = cluster.leader();
        assert_ne!(leader, small);
        assert_eq!(cluster.members[leader].status().await.expect("it serves").raft_term, term);
        disk.give_back();
        eventually_within(TRANSFER_TIME_MAX, "it has the snapshot", async || received(&cluster, small).await)
            .await;
        cluster.wait_until_equal().await;
        // Stop the members before the file system is unmounted.
        drop(cluster);
    });
}

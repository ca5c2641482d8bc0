//! Readers of a configuration set, and scheduled jobs, while there is no server.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use tenure_agent::config::{Author, ConfigSet, Latest, Reader, key_ranges};
use tenure_agent::cron::{Job, Missed, Schedule};
use tenure_client::Options;
use tenure_testkit::{LONG_TIMEOUT, TestCluster, eventually, simulate};
use tokio::time::timeout;

async fn wait(reader: &mut Reader, is_it: impl Fn(&Latest) -> bool) -> Latest {
    timeout(LONG_TIMEOUT, async {
        while !is_it(&reader.latest()) {
            reader.changed().await;
        }
    })
    .await
    .unwrap_or_else(|_| panic!("it never comes: {:?}", reader.latest()));
    reader.latest()
}

async fn set_workers(cluster: &TestCluster, count: u32) {
    let set = ConfigSet::new(&cluster.admin(), "shop").expect("a name");
    set.put(&Author::default(), "workers", count.into()).await.expect("it is published");
}

#[test]
fn the_last_copy_stays_while_there_is_no_server() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        set_workers(&cluster, 8).await;
        let copy = PathBuf::from("copy.json");
        let set = ConfigSet::new(&cluster.patient_client("a"), "shop").expect("a name");
        let mut reader = set.follow(Some(&copy)).await.expect("it exists");
        cluster.kill("m1");
        let latest = wait(&mut reader, |latest| latest.problem().is_some()).await;
        assert_eq!(latest.get::<u32>("workers").expect("a number"), Some(8));
        // Simulated time passes only while tasks wait.
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert!(reader.latest().age() > Duration::ZERO);

        // A new process starts with the copy.
        let impatient = Options { request_timeout: Duration::from_secs(2), ..Options::default() };
        let client = cluster.client_with("a", cluster.members(), impatient);
        let set = ConfigSet::new(&client, "shop").expect("a name");
        assert!(set.follow(Some(&PathBuf::from("none.json"))).await.is_err());
        let mut second = set.follow(Some(&copy)).await.expect("there is a copy");
        assert_eq!(second.latest().get::<u32>("workers").expect("a number"), Some(8));
        assert!(second.latest().problem().is_some());

        cluster.restart("m1");
        cluster.wait_until_serving().await;
        set_workers(&cluster, 9).await;
        for reader in [&mut reader, &mut second] {
            let is_new = |latest: &Latest| latest.get::<u32>("workers").expect("a number") == Some(9);
            assert_eq!(wait(reader, is_new).await.problem(), None);
        }
        let saved: serde_json::Value =
            serde_json::from_slice(&fs::read(copy).expect("it exists")).expect("JSON");
        assert_eq!(saved, json!({"workers": 9}));
    });
}

/// The new cluster has the same ID, and revisions that the watch has already passed.
#[test]
fn a_reader_notices_replaced_data_and_a_deleted_copy() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        for workers in [6, 7, 8] {
            set_workers(&cluster, workers).await;
        }
        let copy = PathBuf::from("copy.json");
        let set = ConfigSet::new(&cluster.patient_client("a"), "shop").expect("a name");
        let mut reader = set.follow(Some(&copy)).await.expect("it exists");
        fs::remove_file(&copy).expect("it exists");
        eventually("the copy is back", async || copy.exists()).await;
        cluster.replace_data();
        cluster.wait_until_serving().await;
        set_workers(&cluster, 1).await;
        wait(&mut reader, |latest| latest.items["workers"] == 1).await;
    });
}

/// Once it reported each failed attempt, and callers that reacted to the report started the next one at once.
#[test]
fn an_outage_is_reported_once() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let schedule = Schedule::parse("* * * * * *", "UTC").expect("a schedule");
        let mut job = Job::open(&cluster.patient_client("a"), "tick", schedule, Missed::Skip, "a")
            .await
            .expect("it runs");
        cluster.kill("m1");
        let mut outage = job.outage();
        let mut reports = 0;
        let _ = timeout(Duration::from_secs(3), async {
            loop {
                tokio::select! {
                    biased;
                    _ = outage.changed() => reports += 1,
                    run = job.next() => drop(run.expect("it waits")),
                }
            }
        })
        .await;
        assert!(reports <= 1, "{reports} reports");
    });
}

#[test]
fn a_reader_with_a_password_starts_from_its_copy_and_logs_in_later() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        set_workers(&cluster, 8).await;
        let login = cluster.add_user("ann", key_ranges(Some("shop")).unwrap()).await;
        let copy = PathBuf::from("copy.json");
        for cut_off in [TestCluster::refuse, TestCluster::partition] {
            fs::write(&copy, r#"{"workers": 4}"#).unwrap();
            let client = cluster.client("a").with_login(login.clone()).unwrap();
            cut_off(&cluster, "a");
            let mut reader = ConfigSet::new(&client, "shop").unwrap().follow(Some(&copy)).await.unwrap();
            assert_eq!(reader.latest().items["workers"], 4);
            cluster.heal("a");
            assert_eq!(wait(&mut reader, |latest| latest.problem().is_none()).await.items["workers"], 8);
        }
    });
}

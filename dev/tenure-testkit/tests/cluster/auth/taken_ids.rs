//! A user who takes the ID of a lease blocks no job and no service of another user.

use std::time::{Duration, SystemTime};

use serde_json::json;
use tenure_agent::cron::{Job, Missed, Schedule};
use tenure_agent::services::{Service, Services};
use tenure_client::leases::{KeyValue, NewLease};
use tenure_client::{Client, Get, KeyRange, LeaseId, Login, Options, Put};
use tenure_testkit::{TestCluster, eventually, in_time, simulate};

/// `ann` runs jobs and services, and `guest` may only use its own keys.
async fn start() -> TestCluster {
    let cluster = TestCluster::start(1).await;
    cluster.add_user("ann", ["/cron", "/services/", "/maintenance/"].map(KeyRange::prefix)).await;
    cluster.add_user("guest", [KeyRange::one("guest")]).await;
    cluster
}

/// Ends a lease, and lets the guest grant one with its ID. Nobody else can attach a key to a lease that has the guest's.
async fn take(cluster: &TestCluster, id: LeaseId, has_key: bool) {
    let (root, guest) = (cluster.admin(), cluster.user("guest"));
    root.revoke(id).await.expect("it exists");
    let keys = has_key.then(|| KeyValue { key: "guest".into(), value: "v".into() }).into_iter().collect();
    guest
        .grant_lease(NewLease { id: id.0, ttl_ms: 3_600_000, keys, ..NewLease::default() })
        .await
        .expect("it is free");
}

async fn lease_of(client: &Client, key: &str) -> LeaseId {
    let found = async || client.get(Get::key(key.to_owned())).await.ok()?.kvs.pop();
    LeaseId(eventually(&format!("{key} exists"), found).await.lease)
}

async fn open(client: &Client, every: &str) -> Job {
    let schedule = Schedule::parse(every, "UTC").expect("a schedule");
    Job::open(client, "tick", schedule, Missed::Run, "a").await.expect("it opens")
}

/// Returns the day, the key and the lease of the next run.
async fn next(job: &mut Job, client: &Client) -> (i64, String, LeaseId) {
    let time = in_time("the job runs", job.next()).await.expect("it exists").scheduled();
    let key = format!("/cron/tick/{time}");
    let lease = lease_of(client, &key).await;
    (time / 86_400, key, lease)
}

#[test]
fn a_job_uses_only_leases_that_its_runners_have_granted() {
    simulate(async || {
        let cluster = start().await;
        let ann = cluster.user("ann");
        let mut job = open(&ann, "* * * * * *").await;
        let (day, _, first) = next(&mut job, &ann).await;
        let mut job = open(&ann, "* * * * * *").await;
        let (same_day, _, second) = next(&mut job, &ann).await;
        assert_eq!(first == second, day == same_day, "the runners share one lease a day");

        take(&cluster, second, true).await;
        let (_, key, third) = next(&mut job, &ann).await;
        // An older runner attaches its run to the guest's lease, which the guest lets expire early.
        take(&cluster, third, false).await;
        ann.put(Put::new(key.clone(), "{}").lease(third)).await.expect("it has no other keys");
        let last: i64 = key.trim_start_matches("/cron/tick/").parse().expect("a time");
        let entry = json!({"every": "* * * * * *", "zone": "UTC", "last": last});
        ann.put(Put::new("/cron-jobs/tick", entry.to_string())).await.expect("written");
        assert_ne!(next(&mut job, &ann).await.2, third);
    });
}

#[test]
fn a_runner_with_another_schedule_does_not_live_on_in_a_foreign_lease() {
    simulate(async || {
        let cluster = start().await;
        let ann = cluster.user("ann");
        let mut job = open(&ann, "* * * * * *").await;
        let session = ann.grant(Duration::from_secs(600)).await.expect("granted").id;
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("a date").as_secs();
        let (every, zone) = ("0 0 1 1 *", "UTC");
        let later = json!({"host": "b", "every": every, "zone": zone, "session": session.to_string(), "revision": 1 << 30});
        let entry = json!({"every": every, "zone": zone, "last": now, "runners": [later]});
        ann.put(Put::new("/cron-jobs/tick", entry.to_string())).await.expect("written");
        take(&cluster, session, false).await;
        next(&mut job, &ann).await;
    });
}

#[test]
fn a_service_whose_lease_was_taken_gets_another() {
    simulate(async || {
        let cluster = start().await;
        let (ann, key) = (cluster.user("ann"), "/services/web/a");
        let service = Service { id: Some("a".into()), ..Service::new("web", "host:80") };
        let services = Services::new(cluster.user("ann"));
        let register = async move { services.register(service) };
        let _registration = cluster.spawn("ann", register).await.expect("no panic").expect("valid");
        for has_key in [false, true] {
            let old = lease_of(&ann, key).await;
            // The registration notices nothing meanwhile.
            cluster.pause("ann");
            take(&cluster, old, has_key).await;
            cluster.resume("ann");
            assert_ne!(lease_of(&ann, key).await, old);
        }
    });
}

#[test]
fn an_agent_does_not_resume_a_lease_that_was_taken() {
    simulate(async || {
        let cluster = start().await;
        let endpoints = cluster.endpoints("a", cluster.members());
        let client = move || {
            let client = Client::new(&endpoints, Options::default()).expect("endpoints");
            client.with_login(Login::password("ann", "ann")).expect("a login")
        };
        let agent = cluster.launch_agent("a", client, |_| {});
        agent.wait_until_healthy().await;
        agent.put("/v1/agent/service/register", json!({"Name": "web", "ID": "1", "Port": 80})).await.ok();
        let (ann, key) = (cluster.user("ann"), "/services/web/1@a");
        let old = lease_of(&ann, key).await;
        cluster.kill("a");
        take(&cluster, old, false).await;
        cluster.restart("a");
        assert_ne!(lease_of(&ann, key).await, old);
    });
}

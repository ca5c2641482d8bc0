//! A user who takes the ID of a lease blocks no job and no service of another user.

use std::time::SystemTime;

use serde_json::json;
use tenure_agent::{
    cron::{Job, Missed, Schedule},
    services::{Service, Services},
};
use tenure_client::{
    Client, Get, LeaseId, Put,
    leases::{KeyValue, NewLease},
};

use super::{start_with_users, words};
use crate::harness::{Agent, Endpoints, Server, block_on, eventually, in_time};

/// `ann` runs jobs and services, and `guest` may only use its own keys.
fn start() -> Server {
    let server = start_with_users(&[], &["/cron", "/services/", "/maintenance/"]);
    for line in
        ["role add guest", "role grant-permission guest readwrite guest", "user add guest:guest --role guest"]
    {
        server.user("root").done(&words(line));
    }
    server
}

/// Ends a lease, and lets the guest grant one with its ID. Nobody else can attach a key to a lease that has the guest's.
async fn take(server: &Server, id: LeaseId, has_key: bool) {
    let (root, guest) = (server.user("root").client(), server.user("guest").client());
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
    let server = start();
    block_on(async {
        let ann = server.user("ann").client();
        let mut job = open(&ann, "* * * * * *").await;
        let (day, _, first) = next(&mut job, &ann).await;
        let mut job = open(&ann, "* * * * * *").await;
        let (same_day, _, second) = next(&mut job, &ann).await;
        assert_eq!(first == second, day == same_day, "the runners share one lease a day");

        take(&server, second, true).await;
        let (_, key, third) = next(&mut job, &ann).await;
        // An older runner attaches its run to the guest's lease, which the guest lets expire early.
        take(&server, third, false).await;
        ann.put(Put::new(key.clone(), "{}").lease(third)).await.expect("it has no other keys");
        let last: i64 = key.trim_start_matches("/cron/tick/").parse().expect("a time");
        let entry = json!({"every": "* * * * * *", "zone": "UTC", "last": last});
        ann.put(Put::new("/cron-jobs/tick", entry.to_string())).await.expect("written");
        assert_ne!(next(&mut job, &ann).await.2, third);
    });
}

#[test]
fn a_runner_with_another_schedule_does_not_live_on_in_a_foreign_lease() {
    let server = start();
    block_on(async {
        let ann = server.user("ann").client();
        let mut job = open(&ann, "* * * * * *").await;
        let session = ann.grant(std::time::Duration::from_secs(600)).await.expect("granted").id;
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("a date").as_secs();
        let (every, zone) = ("0 0 1 1 *", "UTC");
        let later = json!({"host": "b", "every": every, "zone": zone, "session": session.to_string(), "revision": 1 << 30});
        let entry = json!({"every": every, "zone": zone, "last": now, "runners": [later]});
        ann.put(Put::new("/cron-jobs/tick", entry.to_string())).await.expect("written");
        take(&server, session, false).await;
        next(&mut job, &ann).await;
    });
}

#[test]
fn a_service_whose_lease_was_taken_gets_another() {
    let server = start();
    block_on(async {
        let (ann, key) = (server.user("ann").client(), "/services/web/a");
        let service = Service { id: Some("a".into()), ..Service::new("web", "host:80") };
        let _registration = Services::new(ann.clone()).register(service).expect("valid");
        for has_key in [false, true] {
            let old = lease_of(&ann, key).await;
            // The registration runs on this thread, so it notices nothing meanwhile.
            server.user("root").done(&["lease", "revoke", &old.to_string()]);
            server.user("guest").done(&["lease", "grant", "1h", "--id", &old.to_string()]);
            if has_key {
                server.user("guest").done(&["put", "guest", "v", "--lease", &old.to_string()]);
            }
            assert_ne!(lease_of(&ann, key).await, old);
        }
    });
}

#[test]
fn an_agent_does_not_resume_a_lease_that_was_taken() {
    let server = start();
    let mut agent = Agent::start(&server.user("ann"), &[]);
    agent.put("/v1/agent/service/register", json!({"Name": "web", "ID": "1", "Port": 80})).ok();
    block_on(async {
        let (ann, key) = (server.user("ann").client(), "/services/web/1@a");
        let old = lease_of(&ann, key).await;
        agent.process.kill();
        take(&server, old, false).await;
        agent.restart();
        assert_ne!(lease_of(&ann, key).await, old);
    });
}

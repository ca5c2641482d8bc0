//! Workers of pools, with the real balancer. The crate `tenure-pool` tests its decisions, and `search.rs` tests pools under all faults.

mod agent;
mod snowflakes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tenure_client::pool::{JoinPoolRequest, ReleaseSlotsRequest, Slot, SlotToken, WorkerOptions, key_range};
use tenure_client::{Client, Delete, Get, KeyRange, LockError, Put, StopSignal};
use tenure_reports::{pools, problems};
use tenure_testkit::{SMALL_QUOTA, TestCluster, eventually, simulate};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// A worker of the pool `a`.
struct Worker {
    state: Rc<State>,
    task: JoinHandle<Result<(), LockError>>,
}

#[derive(Default)]
struct State {
    /// The token of each slot whose work runs.
    held: RefCell<BTreeMap<u32, i64>>,
    start_count: Cell<usize>,
    hangs: Cell<bool>,
    shutdown: Notify,
}

impl Worker {
    fn start(cluster: &TestCluster, host: &'static str, options: WorkerOptions) -> Worker {
        let state = Rc::<State>::default();
        let shared = Rc::clone(&state);
        let task = cluster.spawn(host, async move {
            let work = async |slot: Slot, stop: StopSignal| {
                shared.held.borrow_mut().insert(slot.number(), slot.token());
                shared.start_count.update(|count| count + 1);
                stop.wait().await;
                while shared.hangs.get() {
                    sleep(SECOND).await;
                }
                shared.held.borrow_mut().remove(&slot.number());
            };
            options.run_until(shared.shutdown.notified(), work).await
        });
        Worker { state, task }
    }

    fn named(cluster: &TestCluster, host: &'static str, slot_count: u32) -> Worker {
        Worker::start(cluster, host, options(&cluster.client(host)).slots(slot_count).name(host))
    }

    fn held(&self) -> BTreeMap<u32, i64> {
        self.state.held.borrow().clone()
    }

    async fn wait_for(&self, count: usize) {
        eventually(&format!("it has {count} slots"), async || self.state.held.borrow().len() == count).await;
    }

    async fn stop(self) {
        self.state.shutdown.notify_one();
        self.task.await.expect("no panic").expect("a clean stop");
    }
}

fn options(client: &Client) -> WorkerOptions {
    client.session("worker").pool("a")
}

async fn two_workers(cluster: &TestCluster) -> [Worker; 2] {
    let workers = ["one", "two"].map(|host| Worker::named(cluster, host, 4));
    for worker in &workers {
        worker.wait_for(2).await;
    }
    sleep(SECOND).await;
    workers
}

async fn problem_texts(cluster: &TestCluster) -> Vec<String> {
    let report = problems::read(&cluster.admin()).await;
    report
        .problems
        .into_iter()
        .filter(|problem| problem.kind.starts_with("slot"))
        .map(|problem| problem.text)
        .collect()
}

#[test]
fn a_failover_moves_no_slot_and_the_new_leader_goes_on() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let [one, two] = two_workers(&cluster).await;
        let before = [one.held(), two.held()];
        let leader = cluster.leader().await;
        cluster.kill(leader);
        sleep(30 * SECOND).await;
        cluster.restart(leader);
        sleep(5 * SECOND).await;
        cluster.pause(cluster.leader().await);
        sleep(30 * SECOND).await;
        assert_eq!([one.held(), two.held()], before);
        two.stop().await;
        one.wait_for(4).await;
    });
}

#[test]
fn an_idle_pool_causes_only_renewals() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let _workers = two_workers(&cluster).await;
        let revision = async || cluster.admin().get(Get::key("any")).await.unwrap().header.unwrap().revision;
        let before = revision().await;
        let call_count = async || cluster.metric(cluster.members()[0], "grpc_server_started_total{").await;
        sleep(10 * SECOND).await;
        let calls_before = call_count().await;
        sleep(300 * SECOND).await;
        assert_eq!((call_count().await, revision().await), (calls_before, before));
    });
}

#[test]
fn slots_wait_for_the_return_delay_also_across_a_failover() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let [one, two] = two_workers(&cluster).await;
        cluster.admin().set_pool("a", None, Some(60 * SECOND)).await.unwrap();
        sleep(SECOND).await;
        let (slots, start_count) = (one.held(), two.state.start_count.get());
        cluster.kill("one");
        let returned = Worker::start(&cluster, "three", options(&cluster.client("three")).name("one"));
        sleep(5 * SECOND).await;
        assert!(returned.held().is_empty(), "the old claims have not ended");
        returned.wait_for(2).await;
        assert!(returned.held().keys().eq(slots.keys()));

        returned.stop().await;
        let left_at = Instant::now();
        cluster.kill(cluster.leader().await);
        sleep(20 * SECOND).await;
        assert_eq!(problem_texts(&cluster).await, ["2 of 4 slots of pool a wait for a worker that has left"]);
        assert_eq!(two.state.start_count.get(), start_count);
        sleep(30 * SECOND).await;
        two.wait_for(4).await;
        assert!((60..65).contains(&left_at.elapsed().as_secs()), "{:?}", left_at.elapsed());
    });
}

#[test]
fn problems_name_unheld_slots_and_workers_that_do_not_stop() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let ids =
            Worker::start(&cluster, "ids", cluster.client("ids").session("ids").pool("ids").slots(9).one());
        ids.wait_for(1).await;
        let one = Worker::named(&cluster, "one", 4);
        one.wait_for(4).await;
        one.state.hangs.set(true);
        let two = Worker::named(&cluster, "two", 4);
        sleep(5 * SECOND).await;
        assert_eq!(problem_texts(&cluster).await, [""; 0]);
        sleep(10 * SECOND).await;
        let [stuck] = &problem_texts(&cluster).await[..] else { panic!("one problem") };
        assert!(stuck.ends_with("of pool a has not stopped its work on slot 2 and 1 more"), "{stuck}");

        one.state.hangs.set(false);
        one.stop().await;
        two.stop().await;
        assert_eq!(problem_texts(&cluster).await, ["pool a has no worker, so 4 of 4 slots have no holder"]);
        pools::remove(&cluster.admin(), "a").await.unwrap();
        assert_eq!(problem_texts(&cluster).await, [""; 0]);
    });
}

#[test]
fn work_that_outlasts_the_close_timeout_keeps_its_slot_for_the_ttl() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let [one, two] = two_workers(&cluster).await;
        one.state.hangs.set(true);
        one.state.shutdown.notify_one();
        assert!(matches!(one.task.await.unwrap(), Err(LockError::Lost(_))));
        sleep(5 * SECOND).await;
        assert_eq!(two.held().len(), 2);
        two.wait_for(4).await;
    });
}

#[test]
fn a_full_store_keeps_the_holders_and_lets_them_leave() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let [one, two] = two_workers(&cluster).await;
        let before = one.held();
        cluster.fill_store().await;
        let three = Worker::named(&cluster, "three", 4);
        two.stop().await;
        sleep(30 * SECOND).await;
        assert_eq!(one.held(), before);
        assert_eq!(problem_texts(&cluster).await, ["2 of 4 slots of pool a have no holder"]);
        assert_eq!(cluster.log(cluster.members()[0]).matches("cannot assign the slots").count(), 1);
        cluster.free_store().await;
        three.wait_for(2).await;
    });
}

#[test]
fn a_user_needs_only_the_prefix_of_the_pool() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [key_range(Some("a")).unwrap()]).await;
        cluster.add_user("bob", [key_range(Some("b")).unwrap()]).await;
        Worker::start(&cluster, "ann", options(&cluster.user("ann")).slots(2)).wait_for(2).await;
        let refused = Worker::start(&cluster, "bob", options(&cluster.user("bob"))).task.await.unwrap();
        assert!(matches!(refused, Err(LockError::Client(error)) if error.is_permission_denied()));

        // The leader attaches no slots to a lease on which the caller has no rights.
        let lease = pools::details(&cluster.admin(), "a").await.unwrap().workers[0]
            .lease
            .parse::<tenure_client::LeaseId>();
        let request =
            JoinPoolRequest { pool: "b".into(), lease: lease.unwrap().0, slots: 1, ..Default::default() };
        assert!(cluster.user("bob").join_pool(&request).await.unwrap_err().is_permission_denied());
        let keys = cluster.admin().get(Get::new(KeyRange::all())).await.unwrap().kvs;
        assert!(keys.iter().all(|kv| kv.key.starts_with(b"/pools/a/")));
    });
}

#[test]
fn a_worker_joins_again_if_its_pool_is_deleted() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let worker = Worker::named(&cluster, "one", 2);
        worker.wait_for(2).await;
        cluster.admin().delete(Delete::new(key_range(None).unwrap())).await.unwrap();
        eventually("its work has started again", async || worker.state.start_count.get() == 4).await;
    });
}

#[test]
fn late_copies_of_requests_change_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("one");
        let session = client.session("worker").open().await.unwrap();
        let join =
            JoinPoolRequest { pool: "a".into(), lease: session.id().0, slots: 1, ..Default::default() };
        let token = async || {
            sleep(SECOND).await;
            pools::details(&client, "a").await.unwrap().slots[0].token
        };
        let release = |token, drain| ReleaseSlotsRequest {
            pool: "a".into(),
            lease: session.id().0,
            slots: vec![SlotToken { slot: 0, token }],
            drain,
        };
        client.join_pool(&join).await.unwrap();
        let first = token().await.unwrap();
        client.release_slots(&release(first, false)).await.unwrap();
        let second = token().await.unwrap();
        client.release_slots(&release(first, false)).await.unwrap();
        assert!(second > first && token().await == Some(second));

        client.release_slots(&release(second, true)).await.unwrap();
        client.join_pool(&join).await.unwrap();
        assert_eq!(token().await, None, "it still drains");
    });
}

#[test]
fn bad_requests_are_refused_and_leave_nothing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("one");
        client.put(Put::new("/pools/data/slots", "mine")).await.unwrap();
        let pool = |name: &str| client.session("worker").pool(name);
        for (options, expected) in [
            (pool("a"), "does not exist"),
            (pool("a/b").slots(1), "slash"),
            (pool("").slots(1), "empty"),
            (pool("a").slots(0), "at least one slot"),
            (pool("a").slots(65_537), "up to 65536 slots"),
            (pool("a").slots(1).address("\0shared"), "control characters"),
            (pool("a").slots(1).name("n".repeat(257)), "256 bytes"),
            (pool("data").slots(1), "has no number"),
        ] {
            let error = Worker::start(&cluster, "one", options).task.await.unwrap().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(client.set_pool("a", Some(1), Some(86_401 * SECOND)).await.is_err());
        assert!(client.set_pool("data", Some(1), None).await.is_err());
        assert_eq!(client.get(Get::new(KeyRange::all())).await.unwrap().count, 1);
        assert_eq!(client.list_leases(Default::default()).await.unwrap().leases, []);
    });
}

#[test]
#[ignore = "takes minutes; the stage `recipes` runs it"]
fn the_largest_pool_works_and_refuses_one_more_worker() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("many");
        let leases = vec![tenure_client::leases::NewLease { ttl_ms: 3_600_000, ..Default::default() }; 4097];
        let mut joins = Vec::new();
        client.set_pool("ids", Some(4096), None).await.unwrap();
        for lease in client.grant_all(leases).await.unwrap() {
            let request = JoinPoolRequest {
                pool: "ids".into(),
                lease: lease.unwrap().id.0,
                one: true,
                ..Default::default()
            };
            let client = client.clone();
            joins.push(async move { client.join_pool(&request).await });
        }
        let refusals =
            Vec::from_iter(futures_util::future::join_all(joins).await.into_iter().filter_map(Result::err));
        assert!(
            matches!(&refusals[..], [error] if error.to_string().contains("4096 workers")),
            "{refusals:?}"
        );
        sleep(SECOND).await;
        let ids = pools::details(&client, "ids").await.unwrap().summary;
        assert_eq!((ids.worker_count, ids.held_count), (4096, 4096));

        let one = Worker::named(&cluster, "one", 65_536);
        one.wait_for(65_536).await;
        Worker::named(&cluster, "two", 65_536).wait_for(32_768).await;
        assert_eq!(one.state.start_count.get(), 65_536);
    });
}

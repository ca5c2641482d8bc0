//! Rust clients that are busy enough to multiplex their calls, with a real server. The secured pass adds TLS and a limited user.

use std::time::Duration;

use tenure_client::{Client, Get, Put};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::harness::{Endpoints, Server, Signal, WAIT_TIMEOUT, block_on, done, free_address, send_signal};

/// A server, and its port for metrics, which has no TLS.
fn start() -> (Server, Metrics) {
    let url = format!("http://{}", free_address());
    (Server::start_with(&[&format!("--listen-metrics-urls={url}")]), Metrics(url))
}

struct Metrics(String);

impl Endpoints for Metrics {
    fn endpoints(&self) -> String {
        self.0.clone()
    }
}

impl Metrics {
    fn multiplexed_count(&self) -> usize {
        self.metric("tenure_multiplexed_calls_total") as usize
    }
}

async fn counter(client: &Client) -> u8 {
    client.get(Get::key("k")).await.expect("a read").kvs.first().map_or(0, |kv| kv.value[0])
}

/// With `TENURE_TEST_ETCD`, this tests the fallback to calls and watches.
#[test]
fn a_contended_lock_protects_a_counter_on_any_server() {
    let server = Server::start_any();
    let increment = async |client: Client| {
        let session = client.session("test").ttl(Duration::from_secs(600)).open().await.unwrap();
        for _ in 0..20 {
            let lock = session.lock("a").acquire().await.unwrap();
            client.put(Put::new("k", vec![counter(&client).await + 1])).await.unwrap();
            lock.release().await.unwrap();
        }
    };
    block_on(async {
        tokio::join!(increment(server.client()), increment(server.client()), increment(server.client()));
        assert_eq!(counter(&server.client()).await, 60);
    });
}

#[test]
fn a_graceful_restart_repeats_no_write_and_reports_no_wrong_outcome() {
    let (mut server, metrics) = start();
    let write_until_failure = |client: Client, key: String| async move {
        let mut count = 0;
        loop {
            match client.put(Put::new(key.clone(), "")).await {
                Ok(_) => count += 1,
                Err(error) => return (key, count, error),
            }
        }
    };
    block_on(async {
        let client = server.client();
        let writers: JoinSet<_> =
            (0..16).map(|at| write_until_failure(client.clone(), format!("k{at}"))).collect();
        let multiplexes = async {
            while metrics.multiplexed_count() < 100 {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(WAIT_TIMEOUT, multiplexes).await.expect("the client multiplexes");
        send_signal(server.process().id(), Signal::TERM);
        let outcomes = writers.join_all().await;
        server.restart();
        for (key, count, error) in outcomes {
            let version = client.get(Get::key(key)).await.unwrap().kvs.first().map_or(0, |kv| kv.version);
            assert!(
                version == count || (version == count + 1 && error.is_unknown()),
                "{version} of {count}: {error}"
            );
        }
    });
}

#[test]
fn a_variable_turns_multiplexing_off() {
    let (server, metrics) = start();
    for value in ["0", "\"Off\"\r", "1"] {
        let mut bench = server.admin().command(&["bench", "put", "--library", "--duration=1s"]);
        bench.env("TENURE_MULTIPLEX", value);
        done(bench);
        assert_eq!(metrics.multiplexed_count() > 0, value == "1");
    }
}

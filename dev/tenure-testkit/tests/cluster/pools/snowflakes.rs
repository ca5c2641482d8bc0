//! The generator of docs/guides/pools.md makes unique IDs, although its workers are paused and their clocks differ.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tenure_client::{Client, Compare, Get, Put, StopSignal, Txn, pool::Slot};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::{Instant, sleep};

use super::SECOND;

/// Unlike the guide's loop, it ignores the stop signal until it must reserve more time, as a paused process would.
async fn generate(client: &Client, slot: Slot, now_ms: impl Fn() -> u64, ids: &RefCell<BTreeSet<u64>>) {
    let key = format!("snowflake/{}", slot.number());
    let Ok(stored) = client.get(Get::key(key.clone())).await else { return };
    let mut reserved_ms: u64 =
        stored.kvs.first().map_or(0, |kv| String::from_utf8_lossy(&kv.value).parse().expect("a number"));
    let mut next = reserved_ms << 12;
    loop {
        next = next.max(now_ms() << 12);
        if next >> 12 >= reserved_ms {
            let until_ms = (next >> 12) + 5000;
            let is_later = Compare::value(key.clone()).less(format!("{until_ms:020}"));
            let is_new = Compare::version(key.clone()).equal(0);
            let txn = Txn::new().held(slot.lock()).when(if reserved_ms == 0 { is_new } else { is_later });
            match client.txn(txn.then(Put::new(key.clone(), format!("{until_ms:020}")))).await {
                Ok(response) if response.succeeded => reserved_ms = until_ms,
                _ => return,
            }
        }
        let id = (next >> 12) << 22 | u64::from(slot.number()) << 12 | next & 0xfff;
        assert!(ids.borrow_mut().insert(id), "the ID {id} was handed out before");
        next += 1;
        sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn ids_are_unique_through_pauses_and_skewed_clocks() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let ids = Rc::<RefCell<BTreeSet<u64>>>::default();
        let start = Instant::now();
        let hosts = [("ahead", 20), ("behind", 0)];
        for (host, skew_s) in hosts {
            let (client, ids) = (cluster.client(host), Rc::clone(&ids));
            cluster.spawn(host, async move {
                // Coarse clocks make equal times likely.
                let now_ms = || (start.elapsed().as_secs() + skew_s) * 1000;
                let worker = client.session(host).ttl(2 * SECOND).pool("ids").slots(1).one();
                worker
                    .run_until(std::future::pending::<()>(), |slot, _: StopSignal| {
                        generate(&client, slot, now_ms, &ids)
                    })
                    .await
            });
        }
        for (host, _) in hosts.iter().cycle().take(6) {
            let count = ids.borrow().len();
            cluster.pause(host);
            sleep(8 * SECOND).await;
            cluster.resume(host);
            sleep(3 * SECOND).await;
            assert!(ids.borrow().len() > count + 100, "the other worker has taken over");
        }
    });
}

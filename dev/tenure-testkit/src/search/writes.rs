//! Each host writes new keys with write IDs, and in a busy run also without. The version of a key shows how often its write was applied.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use tenure_client::{Client, Get, KeyRange, Put};

use super::world::{Goal, Host, Recipe, World, sleep_ms};
use crate::wait::eventually;

const PREFIX: &str = "writes/";

#[derive(Clone, Default)]
pub(super) struct Writes {
    /// The revision of each write whose outcome is known. `None` if it has failed.
    outcomes: Rc<RefCell<BTreeMap<Bytes, Option<i64>>>>,
    written: Rc<Goal>,
}

impl Recipe for Writes {
    const TOLERATES_PROXY: bool = true;

    fn keys() -> Vec<KeyRange> {
        vec![KeyRange::prefix(PREFIX)]
    }

    async fn start(world: &World) -> Writes {
        let writes = Writes::default();
        for &host in world.hosts {
            let writes = writes.clone();
            if world.is_busy {
                // These writes may fail, so they need not make progress.
                let plain = Writes { written: Rc::default(), ..writes.clone() };
                world.run(host, move |client| plain.clone().run(host, client));
            }
            world.run(host, move |client| writes.clone().run(host, client));
        }
        writes
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        self.written.expect(world, healthy, "each writer succeeds").await;
        let outcomes = self.outcomes.borrow().clone();
        let admin = world.cluster.admin();
        let stored = eventually("the keys are read", async || admin.get(Get::prefix(PREFIX)).await).await.kvs;
        for kv in &stored {
            assert_eq!(kv.version, 1, "{:?} was written more than once", kv.key);
        }
        let revisions: BTreeMap<_, _> = stored.into_iter().map(|kv| (kv.key, kv.mod_revision)).collect();
        for (key, told) in outcomes {
            assert_eq!(revisions.get(&key).copied(), told, "the writer of {key:?} got a wrong outcome");
        }
    }
}

impl Writes {
    async fn run(self, host: Host, client: Client) {
        loop {
            sleep_ms(0..1500).await;
            let key = Bytes::from(format!("{PREFIX}{host}/{:x}", rand::random::<u64>()));
            let outcome = match client.put(Put::new(key.clone(), "")).await {
                Ok(response) => {
                    self.written.reach(host);
                    Some(response.header.unwrap_or_default().revision)
                }
                Err(error) if error.is_unknown() => continue,
                Err(_) => None,
            };
            self.outcomes.borrow_mut().insert(key, outcome);
        }
    }
}

//! Each host writes and deletes a key, and follows it with a strict cache, an ordinary cache and a watch. Each has its own
//! client, so that none finds a failed member for the others.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

use futures_util::FutureExt;
use tenure_client::mvccpb::KeyValue;
use tenure_client::{Answer, Client, ClientError, Delete, KeyRange, Notice, Put, Watch};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::world::{Goal, Host, Recipe, World, retry, sleep_ms};

const PREFIX: &str = "flags/";
const KEY: &str = "flags/dark-mode";

#[derive(Clone, Default)]
pub(super) struct Caches {
    /// When writes were acknowledged, with the highest revision so far.
    acknowledged: Rc<RefCell<Vec<(Instant, i64)>>>,
    was_written: Rc<Notify>,
    /// Copies must get beyond this revision.
    old_revision: Rc<Cell<i64>>,
    written: Rc<Goal>,
    strict: Rc<Goal>,
    ordinary: Rc<Goal>,
    watched: Rc<Goal>,
}

impl Recipe for Caches {
    fn keys() -> Vec<KeyRange> {
        vec![KeyRange::prefix(PREFIX)]
    }

    async fn start(world: &World) -> Caches {
        world.cluster.admin().allow_caches(PREFIX).await.expect("the cluster works");
        let caches = Caches::default();
        for &host in world.hosts {
            let [writer, strict, ordinary, watcher] = std::array::from_fn(|_| caches.clone());
            world.run(host, move |client| writer.clone().write(host, client));
            world.run(host, move |client| strict.clone().read_strictly(host, client));
            world.run(host, move |client| ordinary.clone().read_ordinarily(host, client));
            world.run(host, move |client| watcher.clone().watch(host, client));
        }
        caches
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        self.old_revision.set(self.acknowledged_at(Instant::now()));
        tokio::join!(
            self.written.expect(world, healthy, "each writer succeeds"),
            self.strict.expect(world, healthy, "each strict cache has a new value in memory"),
            self.ordinary.expect(world, healthy, "each ordinary cache has a new value in memory"),
            self.watched.expect(world, healthy, "each watch gets a new event"),
        );
    }
}

impl Caches {
    async fn write(self, host: Host, client: Client) {
        loop {
            sleep_ms(0..4000).await;
            if rand::random_bool(0.2)
                && let Ok(response) = client.delete(Delete::key(KEY)).await
                && response.deleted > 0
            {
                self.acknowledge(response.header.unwrap_or_default().revision);
                sleep_ms(0..500).await;
            }
            let written = retry(async || client.put(Put::new(KEY, host)).await).await;
            self.acknowledge(written.header.unwrap_or_default().revision);
            self.written.reach(host);
        }
    }

    fn acknowledge(&self, revision: i64) {
        let now = Instant::now();
        let revision = revision.max(self.acknowledged_at(now));
        self.acknowledged.borrow_mut().push((now, revision));
        self.was_written.notify_waiters();
    }

    async fn read_strictly(self, host: Host, client: Client) {
        let options = client.cache(PREFIX).strict(host);
        if rand::random() {
            let cache = retry(async || options.clone().open().await).await;
            self.keep_reading(host, &self.strict, async || cache.get(KEY).await).await;
        } else {
            let cache = retry(async || options.clone().open_partial(1 << 20).await).await;
            self.keep_reading(host, &self.strict, async || cache.get(KEY).await).await;
        }
    }

    async fn read_ordinarily(self, host: Host, client: Client) {
        let cache = retry(async || client.cache(PREFIX).open().await).await;
        self.keep_reading(host, &self.ordinary, async || cache.get(KEY).await).await;
    }

    /// An answer must have all writes that were acknowledged longer ago than its age. That of a strict cache has the age zero.
    async fn keep_reading(
        &self,
        host: Host,
        goal: &Goal,
        read: impl AsyncFn() -> Result<Answer<Option<KeyValue>>, ClientError>,
    ) {
        loop {
            // A stale answer is most likely right after an acknowledgement.
            tokio::select! {
                () = sleep_ms(0..1000) => {}
                () = self.was_written.notified() => {}
            }
            let asked_at = Instant::now();
            let mut answer = pin!(read());
            let from_memory = answer.as_mut().now_or_never();
            let is_from_memory = from_memory.is_some();
            let answer = match from_memory {
                Some(answer) => answer,
                None => answer.await,
            };
            let Ok(answer) = answer else { continue };
            let revision = answer.value.as_ref().map_or(answer.revision, |key| key.mod_revision);
            let needed = self.acknowledged_at(asked_at - answer.age);
            assert!(
                revision >= needed,
                "a cache of {host} is stale: it has revision {revision}, not {needed}"
            );
            if is_from_memory && answer.value.is_some() && revision > self.old_revision.get() {
                goal.reach(host);
            }
        }
    }

    async fn watch(self, host: Host, client: Client) {
        loop {
            let mut watcher = retry(async || client.watch(Watch::key(KEY)).await).await;
            let mut last_version = None;
            loop {
                let events = match watcher.next().await {
                    Ok(Notice::Events { events, .. }) => events,
                    Ok(_) => continue,
                    Err(ClientError::Compacted { .. }) => break,
                    Err(error) => panic!("the watch of {host} has ended: {error}"),
                };
                for key in events.into_iter().filter_map(|event| event.kv) {
                    let last = last_version.replace(key.version);
                    // A deletion has the version 0.
                    assert!(
                        last.is_none_or(|last| key.version == last + 1 || (key.version == 0 && last > 0)),
                        "{host} got {key:?} after {last:?}"
                    );
                    if key.mod_revision > self.old_revision.get() {
                        self.watched.reach(host);
                    }
                }
            }
        }
    }

    fn acknowledged_at(&self, time: Instant) -> i64 {
        self.acknowledged.borrow().iter().rfind(|(at, _)| *at <= time).map_or(0, |(_, revision)| *revision)
    }
}

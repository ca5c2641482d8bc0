//! Checks the keys of this process's service instances, so that their registrations can repair keys that were changed or deleted. One
//! request covers many instances.
//!
//! Watches tell when a check is needed. They report no change when a cluster is restored from older data, so a watch that resumes causes
//! a check too. Without heartbeats, the keys are checked regularly.

use std::{
    collections::HashMap,
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::FutureExt;
use tenure_client::{Client, Compare, KeyWatch, SharedStream, Txn};
use tokio::{
    sync::{Notify, oneshot},
    time,
};

/// The keys are checked at most this often.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The default of `--max-txn-ops`.
const TXN_KEYS_MAX: usize = 128;

#[derive(Clone)]
pub(super) struct KeyPoll {
    client: Client,
    stream: SharedStream,
    /// `None` while no task runs. Each pass removes the keys for which nobody waits.
    expected: Arc<Mutex<Option<Vec<Expected>>>>,
}

struct Expected {
    key: Box<str>,
    mod_revision: i64,
    /// Dropping this sender wakes the waiter.
    waiter: oneshot::Sender<()>,
}

impl KeyPoll {
    pub(super) fn new(client: Client, stream: SharedStream) -> KeyPoll {
        KeyPoll { client: client.in_background(), stream, expected: Arc::default() }
    }

    /// Waits until the cluster does not confirm that the key has this revision, which is 0 for a missing key. It may return without a change.
    pub(super) fn changed(&self, key: String, mod_revision: i64) -> impl Future<Output = ()> + use<> {
        let (waiter, woken) = oneshot::channel();
        let start = || {
            tokio::spawn(self.clone().run());
            Vec::new()
        };
        self.lock().get_or_insert_with(start).push(Expected { key: key.into(), mod_revision, waiter });
        woken.map(drop)
    }

    async fn run(self) {
        let changed = Arc::new(Notify::new());
        let mut watches = HashMap::new();
        loop {
            time::sleep(POLL_INTERVAL).await;
            let Some(mut rest) = self.take() else { return };
            let is_watched = self.watch(&rest, &mut watches, &changed);
            if changed.notified().now_or_never().is_none()
                && is_watched
                && self.client.recent_heartbeat().is_some()
            {
                self.lock().get_or_insert_default().append(&mut rest);
            }
            while !rest.is_empty() {
                let batch = rest.split_off(rest.len().saturating_sub(TXN_KEYS_MAX));
                let all_match = batch.iter().fold(Txn::new(), |txn, expected| {
                    txn.when(Compare::mod_revision(expected.key.to_string()).equal(expected.mod_revision))
                });
                match self.client.txn(all_match).await {
                    Ok(response) if response.succeeded => {}
                    // The member is probably busy. Each registration would answer that with its own requests.
                    Err(error) if error.is_transient() && self.client.recent_heartbeat().is_some() => {
                        changed.notify_one()
                    }
                    _ => continue,
                }
                self.lock().get_or_insert_default().extend(batch);
            }
        }
    }

    /// Makes `watches` have exactly these keys. Returns whether it had all of them.
    fn watch(
        &self,
        keys: &[Expected],
        watches: &mut HashMap<Box<str>, KeyWatch>,
        changed: &Arc<Notify>,
    ) -> bool {
        let is_watched = |one: &Expected| watches.get(&one.key).is_some_and(|watch| !watch.has_ended());
        let had_all = keys.iter().all(is_watched);
        if !had_all || watches.len() != keys.len() {
            let mut old = mem::take(watches);
            for Expected { key, .. } in keys {
                let start = || self.stream.notify_of(key.to_string(), Arc::clone(changed));
                watches.entry(key.clone()).or_insert_with(|| {
                    old.remove(key).filter(|watch| !watch.has_ended()).unwrap_or_else(start)
                });
            }
        }
        had_all
    }

    /// The keys for the next pass. `None` means that there are none, and that the next one needs a new task.
    fn take(&self) -> Option<Vec<Expected>> {
        let mut expected = self.lock();
        expected.as_mut()?.retain(|expected| !expected.waiter.is_closed());
        expected.take_if(|expected| expected.is_empty());
        expected.as_mut().map(mem::take)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Expected>>> {
        self.expected.lock().expect("nothing panics while it is locked")
    }
}

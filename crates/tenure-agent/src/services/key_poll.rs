//! Polls the keys of this process's service instances, so that their registrations can repair keys that were changed or deleted. One
//! request covers many instances.
//!
//! A watch would not do: it reports no change when a cluster is restored from older data.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::FutureExt;
use tenure_client::{Client, Compare, Txn};
use tokio::{sync::oneshot, time};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The default of `--max-txn-ops`.
const TXN_KEYS_MAX: usize = 128;

#[derive(Clone)]
pub(super) struct KeyPoll {
    client: Client,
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
    pub(super) fn new(client: Client) -> KeyPoll {
        KeyPoll { client, expected: Arc::default() }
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
        loop {
            time::sleep(POLL_INTERVAL).await;
            let Some(mut rest) = self.take() else { return };
            while !rest.is_empty() {
                let batch = rest.split_off(rest.len().saturating_sub(TXN_KEYS_MAX));
                let all_match = batch.iter().fold(Txn::new(), |txn, expected| {
                    txn.when(Compare::mod_revision(expected.key.to_string()).equal(expected.mod_revision))
                });
                if self.client.txn(all_match).await.is_ok_and(|response| response.succeeded) {
                    self.lock().get_or_insert_default().extend(batch);
                }
            }
        }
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

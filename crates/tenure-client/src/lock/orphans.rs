//! Deletes orphaned claims: keys in the queue of a lock that no task of the session uses.
//!
//! A member that hangs can apply a request to enter the queue long after the client has retried it elsewhere, and has released the lock.
//! The resulting key would block the queue for as long as the session lasts. So the session watches for such keys.

use std::{
    collections::HashMap,
    slice,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use tokio::{task::AbortHandle, time};

use super::{entry::Group, local_queue::LocalQueues, permits::EarlierPermits};
use crate::{
    channel::Client,
    claim_key::{claim_key, deletion},
    error::ClientError,
    kv::Get,
    lease_id::LeaseId,
    used_tokens::UsedTokens,
    watch::{Filter, Notice, Watch},
};

/// The pause after an error.
const PAUSE: time::Duration = time::Duration::from_millis(500);

/// Each lock with a possible orphan costs a watch for the rest of the session. From this number on, claims use write IDs, which prevent
/// orphans.
const MANY_NAMES: usize = 16;

/// The claims of a session, as far as this process knows them.
pub(crate) struct Owner {
    pub(crate) client: Client,
    pub(crate) id: LeaseId,
    /// Makes tasks enter the cluster's queue in the order of their calls.
    pub(crate) entry_queues: LocalQueues<Group>,
    /// A task holds its guard while it uses the session's key to wait for the lock or to hold it.
    pub(crate) use_queues: LocalQueues,
    /// Like the previous field, but the guard is held until the key is deleted.
    pub(crate) key_queues: LocalQueues,
    pub(crate) used_tokens: UsedTokens,
    pub(crate) earlier_permits: EarlierPermits,
}

/// One task for each name whose claim may be left over. Dropping this value stops them.
#[derive(Default)]
pub(crate) struct Orphans(Mutex<HashMap<Bytes, AbortHandle>>);

impl Orphans {
    pub(crate) fn are_many(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len() >= MANY_NAMES
    }

    pub(crate) fn stop_deleting(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).values().for_each(AbortHandle::abort);
    }

    pub(crate) fn expect(&self, owner: &Arc<Owner>, name: &Bytes) {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.entry(name.clone()).or_insert_with(|| {
            let owner = Arc::clone(owner);
            let name = name.clone();
            let sweep = async move {
                loop {
                    if owner.sweep(&name).await.is_err() {
                        time::sleep(PAUSE).await;
                    }
                }
            };
            tokio::spawn(sweep).abort_handle()
        });
    }
}

impl Drop for Orphans {
    fn drop(&mut self) {
        self.stop_deleting();
    }
}

impl Owner {
    /// Deletes the claim once no task uses it. If there is none, waits for one.
    async fn sweep(&self, name: &Bytes) -> Result<(), ClientError> {
        let key = claim_key(name, self.id);
        let names = slice::from_ref(name);
        let found = self.client.get(Get::key(key.clone()).keys_only()).await?;
        let Some(token) = found.kvs.first().map(|claim| claim.create_revision) else {
            let next = found.header.map_or(0, |header| header.revision) + 1;
            let mut watcher =
                self.client.watch(Watch::key(key).start_revision(next).without(Filter::Nodelete)).await?;
            while !matches!(watcher.next().await?, Notice::Events { .. }) {}
            return Ok(());
        };
        let guard = self.key_queues.acquire(names).await;
        // A task that has used this claim is done, and from now on no other can take it up.
        self.used_tokens.adopt(names, token);
        drop(guard);
        self.client.hedged_txn(deletion(key, token)).await.0.map(drop)
    }
}

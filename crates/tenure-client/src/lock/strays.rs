//! Deletes claims that nobody wants. A member that hangs can apply a request for a claim long after the client has repeated it elsewhere,
//! and has released the lock. This claim would block its queue for as long as the session lasts.

use std::{
    collections::HashMap,
    slice,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use tokio::{task::AbortHandle, time};

use super::local::LocalQueues;
use crate::{
    channel::Client,
    claim_key::{claim_key, deletion},
    error::ClientError,
    kv::Get,
    lease::LeaseId,
    used_tokens::UsedTokens,
    watch::{Filter, Notice, Watch},
};

/// The pause after an error.
const PAUSE: time::Duration = time::Duration::from_millis(500);

/// Each name costs a watch for the rest of the session. On a slow cluster, copies of claims would add one for each new name.
const MANY_NAMES: usize = 16;

/// The claims of a session, as far as this process knows them.
pub(crate) struct Owner {
    pub(crate) client: Client,
    pub(crate) id: LeaseId,
    /// A task has its turn until it has entered the queue, so that tasks enter in the order of their calls.
    pub(crate) entrances: LocalQueues,
    /// A task has its turn while it waits or holds with the key of the session.
    pub(crate) users: LocalQueues,
    /// The same, but the turn lasts until the key is deleted.
    pub(crate) locks: LocalQueues,
    pub(crate) used_tokens: UsedTokens,
}

/// One task for each name whose claim may be left over. Dropping this value stops them.
#[derive(Default)]
pub(crate) struct Strays(Mutex<HashMap<Bytes, AbortHandle>>);

impl Strays {
    pub(crate) fn are_many(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len() >= MANY_NAMES
    }

    pub(crate) fn expect(&self, owner: &Arc<Owner>, name: &Bytes) {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.entry(name.clone()).or_insert_with(|| {
            let (owner, name) = (Arc::clone(owner), name.clone());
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

impl Drop for Strays {
    fn drop(&mut self) {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).values().for_each(AbortHandle::abort);
    }
}

impl Owner {
    /// Deletes the claim once no task uses it. If there is none, waits for one.
    async fn sweep(&self, name: &Bytes) -> Result<(), ClientError> {
        let (key, names) = (claim_key(name, self.id), slice::from_ref(name));
        let found = self.client.get(Get::key(key.clone()).keys_only()).await?;
        let Some(token) = found.kvs.first().map(|claim| claim.create_revision) else {
            let next = found.header.map_or(0, |header| header.revision) + 1;
            let mut watcher =
                self.client.watch(Watch::key(key).start_revision(next).without(Filter::Nodelete)).await?;
            while !matches!(watcher.next().await?, Notice::Events { .. }) {}
            return Ok(());
        };
        let turn = self.locks.turns(names).await;
        // A task that has used this claim is done, and from now on no other can take it up.
        self.used_tokens.adopt(names, token);
        drop(turn);
        self.client.hedged_txn(deletion(key, token)).await.0.map(drop)
    }
}

//! Elections. The leader is the holder of a lock, and the lock's value identifies it, such as an address.
//!
//! ```no_run
//! # async fn work(token: i64) {}
//! # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::LockError> {
//! client.session("mailer").lead("leaders/mailer", "10.0.0.7", async |term| work(term.token()).await).await?;
//! # Ok(()) }
//! ```

use bytes::Bytes;
use tenure_proto::mvccpb::KeyValue;
use tokio::time;

use super::{
    Lock, LockError, LockRequest,
    claim::PAUSE,
    queue::{below, first_holder, is_in_queue},
    scope,
};
use crate::{
    channel::Client,
    error::ClientError,
    renew::loss::Loss,
    watch::{Watch, Watcher},
};

impl Client {
    /// Reports who holds a lock, starting with the current holder. A lock with a [value](crate::LockRequest::value) is an election.
    pub fn observe(&self, lock: impl Into<Bytes>) -> Observer {
        Observer { client: self.clone(), lock: lock.into(), last: None, watcher: None }
    }
}

impl LockRequest {
    /// Waits for the lock, does some work, and releases the lock.
    ///
    /// If renewals are not answered, the future of the work is dropped while a third of the TTL is left, so before anyone else can hold the
    /// lock. This needs work that awaits: blocking code cannot be stopped. If someone deletes the key of the lock, the work is stopped as
    /// soon as the client learns of it. If it learns of it only at the release, the result is also [`LockError::Lost`].
    ///
    /// If the caller is itself the work of this lock and session, this [re-enters](LockRequest::reenter) the lock. Concurrent calls of that
    /// work take turns. The lock does not cover tasks and threads that the work leaves running.
    pub async fn run<T>(self, work: impl AsyncFnOnce(&Lock) -> T) -> Result<T, LockError> {
        let (lock, _guards) = match self.outer_scope() {
            Some(outer) => Box::pin(self.reenter_in_turn(&outer)).await?,
            None => (self.acquire().await?, Vec::new()),
        };
        let done = tokio::select! {
            biased;
            loss = lock.lost() => Err(LockError::Lost(loss)),
            () = lock.session().at_risk() => {
                Err(LockError::Lost(Loss::Unanswered { id: lock.session().id(), last_error: None }))
            }
            done = scope::under(&lock, || work(&lock)) => done.map_err(LockError::Lost),
        };
        let done = done?;
        match lock.release().await {
            Err(ClientError::LockLost { id }) => Err(LockError::Lost(Loss::Unclaimed { id })),
            // After other errors, the release is repeated in the background.
            _ => Ok(done),
        }
    }
}

/// Reports who holds a lock; see [`Client::observe`].
#[derive(Debug)]
#[must_use = "it reports nothing until `next` is called"]
pub struct Observer {
    client: Client,
    lock: Bytes,
    /// The token and value of the last report.
    last: Option<Option<(i64, Bytes)>>,
    watcher: Option<Watcher>,
}

impl Observer {
    /// Waits until the holder or its value has changed. Returns the holder's key and value, or `None` if the lock is
    /// free. If it changes often, only the latest state is reported.
    ///
    /// The first call fails if the cluster is unavailable. Later calls wait until it is back.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, ClientError> {
        loop {
            match self.try_next().await {
                Err(error) if error.is_transient() && self.last.is_some() => time::sleep(PAUSE).await,
                next => return next,
            }
        }
    }

    async fn try_next(&mut self) -> Result<Option<KeyValue>, ClientError> {
        loop {
            let (holder, revision) = first_holder(&self.client, &self.lock).await?;
            if self.watcher.is_none() {
                let watch = Watch::prefix(below(&self.lock)).start_revision(revision + 1);
                self.watcher = Some(self.client.watch(watch).await?);
            }
            let seen = Some(holder.as_ref().map(|kv| (kv.create_revision, kv.value.clone())));
            if self.last != seen {
                self.last = seen;
                return Ok(holder);
            }
            self.changed(holder.as_ref()).await?;
        }
    }

    /// Waits until the holder may be different.
    async fn changed(&mut self, holder: Option<&KeyValue>) -> Result<(), ClientError> {
        while let Some(watcher) = &mut self.watcher {
            match watcher.next_update().await {
                // The data may have been replaced while the watch was away.
                Ok(update) if update.start_count > 1 => self.watcher = None,
                Ok(update) => {
                    if update
                        .events
                        .into_iter()
                        .filter_map(|event| event.kv)
                        .any(|key| concerns_holder(&self.lock, holder, &key))
                    {
                        return Ok(());
                    }
                }
                // The next watcher starts at the current revision.
                Err(ClientError::Compacted { .. }) => self.watcher = None,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Waiters that come and go do not change the holder. Reading it again for each would make the server search the whole queue.
fn concerns_holder(lock: &[u8], holder: Option<&KeyValue>, changed: &KeyValue) -> bool {
    let Some(holder) = holder else { return is_in_queue(lock, changed) };
    // An older key can join the queue with a new value. Deleted keys have the create revision 0.
    let is_older = (1..=holder.create_revision).contains(&changed.create_revision);
    changed.key == holder.key || (is_older && is_in_queue(lock, changed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_do_not_make_an_observer_read_the_holder_again() {
        let kv = |key: &'static str, create_revision| KeyValue {
            key: key.into(),
            create_revision,
            lease: key[key.len() - 1..].parse().unwrap(),
            ..KeyValue::default()
        };
        let holder = kv("a/1", 5);
        for (key, created, expected) in [
            ("a/2", 6, false),
            ("a/2", 0, false),
            ("a/b/1", 4, false),
            ("a/1", 5, true),
            ("a/1", 0, true),
            ("a/3", 4, true),
            ("a/0", 4, false),
        ] {
            assert_eq!(concerns_holder(b"a", Some(&holder), &kv(key, created)), expected, "{key} {created}");
        }
        assert!(concerns_holder(b"a", None, &kv("a/2", 6)));
        assert!(!concerns_holder(b"a", None, &kv("a/b/1", 6)));
    }
}

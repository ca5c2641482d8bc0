//! `Cache::get_or_fill`: if a key is missing, one caller in the cluster computes its value while the others wait. This prevents a cache
//! stampede.
//!
//! That caller first writes a placeholder (the *mark*) to the key, on a lease that expires if the caller crashes. The result replaces the
//! mark only if the key has not changed since. So deleting the key also discards a result that is still being computed.

use std::{slice, time::Duration};

use bytes::Bytes;
use tenure_proto::{limits::TTL_MIN, mvccpb::KeyValue};
use tokio::time;

use super::{Answer, Cache, one_key};
use crate::{
    channel::Rules,
    clock::Moment,
    error::ClientError,
    kv::{Compare, Put, Txn},
    leases::{NewLease, ttl_ms},
};

/// The value of a key that is being filled. Caches treat such keys as missing.
const MARK: &[u8] = b"\0filling";

/// If a caller crashes, another one fills the key after this time.
const FILLER_TTL: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// The keys whose values the current future computes, each with the ID of its cluster.
    static FILLING: Vec<(u64, Bytes)>;
}

pub(super) fn is_mark(kv: &KeyValue) -> bool {
    kv.value == MARK
}

impl Cache {
    /// The value of a key. If the key does not exist, one caller in the whole cluster runs `fill` and stores the result for the time `ttl`. The
    /// others wait for it.
    ///
    /// If the key is written or deleted while `fill` runs, its result may be out of date. It is not stored. Its caller gets the new
    /// value, or the result if there is none. If `fill` fails, its caller gets the error, and another one fills the key. The same happens
    /// if the caller crashes or gives up. If `fill` asks for the same key, that call fails with [`ClientError::Invalid`].
    ///
    /// ```no_run
    /// # async fn top_ten() -> Result<String, tenure_client::ClientError> { Ok(String::new()) }
    /// # async fn demo(cache: tenure_client::Cache) -> Result<(), tenure_client::ClientError> {
    /// # use std::time::Duration;
    /// let page = cache.get_or_fill("pages/top-ten", Duration::from_secs(60), || top_ten()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    ///
    /// If the key does not have the prefix of the cache.
    pub async fn get_or_fill<V, E, F>(
        &self,
        key: impl Into<Bytes>,
        ttl: Duration,
        mut fill: impl FnMut() -> F,
    ) -> Result<Answer<Bytes>, E>
    where
        V: Into<Bytes>,
        E: From<ClientError>,
        F: Future<Output = Result<V, E>>,
    {
        let key = key.into();
        self.check(&key);
        if ttl < TTL_MIN {
            return Err(ClientError::Invalid { why: "the TTL must be at least 100 ms" }.into());
        } else if FILLING.try_with(|keys| keys.contains(&self.in_cluster(&key))).unwrap_or(false) {
            let why = "the caller is computing this key, so the call would wait forever";
            return Err(ClientError::Invalid { why }.into());
        }
        let mut guard = None;
        loop {
            let found = self.0.mirror.read(|| one_key(&key), |copy| copy.keys.get(&key).cloned()).await?;
            let Answer { value, revision, age } = found;
            match value {
                Some(kv) if !is_mark(&kv) => return Ok(Answer { value: kv.value, revision, age }),
                // Tasks of this process wait for each other without asking the server.
                _ if guard.is_none() => guard = Some(self.0.fills.acquire(slice::from_ref(&key)).await),
                Some(mark) if mark.lease != 0 => {
                    // If the server cannot be reached, the next read says so.
                    let timeout = self.0.mirror.client.options().request_timeout;
                    let _ = time::timeout(timeout, self.changed(revision)).await;
                }
                // A mark without a lease would never expire.
                found => {
                    let seen = found.map_or(0, |mark| mark.mod_revision);
                    if let Some(filled) = self.fill(&key, seen, ttl, &mut fill).await? {
                        return Ok(filled);
                    }
                }
            }
        }
    }

    /// Returns `None` if someone else fills the key. `seen` is the revision that has changed it last, or 0 if it is missing.
    async fn fill<V, E, F>(
        &self,
        key: &Bytes,
        seen: i64,
        ttl: Duration,
        fill: &mut impl FnMut() -> F,
    ) -> Result<Option<Answer<Bytes>>, E>
    where
        V: Into<Bytes>,
        E: From<ClientError>,
        F: Future<Output = Result<V, E>>,
    {
        let client = &self.0.mirror.client;
        // Dropping the session deletes the mark, unless the result has replaced it.
        let session = client.session("cache").ttl(FILLER_TTL).forget().open().await?;
        let mark = Txn::new()
            .when(Compare::mod_revision(key.clone()).equal(seen))
            .then(Put::new(key.clone(), MARK).lease(session.id()));
        let Some(marked) = self.write(mark).await? else { return Ok(None) };
        let mut keys = FILLING.try_with(Vec::clone).unwrap_or_default();
        keys.push(self.in_cluster(key));
        let value: Bytes = FILLING.scope(keys, fill()).await?.into();
        if value == MARK {
            return Err(ClientError::Invalid { why: "the value \"\\0filling\" is reserved" }.into());
        }
        // Nothing renews it.
        let lease =
            NewLease { ttl_ms: ttl_ms(ttl), holder: "cache".into(), forget: true, ..NewLease::default() };
        let lease = client.grant_anywhere(lease).await?;
        let result = Txn::new()
            .when(Compare::mod_revision(key.clone()).equal(marked))
            .then(Put::new(key.clone(), value.clone()).lease(lease));
        match self.write(result).await? {
            Some(revision) => Ok(Some(Answer { value, revision, age: Duration::ZERO })),
            None => {
                client.revoke(lease).await?;
                let Answer { value: newer, revision, age } = self.get(key).await?;
                Ok(Some(Answer { value: newer.map_or(value, |kv| kv.value), revision, age }))
            }
        }
    }

    fn in_cluster(&self, key: &Bytes) -> (u64, Bytes) {
        (self.0.mirror.copy.borrow().cluster_id, key.clone())
    }

    /// Waits until the copy includes the change, or what prevented it. Returns the revision of the change.
    async fn write(&self, txn: Txn) -> Result<Option<i64>, ClientError> {
        let mirror = &self.0.mirror;
        let sent_at = Moment::now();
        let response = mirror.client.txn_by(Rules::WRITE_WITH_ID, txn).await?;
        let header = response.header.unwrap_or_default();
        mirror.catch_up(sent_at, &header).await?;
        Ok(response.succeeded.then_some(header.revision))
    }
}

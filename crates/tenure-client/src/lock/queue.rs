//! The keys of a lock, and who holds it according to them. This file only reads.
//!
//! | key | meaning |
//! |---|---|
//! | `NAME/LEASE` | a claim: a place in the queue, which is ordered by create revision |
//! | `NAME` | the number of permits of a semaphore, unless it is ephemeral |
//! | `NAME\0next` | the token of the claim that was chosen as the next holder |
//! | `NAME\0broken TOKEN` | why the claim with this token was broken |
//!
//! Only claims are below `NAME/`, because etcd's clients wait for every key there.

use std::{slice, str::FromStr};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{
        RangeResponse,
        range_request::{SortOrder, SortTarget},
        response_op::Response,
    },
    mvccpb::{Event, KeyValue, event::EventType},
};

use crate::{
    channel::Client,
    claim_key::claim_key,
    error::ClientError,
    kv::{Get, KeyRange, Txn},
    lease_id::LeaseId,
};

/// Values of claims that matter to other waiters.
pub(crate) const SHARED: &[u8] = b"\0shared";
const PERMITTED: &[u8] = b"\0permitted";
/// Followed by the number of permits.
const EPHEMERAL: &str = "\0permitted ";

/// How many reads share a transaction. Servers allow 128 by default.
const READS_PER_TXN: usize = 50;

/// With whom a claim can hold a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Exclusive,
    /// With all other shared claims.
    Shared,
    /// With other claims of this kind, up to the number of permits.
    Permits,
    /// With other claims that have the same number in their value, up to that number.
    Ephemeral(usize),
}

impl Mode {
    pub(crate) fn of(claim: &KeyValue) -> Mode {
        match &claim.value[..] {
            SHARED => Mode::Shared,
            PERMITTED => Mode::Permits,
            value => ephemeral_permits(value).map_or(Mode::Exclusive, Mode::Ephemeral),
        }
    }

    /// The value of such a claim. The program chooses that of an exclusive one.
    pub(crate) fn value(self) -> Option<Bytes> {
        match self {
            Mode::Exclusive => None,
            Mode::Shared => Some(SHARED.into()),
            Mode::Permits => Some(PERMITTED.into()),
            Mode::Ephemeral(permits) => Some(format!("{EPHEMERAL}{permits}").into()),
        }
    }

    /// How many such claims can hold a lock whose key `NAME` has this number.
    pub(crate) fn holder_count_max(self, stored_permits: usize) -> usize {
        match self {
            Mode::Exclusive => 1,
            Mode::Shared => usize::MAX,
            Mode::Permits => stored_permits,
            Mode::Ephemeral(permits) => permits,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::Exclusive => "an exclusive lock",
            Mode::Shared => "a shared lock",
            Mode::Permits => "a semaphore",
            Mode::Ephemeral(_) => "an ephemeral semaphore",
        }
    }
}

/// Clients compare the values of claims, so each number has only one spelling.
fn ephemeral_permits(value: &[u8]) -> Option<usize> {
    let digits = str::from_utf8(value).ok()?.strip_prefix(EPHEMERAL)?;
    digits.parse().ok().filter(|_| !digits.starts_with(['0', '+']))
}

/// The holders and waiters of a lock; see [`Client::lock_queue`].
///
/// Each is a key. Its create revision is the fencing token. A key that differs from the [`claim_key`](crate::claim_key()) of its lease
/// belongs to another recipe for etcd, and counts as an exclusive claim.
#[derive(Debug, Clone)]
pub struct LockQueue {
    lock: Bytes,
    places: Vec<KeyValue>,
    /// The number of permits. It is read only if the queue has several claims for a permit.
    permits: usize,
    is_complete: bool,
}

impl LockQueue {
    fn new(lock: Bytes, oldest: RangeResponse) -> LockQueue {
        let mut places = oldest.kvs;
        places.retain(|key| is_in_queue(&lock, key));
        LockQueue { lock, places, permits: 1, is_complete: !oldest.more }
    }

    /// The holders and then the waiters, the oldest first.
    pub fn places(&self) -> &[KeyValue] {
        &self.places
    }

    /// The keys that hold the lock. More than one do if it is shared or a semaphore.
    pub fn holders(&self) -> &[KeyValue] {
        &self.places[..self.holder_count()]
    }

    /// The keys that wait for the lock, the oldest first.
    pub fn waiters(&self) -> &[KeyValue] {
        &self.places[self.holder_count()..]
    }

    /// `false` if later keys are missing; see [`Client::lock_heads`].
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Whether none of the missing keys can be a holder.
    pub fn has_all_holders(&self) -> bool {
        self.is_complete
            || !self.waiters().is_empty()
            || self.places.first().map(Mode::of) == Some(Mode::Exclusive)
    }

    /// Applies an event of the keys below the lock, or of the key with its permits. The permits are 1 until such an
    /// event, unless the queue had several claims for a permit when it was read. An incomplete queue gets no new keys.
    pub fn apply(&mut self, event: &Event) {
        let Some(key) = &event.kv else { return };
        let is_put = event.r#type() == EventType::Put;
        if key.key == self.lock {
            self.permits = permits(is_put.then_some(key));
            return;
        }
        let is_queued = is_put && is_in_queue(&self.lock, key);
        match self.places.iter().position(|place| place.key == key.key) {
            Some(at) if is_queued => self.places[at] = key.clone(),
            Some(at) => drop(self.places.remove(at)),
            None if is_queued && self.is_complete => {
                let is_ahead =
                    |place: &KeyValue| (place.create_revision, &place.key) < (key.create_revision, &key.key);
                self.places.insert(self.places.partition_point(is_ahead), key.clone());
            }
            None => {}
        }
    }

    fn holder_count(&self) -> usize {
        let Some(mode) = self.places.first().map(Mode::of) else { return 0 };
        let count_max = mode.holder_count_max(self.permits);
        self.places.iter().take(count_max).take_while(|claim| Mode::of(claim) == mode).count()
    }

    fn needs_permits(&self) -> bool {
        self.places.iter().filter(|claim| Mode::of(claim) == Mode::Permits).nth(1).is_some()
    }
}

impl Client {
    /// Who holds a lock now, and who waits for it.
    pub async fn lock_queue(&self, lock: impl Into<Bytes>) -> Result<LockQueue, ClientError> {
        let lock = lock.into();
        let mut queue = LockQueue::new(lock.clone(), self.get(by_age(&lock, SortOrder::Ascend)).await?);
        if queue.needs_permits() {
            queue.permits = permits(self.stored_permits(&lock).await?.as_ref());
        }
        Ok(queue)
    }

    /// The queues of several locks at a revision (0: now), with few requests. Of each queue, it fetches the `len` oldest keys, or all if
    /// `len` is 0. If these may lack a holder, it fetches the whole queue.
    pub async fn lock_heads(
        &self,
        locks: &[Bytes],
        len: usize,
        revision: i64,
    ) -> Result<Vec<LockQueue>, ClientError> {
        let oldest = |lock: &Bytes| by_age(lock, SortOrder::Ascend).revision(revision);
        let limit = i64::try_from(len).unwrap_or(0);
        let heads = self.get_each(locks.iter().map(|lock| oldest(lock).limit(limit)).collect()).await?;
        let mut queues: Vec<_> =
            locks.iter().zip(heads).map(|(lock, head)| LockQueue::new(lock.clone(), head)).collect();
        self.read_permits(&mut queues, revision).await?;
        for queue in queues.iter_mut().filter(|queue| !queue.has_all_holders()) {
            *queue = LockQueue::new(queue.lock.clone(), self.get(oldest(&queue.lock)).await?);
            self.read_permits(slice::from_mut(queue), revision).await?;
        }
        Ok(queues)
    }

    async fn read_permits(&self, queues: &mut [LockQueue], revision: i64) -> Result<(), ClientError> {
        let semaphores: Vec<_> = queues.iter_mut().filter(|queue| queue.needs_permits()).collect();
        let reads = semaphores.iter().map(|queue| Get::key(queue.lock.clone()).revision(revision)).collect();
        for (queue, setting) in semaphores.into_iter().zip(self.get_each(reads).await?) {
            queue.permits = permits(setting.kvs.first());
        }
        Ok(())
    }

    async fn get_each(&self, reads: Vec<Get>) -> Result<Vec<RangeResponse>, ClientError> {
        let mut ranges = Vec::new();
        for reads in reads.chunks(READS_PER_TXN) {
            for answer in self.txn(reads.iter().cloned().fold(Txn::new(), Txn::then)).await?.responses {
                if let Some(Response::ResponseRange(range)) = answer.response {
                    ranges.push(range);
                }
            }
        }
        Ok(ranges)
    }

    /// How many sessions hold a lock now: more than one if it is shared or a semaphore.
    pub async fn holder_count(&self, lock: impl Into<Bytes>) -> Result<usize, ClientError> {
        Ok(self.lock_queue(lock).await?.holder_count())
    }

    /// The key of the oldest holder of a lock. Unlike [`Client::lock_queue`], this does not usually fetch the waiters.
    pub async fn first_holder(&self, lock: impl Into<Bytes>) -> Result<Option<KeyValue>, ClientError> {
        Ok(first_holder(self, &lock.into()).await?.0)
    }

    /// The key with the number of permits.
    pub(crate) async fn stored_permits(&self, semaphore: &Bytes) -> Result<Option<KeyValue>, ClientError> {
        Ok(self.get(Get::key(semaphore.clone())).await?.kvs.pop())
    }
}

/// The oldest key in the queue, and the revision of the read.
pub(crate) async fn first_holder(
    client: &Client,
    lock: &[u8],
) -> Result<(Option<KeyValue>, i64), ClientError> {
    let mut response = client.get(oldest_claim(lock)).await?;
    if response.kvs.iter().any(|key| !is_in_queue(lock, key)) {
        response = client.get(by_age(lock, SortOrder::Ascend)).await?;
    }
    let revision = response.header.map_or(0, |header| header.revision);
    Ok((response.kvs.into_iter().find(|key| is_in_queue(lock, key)), revision))
}

/// The keys for which users of a lock or an election need permissions. Those of `a` include the lock `a/b`, but not `ab`.
pub fn lock_key_ranges(lock: &[u8]) -> Vec<KeyRange> {
    vec![KeyRange::between(lock.to_vec(), [lock, b"\x01"].concat()), KeyRange::prefix(below(lock))]
}

/// Finds the oldest key below a lock, which etcd's clients treat as its holder. It can be data, or belong to a lock with a
/// longer name: [`Client::first_holder`] skips those.
pub fn oldest_claim(lock: &[u8]) -> Get {
    by_age(lock, SortOrder::Ascend).limit(1)
}

/// Reads all keys below a lock. Filter them with [`is_in_queue`].
pub(crate) fn by_age(lock: &[u8], order: SortOrder) -> Get {
    Get::prefix(below(lock)).sort(SortTarget::Create, order)
}

/// Whether a key is in the queue for a lock. Data below the name is not, and neither are the claims of `a/b` in the queue of `a`.
pub(crate) fn is_in_queue(lock: &[u8], key: &KeyValue) -> bool {
    // The elections of Node's `etcd3` write the ID in decimal.
    let is_decimal = || rest_below(lock, &key.key) == Some(key.lease.to_string().as_bytes());
    key.lease != 0
        && (key.key == claim_key(lock, LeaseId(key.lease)) || is_of_rw_mutex(lock, &key.key) || is_decimal())
}

/// Whether a key belongs to `RWMutex` of etcd's Go client: `NAME/read/TIME` or `NAME/write/TIME`, in nanoseconds since 1970. Its readers wait
/// only for its own writers.
pub(crate) fn is_of_rw_mutex(lock: &[u8], key: &[u8]) -> bool {
    let rest = rest_below(lock, key).unwrap_or_default();
    let time = rest.strip_prefix(b"read/").or_else(|| rest.strip_prefix(b"write/")).unwrap_or_default();
    // Lease IDs are shorter: a lock can have the name `NAME/read`.
    time.len() == 19 && time.iter().all(u8::is_ascii_digit)
}

fn rest_below<'a>(lock: &[u8], key: &'a [u8]) -> Option<&'a [u8]> {
    key.strip_prefix(lock)?.strip_prefix(b"/")
}

/// The prefix of all claims.
pub(crate) fn below(lock: &[u8]) -> Vec<u8> {
    [lock, b"/"].concat()
}

pub(crate) fn key_of_chosen(lock: &[u8]) -> Bytes {
    [lock, b"\0next"].concat().into()
}

pub(crate) fn key_of_reason(lock: &[u8], token: i64) -> Bytes {
    [lock, format!("\0broken {token}").as_bytes()].concat().into()
}

/// The number of permits of a semaphore.
pub(crate) fn permits(setting: Option<&KeyValue>) -> usize {
    setting.and_then(number).unwrap_or(1).max(1)
}

/// The number in the value of a key.
pub(crate) fn number<N: FromStr>(kv: &KeyValue) -> Option<N> {
    std::str::from_utf8(&kv.value).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_of_rw_mutex_are_taken_for_them() {
        for key in ["a/read/1766505600000000000", "a/write/1766505600000000000"] {
            assert!(is_of_rw_mutex(b"a", key.as_bytes()), "{key}");
        }
        for key in ["a/694d81b2a1c3f05e", "a/read/694d81b2a1c3f05e", "a/readme", "b/read/1766505600000000000"]
        {
            assert!(!is_of_rw_mutex(b"a", key.as_bytes()), "{key}");
        }
    }

    #[test]
    fn only_claims_on_the_name_itself_are_in_the_queue() {
        let counts = |key: Bytes, lease| {
            is_in_queue(b"a", &KeyValue { key, lease, value: "3".into(), ..KeyValue::default() })
        };
        assert!(["a/2a", "a/42", "a/read/1766505600000000000"].iter().all(|key| counts((*key).into(), 42)));
        assert!(!counts("a/17".into(), 42) && !counts("a/2a".into(), 0) && !counts("a/0".into(), 0));
        for other in [&b"a/b"[..], b"a/", b"a/7", b"a/read", b"ab"] {
            assert!(!counts(other.into(), 0), "its permits");
            for key in [claim_key(other, LeaseId(7)), key_of_chosen(other), key_of_reason(other, 9)] {
                assert!(!counts(key.clone(), 7), "{key:?}");
            }
        }
    }

    #[test]
    fn a_malformed_ephemeral_claim_is_exclusive() {
        let mode = |number| {
            Mode::of(&KeyValue { value: format!("{EPHEMERAL}{number}").into(), ..KeyValue::default() })
        };
        assert_eq!(mode("20"), Mode::Ephemeral(20));
        for number in ["", "0", "02", "+2", "-2", "2 ", "99999999999999999999999"] {
            assert_eq!(mode(number), Mode::Exclusive, "{number}");
        }
    }

    #[test]
    fn a_negative_lease_id_has_a_sign_in_its_claim() {
        assert_eq!(claim_key(b"a", LeaseId(-0x2a)), "a/-2a");
    }
}

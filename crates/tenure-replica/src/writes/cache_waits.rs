//! Holds back the responses to writes until no [strict cache](tenure_state::caches) can return an older value.
//!
//! A response waits for each cache on its prefixes until the cache confirms the revision, or releases its lease, or until the time has
//! passed that the lease had left. That time is counted on this member's monotonic clock, so a change of the leader does not matter.
//! Confirmations only shorten the wait, so they are not in the log.
//!
//! A prefix can have many caches and many waiting writes. So only the first write looks at the caches, and at each of them only until it
//! has passed. What it finds often ends the wait of the next writes too.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Change, LeaseRow};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::caches::{CachePrefix, PrefixSet, TTL_MAX};
use tenure_state::command::LeaseTerms;
use tenure_state::effort::Effort;
use tenure_state::ids::{LeaseId, Nanos, Revision};

use crate::effect::{Answer, CacheWait, Failure};
use crate::ids::Ticket;

/// If this many responses wait, further writes to cached prefixes are refused.
const WAITING_MAX: usize = 10_000;
/// The clock of this member may be fast by one part in this many, compared with the leader's.
const DRIFT_PARTS: u64 = 1_000;
/// How often the confirmations of ended leases and the queues of disallowed prefixes are dropped.
const SWEEP_EVERY: Nanos = Nanos::from_secs(10);
/// The work of one turn, which takes a few milliseconds. To take a response from a queue costs one unit.
const TURN_EFFORT: usize = 12_000;
const CACHE_EFFORT: usize = 4;

#[derive(Default)]
pub(crate) struct CacheWaits {
    responses: BTreeMap<Ticket, Waiting>,
    /// For the prefixes that writes have waited for.
    queues: BTreeMap<Bytes, Queue>,
    /// By renewal ID. Other members may report a confirmation before this one has applied the grant.
    confirmed: BTreeMap<LeaseId, Confirmed>,
    sweep_at: Nanos,
    /// What clients have confirmed in this turn, for the other members.
    unsent: Vec<(LeaseId, Revision)>,
    deadline: Option<Nanos>,
    bugs: Bugs,
}

/// The response to an applied write.
pub(crate) struct Response {
    pub(crate) ticket: Ticket,
    pub(crate) revision: Revision,
    pub(crate) answer: Result<Answer, Failure>,
}

/// What a response waits for. It is taken right after its entry.
#[derive(Default)]
pub(crate) struct Awaited {
    /// Each with the revision of its last change, and the last deadline of its caches.
    prefixes: Vec<(Bytes, Revision, Nanos)>,
    lease_clock: Nanos,
}

/// The responses that wait for one prefix, and what is known of its caches.
#[derive(Default)]
struct Queue {
    /// In the order of the log.
    places: VecDeque<WaitingWrite>,
    /// No lease of a cache lasts longer. `None` until a write needs it.
    last_deadline: Option<Nanos>,
    /// No cache with a lease returns anything older than this revision.
    settled: Revision,
    scan: Scan,
}

/// How far the first response of a queue has come through the caches.
struct Scan {
    next: LeaseId,
    /// The caches before `next` have all confirmed this revision, which may be before the write.
    confirmed: Revision,
    /// The cache for which it waited last. Its lease may expire before the wait ends.
    cache: Option<Unconfirmed>,
}

impl Default for Scan {
    fn default() -> Scan {
        Scan { next: LeaseId(i64::MIN), confirmed: Revision(i64::MAX), cache: None }
    }
}

struct Waiting {
    response: Response,
    /// In how many queues it still is.
    prefix_count: usize,
    /// A cache that did not confirm it.
    late: Option<LeaseTerms>,
}

struct WaitingWrite {
    ticket: Ticket,
    revision: Revision,
    /// When the write was applied, by the monotonic clock and by the lease clock.
    since: Nanos,
    lease_clock: Nanos,
    /// The last deadline that a cache had then. A cache that is renewed and revoked afterwards does not prolong the wait.
    last_deadline: Nanos,
}

struct Unconfirmed {
    lease: LeaseRow,
    /// When the wait for it ends, on the monotonic clock.
    until: Nanos,
}

struct Confirmed {
    revision: Revision,
    heard_at: Nanos,
}

impl Awaited {
    pub(crate) fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }
}

impl CacheWaits {
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.responses.len() >= WAITING_MAX
    }

    /// Notes the grants and renewals of caches. Call it for each entry.
    pub(crate) fn applied(&mut self, changes: &[Change]) {
        if self.queues.is_empty() {
            return;
        }
        for change in changes {
            if let Change::Lease(lease) = change
                && let Some(prefix) = &lease.terms.details().cache_prefix
                && let Some(Queue { last_deadline: Some(last), .. }) = self.queues.get_mut(&prefix[..])
            {
                *last = lease.base.max(*last);
            }
        }
    }

    /// A snapshot has skipped entries.
    pub(crate) fn state_replaced(&mut self) {
        self.queues.values_mut().for_each(|queue| queue.last_deadline = None);
    }

    pub(crate) fn awaited(&mut self, prefixes: PrefixSet, state: &State) -> Awaited {
        let of_prefix = |known: &CachePrefix| {
            let find =
                || state.caches_of(&known.prefix).map(|cache| cache.base).fold(Nanos::ZERO, Nanos::max);
            let last =
                *self.queues.entry(known.prefix.clone()).or_default().last_deadline.get_or_insert_with(find);
            (known.prefix.clone(), known.changed, last.max(known.revoked_until))
        };
        Awaited { prefixes: prefixes.of(state).map(of_prefix).collect(), lease_clock: state.clock() }
    }

    pub(crate) fn add(&mut self, response: Response, awaited: Awaited, now: Nanos) {
        let ticket = response.ticket;
        let Awaited { prefixes, lease_clock } = awaited;
        self.responses.insert(ticket, Waiting { response, prefix_count: prefixes.len(), late: None });
        for (prefix, revision, last_deadline) in prefixes {
            self.queues.entry(prefix).or_default().places.push_back(WaitingWrite {
                ticket,
                revision,
                since: now,
                lease_clock,
                last_deadline,
            });
        }
    }

    /// A client confirms a revision. It is ignored unless the renewal ID belongs to a cache.
    pub(crate) fn confirm(&mut self, state: &State, renewal_id: LeaseId, revision: Revision, now: Nanos) {
        if is_of_cache(state, renewal_id) {
            self.unsent.push((renewal_id, revision));
            self.heard(renewal_id, revision, now);
        }
    }

    pub(crate) fn heard(&mut self, renewal_id: LeaseId, revision: Revision, now: Nanos) {
        let confirmed = self.confirmed.entry(renewal_id).or_insert(Confirmed { revision, heard_at: now });
        *confirmed = Confirmed { revision: revision.max(confirmed.revision), heard_at: now };
    }

    /// The confirmations to send to the other members.
    pub(crate) fn take_unsent(&mut self) -> Vec<(LeaseId, Revision)> {
        std::mem::take(&mut self.unsent)
    }

    /// The responses whose wait is over.
    pub(crate) fn turn(&mut self, state: &State, now: Nanos) -> Vec<(Response, CacheWait)> {
        if self.sweep_at <= now {
            self.sweep_at = now + SWEEP_EVERY;
            self.confirmed
                .retain(|id, confirmed| now < confirmed.heard_at + TTL_MAX || is_of_cache(state, *id));
            self.queues
                .retain(|prefix, queue| !queue.places.is_empty() || state.cache_prefix(prefix).is_some());
        }
        let mut done = Vec::new();
        self.deadline = None;
        // An entry that revokes caches has removed their leases, but not noted their deadlines yet.
        if !state.is_changing_leases() && !self.responses.is_empty() {
            let mut queues = std::mem::take(&mut self.queues);
            let busy_count = queues.values().filter(|queue| !queue.places.is_empty()).count();
            let share = Effort::new((TURN_EFFORT / busy_count).max(CACHE_EFFORT));
            let next = queues
                .iter_mut()
                .filter_map(|(prefix, queue)| self.advance(state, prefix, queue, now, share, &mut done));
            self.deadline = next.min();
            self.queues = queues;
        }
        done
    }

    /// When a wait can end without an input.
    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        self.deadline
    }

    /// Later writes of a prefix never end their wait before earlier ones, so only the first one in the queue matters. Returns when to
    /// continue.
    fn advance(
        &mut self,
        state: &State,
        prefix: &[u8],
        queue: &mut Queue,
        now: Nanos,
        mut effort: Effort,
        done: &mut Vec<(Response, CacheWait)>,
    ) -> Option<Nanos> {
        while let Some(place) = queue.places.front() {
            if effort.is_spent() {
                return Some(now);
            }
            effort.spend(1);
            let revoked_until = state.cache_prefix(prefix).map_or(Nanos::ZERO, |known| known.revoked_until);
            let until = self.end_of(place, revoked_until.min(place.last_deadline), TTL_MAX);
            if until > now {
                queue.scan.cache = None;
                return Some(until);
            }
            if place.revision > queue.settled {
                if let Some(until) = self.scan(state, prefix, place, &mut queue.scan, now, &mut effort) {
                    return Some(until);
                }
                queue.settled = place.revision.max(queue.scan.confirmed);
            }
            // A cache that was released in time is not late.
            let late = std::mem::take(&mut queue.scan).cache.filter(|Unconfirmed { lease, until }| {
                (*until <= now || lease.base <= state.clock())
                    && self.confirmed_by(&lease.terms) < place.revision
            });
            done.extend(self.leave(place, late.map(|cache| cache.lease.terms), now));
            queue.places.pop_front();
        }
        None
    }

    /// Goes on to the next cache for which the write must wait. Returns when to continue, or `None` if there is no such cache.
    fn scan(
        &self,
        state: &State,
        prefix: &[u8],
        place: &WaitingWrite,
        scan: &mut Scan,
        now: Nanos,
        effort: &mut Effort,
    ) -> Option<Nanos> {
        // The scan can miss a cache that is granted from now on. Such a cache starts with this revision, but may lack later ones.
        scan.confirmed = scan.confirmed.min(state.revision());
        for lease in state.caches_from(prefix, scan.next) {
            scan.next = lease.terms.id;
            if effort.is_spent() {
                return Some(now);
            }
            effort.spend(CACHE_EFFORT);
            let confirmed = self.confirmed_by(&lease.terms);
            // A cache that was granted after the write starts with it.
            if confirmed < place.revision && lease.granted_at <= place.lease_clock {
                // A renewal after the write counts only once the cache has the write. So the TTL limits the wait.
                let ttl = if self.bugs.has(Bug::RenewalsProlongWait) { Nanos::MAX } else { lease.terms.ttl };
                let until = self.end_of(place, lease.base, ttl);
                if until > now {
                    scan.cache = Some(Unconfirmed { lease, until });
                    return Some(until);
                }
            }
            scan.confirmed = scan.confirmed.min(confirmed);
        }
        None
    }

    fn confirmed_by(&self, cache: &LeaseTerms) -> Revision {
        self.confirmed.get(&cache.details().renewal_id).map_or(Revision::ZERO, |confirmed| confirmed.revision)
    }

    /// When a lease has certainly run out that lasts until this reading of the lease clock.
    fn end_of(&self, place: &WaitingWrite, until: Nanos, ttl: Nanos) -> Nanos {
        let left = until.saturating_sub(place.lease_clock).min(ttl);
        let left = if self.bugs.has(Bug::CacheWaitTooShort) { Nanos(left.0 / 2) } else { left };
        place.since + left + Nanos(left.0 / DRIFT_PARTS)
    }

    /// Returns the response if it is in no other queue.
    fn leave(
        &mut self,
        place: &WaitingWrite,
        late: Option<LeaseTerms>,
        now: Nanos,
    ) -> Option<(Response, CacheWait)> {
        let waiting = self.responses.get_mut(&place.ticket).expect("each place has a response");
        waiting.prefix_count -= 1;
        waiting.late = waiting.late.take().or(late);
        if waiting.prefix_count > 0 {
            return None;
        }
        let Waiting { response, late, .. } = self.responses.remove(&place.ticket)?;
        Some((response, CacheWait { ticket: place.ticket, took: now.saturating_sub(place.since), late }))
    }
}

fn is_of_cache(state: &State, renewal_id: LeaseId) -> bool {
    let id = state.resolve_renewal(renewal_id);
    id != renewal_id && state.lease_terms(id).is_some_and(LeaseTerms::is_cache)
}

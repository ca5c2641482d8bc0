//! Holds back the responses to writes until no [strict cache](tenure_state::caches) can return an older value.
//!
//! A response waits for each cache on its prefixes until the cache confirms the revision, or releases its lease, or until the time has
//! passed that the lease had left. That time is counted on this member's monotonic clock, so a change of the leader does not matter.
//! Confirmations only shorten the wait, so they are not in the log.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::LeaseRow;
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::caches::{CachePrefix, PrefixSet, TTL_MAX};
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{LeaseId, Nanos, Revision};

use crate::effect::{Answer, CacheWait, Failure};
use crate::ids::Ticket;

/// If this many responses wait, further writes to cached prefixes are refused.
const WAITING_MAX: usize = 10_000;
/// The clock of this member may be fast by one part in this many, compared with the leader's.
const DRIFT_PARTS: u64 = 1_000;
/// How often the confirmations of leases that have ended are dropped.
const SWEEP_EVERY: Nanos = Nanos::from_secs(10);

#[derive(Default)]
pub(crate) struct CacheWaits {
    responses: BTreeMap<Ticket, Waiting>,
    /// For each prefix, in the order of the log.
    queues: BTreeMap<Bytes, VecDeque<Place>>,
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

struct Waiting {
    response: Response,
    /// In how many queues it still is.
    prefix_count: usize,
    /// A cache that did not confirm it.
    late: Option<LeaseTerms>,
}

struct Place {
    ticket: Ticket,
    revision: Revision,
    /// When the write was applied, by the monotonic clock and by the lease clock.
    since: Nanos,
    lease_clock: Nanos,
    /// The last deadline that a cache had then. A cache that is renewed and revoked afterwards does not prolong the wait.
    last_deadline: Nanos,
    /// The cache for which it waited last. Its lease may expire before the wait ends.
    cache: Option<Unconfirmed>,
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

/// What the caches of a prefix mean for a write.
enum Verdict {
    /// `cache` has not confirmed the write. It is `None` if its lease was revoked.
    Wait { until: Nanos, cache: Option<LeaseRow> },
    /// All caches have confirmed this revision, which may be before the write.
    Done { confirmed: Revision },
}

impl Awaited {
    pub(crate) fn of(prefixes: PrefixSet, state: &State) -> Awaited {
        let of_prefix = |known: &CachePrefix| {
            let deadlines = state.caches_of(&known.prefix).map(|cache| cache.base);
            (known.prefix.clone(), known.changed, deadlines.fold(known.revoked_until, Nanos::max))
        };
        let prefixes = prefixes.of(state).map(of_prefix).collect();
        Awaited { prefixes, lease_clock: state.clock() }
    }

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

    pub(crate) fn add(&mut self, response: Response, awaited: Awaited, now: Nanos) {
        let (ticket, Awaited { prefixes, lease_clock }) = (response.ticket, awaited);
        self.responses.insert(ticket, Waiting { response, prefix_count: prefixes.len(), late: None });
        for (prefix, revision, last_deadline) in prefixes {
            self.queues.entry(prefix).or_default().push_back(Place {
                ticket,
                revision,
                since: now,
                lease_clock,
                last_deadline,
                cache: None,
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
        if !self.confirmed.is_empty() && self.sweep_at <= now {
            self.sweep_at = now + SWEEP_EVERY;
            self.confirmed
                .retain(|id, confirmed| now < confirmed.heard_at + TTL_MAX || is_of_cache(state, *id));
        }
        let mut done = Vec::new();
        self.deadline = None;
        // An entry that revokes caches has removed their leases, but not noted their deadlines yet.
        if !state.is_changing_leases() {
            let mut queues = std::mem::take(&mut self.queues);
            queues.retain(|prefix, queue| {
                self.advance(state, prefix, queue, now, &mut done);
                !queue.is_empty()
            });
            self.queues = queues;
        }
        done
    }

    /// When a wait can end without an input.
    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        self.deadline
    }

    /// Later writes of a prefix never end their wait before earlier ones, so only the first one in the queue matters.
    fn advance(
        &mut self,
        state: &State,
        prefix: &[u8],
        queue: &mut VecDeque<Place>,
        now: Nanos,
        done: &mut Vec<(Response, CacheWait)>,
    ) {
        let mut all_confirmed = Revision::ZERO;
        while let Some(place) = queue.front_mut() {
            let revoked_until = state.cache_prefix(prefix).map_or(Nanos::ZERO, |known| known.revoked_until);
            let verdict = match self.end_of(place, revoked_until.min(place.last_deadline), TTL_MAX) {
                until if until > now => Verdict::Wait { until, cache: None },
                _ if place.revision <= all_confirmed => Verdict::Done { confirmed: all_confirmed },
                _ => self.judge(state.caches_of(prefix), place, now),
            };
            match verdict {
                Verdict::Wait { until, cache } => {
                    self.deadline = Some(self.deadline.map_or(until, |other| other.min(until)));
                    place.cache = cache.map(|lease| Unconfirmed { lease, until });
                    return;
                }
                Verdict::Done { confirmed } => {
                    all_confirmed = confirmed;
                    // A cache that was released in time is not late.
                    let late = place.cache.take().filter(|Unconfirmed { lease, until }| {
                        (*until <= now || lease.base <= state.clock())
                            && self.confirmed_by(&lease.terms) < place.revision
                    });
                    let late = late.map(|cache| cache.lease.terms);
                    done.extend(self.leave(place, late, now));
                    queue.pop_front();
                }
            }
        }
    }

    fn judge(&self, caches: impl Iterator<Item = LeaseRow>, place: &Place, now: Nanos) -> Verdict {
        let mut all_confirmed = Revision(i64::MAX);
        for cache in caches {
            let confirmed = self.confirmed_by(&cache.terms);
            all_confirmed = all_confirmed.min(confirmed);
            // A cache that was granted after the write starts with it.
            if confirmed < place.revision && cache.granted_at <= place.lease_clock {
                // A renewal after the write counts only once the cache has the write. So the TTL limits the wait.
                let ttl = if self.bugs.has(Bug::RenewalsProlongWait) { Nanos::MAX } else { cache.terms.ttl };
                let until = self.end_of(place, cache.base, ttl);
                if until > now {
                    return Verdict::Wait { until, cache: Some(cache) };
                }
            }
        }
        Verdict::Done { confirmed: all_confirmed }
    }

    fn confirmed_by(&self, cache: &LeaseTerms) -> Revision {
        self.confirmed.get(&cache.details().renewal_id).map_or(Revision::ZERO, |confirmed| confirmed.revision)
    }

    /// When a lease has certainly run out that lasts until this reading of the lease clock.
    fn end_of(&self, place: &Place, until: Nanos, ttl: Nanos) -> Nanos {
        let left = until.saturating_sub(place.lease_clock).min(ttl);
        let left = if self.bugs.has(Bug::CacheWaitTooShort) { Nanos(left.0 / 2) } else { left };
        place.since + left + Nanos(left.0 / DRIFT_PARTS)
    }

    /// Returns the response if it is in no other queue.
    fn leave(
        &mut self,
        place: &Place,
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
        Some((response, CacheWait { took: now.saturating_sub(place.since), late }))
    }
}

fn is_of_cache(state: &State, renewal_id: LeaseId) -> bool {
    let id = state.resolve_renewal(renewal_id);
    id != renewal_id && state.lease_terms(id).is_some_and(LeaseTerms::is_cache)
}

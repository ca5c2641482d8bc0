//! Answers about the lease table and its queues.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::applied::{EndedLease, LeaseRow};
use tenure_state::ids::{LeaseId, Nanos, Revision};

use crate::input::{LeaseState, PageEnd, QueuePlace};

/// A page of the lease table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeasePage {
    /// The lease clock of this page.
    pub clock: Nanos,
    pub live: Vec<LeaseInfo>,
    /// Newest first.
    pub ended: Vec<Arc<EndedLease>>,
    /// The leases of the page that the user may not see. All leases have only the keys and claims that the user may see.
    pub hidden: BTreeSet<LeaseId>,
    /// Where the next page continues, for [`crate::input::LeaseQuery::after`]. `None` on the last page.
    pub next: Option<PageEnd>,
    /// The counts of live leases, if they were requested and no lease can be hidden from the user.
    pub counts: Option<LiveCounts>,
    /// No entry was applied while the live leases were read, so they agree with `counts`.
    pub is_atomic: bool,
    /// The dates of [`crate::input::LeaseQuery::revisions`]. 0 if one is unknown.
    pub dates_unix_ms: Vec<u64>,
}

/// A lease that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    /// The [`LeasePage::next`] of a page that ends with this lease.
    pub place: PageEnd,
    pub row: LeaseRow,
    /// Until when its holder can rely on it. For a lease without a TTL, this is that of the lease above it.
    pub usable_until: Nanos,
    pub claims: Vec<Claim>,
    /// See [`crate::input::LeaseQuery::is_brief`].
    pub claims_omitted: bool,
    /// It has claims, but holds none of their resources. Unlike `claims`, this does not depend on the user.
    pub is_waiting: bool,
    /// For the lease of a cache: no key with its prefix has changed after this revision.
    pub cache_revision: Revision,
    pub key_count: usize,
    /// The beginning of its lowest key. Empty if the user may not read that key, or sees a holder.
    pub first_key: Bytes,
    /// Empty unless requested.
    pub keys: Vec<Bytes>,
}

impl LeaseInfo {
    /// Its state at this reading of the lease clock.
    pub fn state(&self, clock: Nanos) -> LeaseState {
        // A lease without a grace period that is due is about to end, but not late.
        let is_late = self.usable_until <= clock && self.row.deadline > clock;
        match (is_late, self.is_pending()) {
            (true, _) => LeaseState::Late,
            (false, true) => LeaseState::Pending,
            (false, false) => LeaseState::Active,
        }
    }

    /// Whether it was granted with a resource that it does not hold.
    pub fn is_pending(&self) -> bool {
        let resource = &self.row.terms.details().resource;
        let holds = |claim: &Claim| claim.ahead == 0 && claim.resource == *resource;
        !resource.is_empty() && !self.claims.iter().any(holds)
    }
}

/// The place of a lease in the queue for a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub resource: Bytes,
    /// The fencing token: the revision that created the claim.
    pub token: Revision,
    /// How many others are ahead. 0: the lease holds the resource.
    pub ahead: usize,
}

/// How many live leases are in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LiveCounts {
    pub active: usize,
    pub pending: usize,
    pub late: usize,
    /// They also count in their states.
    pub waiting: usize,
}

/// A page of the queues that have claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueuePage {
    /// The revision at which the queues were read.
    pub at: Revision,
    pub queues: Vec<QueueInfo>,
    /// Where the next page starts. `None` on the last page.
    pub next: Option<QueuePlace>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueInfo {
    pub resource: Bytes,
    pub claim_count: usize,
    /// Includes the keys that are no claims on this resource.
    pub key_count: usize,
    /// The token of the oldest claim, its lease, and the holder of this lease unless it is hidden.
    pub token: Revision,
    pub lease: LeaseId,
    pub holder: String,
}

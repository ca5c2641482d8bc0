//! IDs of requests, watch streams and proposals.

use tenure_state::ids::MemberId;

/// A request that waits for a response. The caller chooses the ID, which must be unique among waiting requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A client's watch stream. The caller chooses the ID, and may use it only once in each process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

impl StreamId {
    /// The streams from this one on belong to the server itself, and not to clients.
    pub const FIRST_INTERNAL: StreamId = StreamId(1 << 63);
}

/// Who proposed a log entry. The proposer finds the waiting request with it when the entry is applied. It is unique because each
/// process of a member draws a new `life`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId {
    pub member: MemberId,
    pub life: u64,
    pub number: u64,
}

/// What waits for evicted values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetcher {
    /// The entry with this index. All later entries wait too, so it must not wait behind reads.
    Entry(u64),
    Read(Ticket),
}

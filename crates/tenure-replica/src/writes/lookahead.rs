//! Lets a member answer renewals that are committed but not applied, because they wait behind a large entry or for the leader's disk. It
//! passes the waiting entries to a `Forecast`, which predicts their results.

use tenure_state::applied::Renewed;
use tenure_state::effort::Effort;
use tenure_state::{Forecast, State};

use crate::consensus::Consensus;
use crate::entry::Proposal;
use crate::ids::ProposalId;

/// How many bytes of entries one turn reads, unless the first is larger. This takes a few milliseconds.
const TURN_BYTES_MAX: usize = 256 << 10;

/// The batches of a lease step, and those of its results that are certain.
pub(crate) type Foreseen = (Vec<ProposalId>, Vec<Renewed>);

/// Exists while entries wait to be applied.
pub(crate) struct Lookahead {
    forecast: Forecast,
    /// The index of the next entry to read.
    next: u64,
    /// The last entry that waited at the start.
    until: u64,
}

impl Lookahead {
    pub(crate) fn new(state: &State, committed: u64) -> Lookahead {
        Lookahead { forecast: Forecast::new(state), next: state.applied() + 1, until: committed }
    }

    /// Whether it must start again. A forecast cannot skip entries, and it would grow without limit if entries always waited.
    pub(crate) fn is_outdated(&self, state: &State) -> bool {
        state.applied() >= self.next.min(self.until)
    }

    /// Reads the next waiting entries.
    pub(crate) fn advance(&mut self, state: &State, consensus: &Consensus) -> Vec<Foreseen> {
        let mut foreseen = Vec::new();
        let mut bytes = Effort::new(TURN_BYTES_MAX);
        while !bytes.is_spent()
            && let Some(entry) = consensus.committed_entry(self.next)
            // Apply reports an entry that cannot be decoded.
            && let Ok(mut proposal) = Proposal::decode(entry.data.clone())
        {
            bytes.spend(entry.data.len());
            let batches = std::mem::take(&mut proposal.batches);
            let renewed = self.forecast.add(state, &proposal.into_entry(entry.index, entry.term));
            foreseen.extend((!renewed.is_empty()).then_some((batches, renewed)));
            self.next += 1;
        }
        foreseen
    }
}

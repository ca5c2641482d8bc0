//! How many leases ended, by cause. It shows whether clients are silent, or leases end as intended.

use std::sync::Arc;

use prometheus::{IntCounter, IntCounterVec};
use tenure_state::applied::{EndCause, EndedLease};

/// The names of the causes in `tenure.v1`.
const CAUSES: [&str; 4] = ["not_renewed", "revoked_by_client", "parent_ended", "lifetime_over"];

/// In the order of [`CAUSES`].
pub(crate) struct LeaseEnds([IntCounter; CAUSES.len()]);

impl LeaseEnds {
    /// `ends` has the label `cause`.
    pub(super) fn new(ends: &IntCounterVec) -> LeaseEnds {
        LeaseEnds(CAUSES.map(|cause| ends.with_label_values(&[cause])))
    }

    pub(crate) fn count(&self, leases: &[Arc<EndedLease>]) {
        let mut counts = [0; CAUSES.len()];
        for lease in leases {
            counts[match lease.cause {
                EndCause::NotRenewed => 0,
                EndCause::Revoked { .. } | EndCause::Released { .. } | EndCause::Exited { .. } => 1,
                EndCause::ParentExpired | EndCause::ParentRevoked => 2,
                EndCause::LifetimeOver => 3,
            }] += 1;
        }
        for (counter, count) in self.0.iter().zip(counts) {
            counter.inc_by(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::LeaseRow;
    use tenure_state::command::LeaseTerms;
    use tenure_state::ids::{LeaseId, MemberId, Nanos};

    use super::*;
    use crate::telemetry::metrics::Metrics;

    #[test]
    fn each_ended_lease_counts_for_its_cause() {
        let ended = |cause| {
            let row = LeaseRow::root(LeaseTerms::new(LeaseId(1), Nanos::from_secs(1)), Nanos::ZERO);
            Arc::new(EndedLease::describe(row, cause))
        };
        let metrics = Metrics::new(MemberId(1), 1, false);
        metrics.lease_ends.count(&[ended(EndCause::ParentExpired), ended(EndCause::NotRenewed)]);
        metrics.lease_ends.count(&[ended(EndCause::ParentRevoked), ended(EndCause::LifetimeOver)]);
        let scraped = metrics.render(None, &[]);
        for (cause, count) in CAUSES.iter().zip([1, 0, 2, 1]) {
            let sample = format!("tenure_lease_ends_total{{cause=\"{cause}\"}} {count}\n");
            assert!(scraped.contains(&sample), "{sample}");
        }
    }
}

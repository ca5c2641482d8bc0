//! The duration of applying log entries, in etcd's metrics.

use prometheus::{Histogram, HistogramVec};
use tenure_replica::effect::Op;

/// Kinds of entries that etcd does not have count as `unknown`, which is etcd's label for all others.
const OPS: [(Op, &str); 8] = [
    (Op::Put, "Put"),
    (Op::DeleteRange, "DeleteRange"),
    (Op::Txn, "Txn"),
    (Op::Compaction, "Compaction"),
    (Op::LeaseGrant, "LeaseGrant"),
    (Op::LeaseRevoke, "LeaseRevoke"),
    (Op::Alarm, "Alarm"),
    (Op::Other, "unknown"),
];

/// Histograms in the order of [`OPS`]: failed, succeeded.
pub(crate) struct ApplyMetrics([[Histogram; 2]; OPS.len()]);

impl ApplyMetrics {
    /// `durations` has the labels `version`, `op` and `success`.
    pub(super) fn new(durations: &HistogramVec) -> ApplyMetrics {
        let of_op = |(_, name)| ["false", "true"].map(|ok| durations.with_label_values(&["v3", name, ok]));
        ApplyMetrics(OPS.map(of_op))
    }

    /// Records a turn that took `seconds` and applied `ops`. Entries are not timed individually, so each gets the same share.
    pub(crate) fn observe(&self, ops: &[(Op, bool)], seconds: f64) {
        for (op, succeeded) in ops {
            let place = OPS.iter().position(|(known, _)| known == op).expect("all operations are listed");
            self.0[place][usize::from(*succeeded)].observe(seconds / ops.len() as f64);
        }
    }
}

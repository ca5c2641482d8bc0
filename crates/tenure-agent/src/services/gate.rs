//! Blocks the lease renewals of a failing service instance while its key still says that it is healthy.
//!
//! If a process is partitioned or suspended, its instance becomes *late*: its TTL runs out, and clients stop using it. A renewal would
//! list the instance as healthy again, even if its checks have failed in the meantime.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use super::{
    check_state::{CheckState, CheckStatus},
    health::{Checks, Verdict},
};

pub(super) struct RenewalGate {
    /// Whether the key may say that this process is healthy.
    reads_healthy: AtomicBool,
    verdicts: watch::Receiver<Vec<Verdict>>,
    is_stopping: watch::Receiver<bool>,
    node_checks: Option<watch::Receiver<Vec<CheckState>>>,
}

impl RenewalGate {
    pub(super) fn new(checks: &Checks, node_checks: Option<watch::Receiver<Vec<CheckState>>>) -> RenewalGate {
        let verdicts = checks.verdicts.clone();
        let is_stopping = checks.is_stopping.clone();
        RenewalGate { reads_healthy: AtomicBool::new(false), verdicts, is_stopping, node_checks }
    }

    pub(super) fn set_reads_healthy(&self, reads_healthy: bool) {
        self.reads_healthy.store(reads_healthy, Ordering::SeqCst);
    }

    pub(super) fn allows_renewal(&self) -> bool {
        !self.reads_healthy.load(Ordering::SeqCst) || self.is_healthy()
    }

    fn is_healthy(&self) -> bool {
        let is_critical = |check: &CheckState| check.status == CheckStatus::Critical;
        let has_passed = self.verdicts.borrow().iter().all(|verdict| verdict.phase.is_healthy());
        let has_node_failed = self.node_checks.iter().any(|node| node.borrow().iter().any(is_critical));
        has_passed && !has_node_failed && !*self.is_stopping.borrow()
    }
}

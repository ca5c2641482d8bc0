//! The last report of problems, which all consoles and scrapes share. The agent checks the cluster only if a caller needs a newer report,
//! and only one check runs at a time.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_reports::problems::{Area, Checker, Findings, Report};
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

pub(crate) struct Problems {
    checker: Arc<Mutex<Checker>>,
    last: watch::Sender<Option<Arc<Checked>>>,
}

pub(crate) struct Checked {
    pub(crate) report: Report,
    ended_at: Instant,
    took: Duration,
}

/// How long a report is used again: a multiple of the time that its check took, within limits. So agents check a busy cluster less often.
#[derive(Clone, Copy)]
pub(crate) struct Reuse {
    pub(crate) factor: u32,
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

impl Problems {
    pub(crate) fn new(checker: Checker) -> Problems {
        Problems { checker: Arc::new(Mutex::new(checker)), last: watch::Sender::new(None) }
    }

    pub(crate) fn last(&self) -> Option<Arc<Checked>> {
        self.last.borrow().clone()
    }

    /// Returns the last report, or waits for a new one. The check continues if the caller stops waiting. See [`Checker::check`] for `hidden`
    /// and `found`.
    pub(crate) async fn current(
        &self,
        reuse: Reuse,
        hidden: Vec<Bytes>,
        found: impl Future<Output = BTreeMap<Area, Findings>> + Send + 'static,
    ) -> Arc<Checked> {
        let usable =
            || self.last().filter(|last| last.age() < (last.took * reuse.factor).clamp(reuse.min, reuse.max));
        if let Some(last) = usable() {
            return last;
        }
        let mut checker = Arc::clone(&self.checker).lock_owned().await;
        if let Some(of_other_caller) = usable() {
            return of_other_caller;
        }
        let last = self.last.clone();
        let check = tokio::spawn(async move {
            let began = Instant::now();
            let report = checker.check(&hidden, found.await).await;
            let checked = Arc::new(Checked { report, ended_at: Instant::now(), took: began.elapsed() });
            last.send_replace(Some(Arc::clone(&checked)));
            checked
        });
        check.await.expect("the task neither panics nor is aborted")
    }
}

impl Checked {
    pub(crate) fn age(&self) -> Duration {
        self.ended_at.elapsed()
    }
}

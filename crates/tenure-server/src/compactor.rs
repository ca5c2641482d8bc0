//! Automatic compaction, with etcd's two modes: keep a number of revisions, or a period of time.

use std::collections::VecDeque;
use std::time::Duration;

use tenure_replica::effect::Failure;
use tenure_state::ids::Revision;
use tenure_state::refusal::Refusal;
use tokio::time::{Instant, sleep};

use crate::config::AutoCompaction;
use crate::handle::Handle;
use crate::rounding;

/// How often the revision mode compacts.
const REVISIONS_EVERY: Duration = Duration::from_secs(5 * 60);
/// Number of samples per period. Long periods are sampled more often.
const SAMPLES_PER_SPAN: u32 = 10;
const SAMPLE_EVERY_MAX: Duration = Duration::from_secs(6 * 60);

/// Compacts until the loop has ended.
pub(crate) async fn run(handle: Handle, rule: AutoCompaction) {
    match rule {
        AutoCompaction::Revisions(keep) => by_revisions(handle, keep).await,
        AutoCompaction::Periodic(span) => by_span(handle, span).await,
    }
}

async fn by_revisions(handle: Handle, keep: i64) {
    loop {
        sleep(REVISIONS_EVERY).await;
        let Some(current) = current(&handle).await else { return };
        if current.0 > keep && !compact(&handle, Revision(current.0 - keep)).await {
            return;
        }
    }
}

async fn by_span(handle: Handle, span: Duration) {
    let every = (span / SAMPLES_PER_SPAN).min(SAMPLE_EVERY_MAX).max(Duration::from_millis(10));
    let mut samples: VecDeque<(Instant, Revision)> = VecDeque::new();
    loop {
        let Some(current) = current(&handle).await else { return };
        samples.push_back((Instant::now(), current));
        let mut old = None;
        while let Some((taken, revision)) = samples.front().copied() {
            if taken.elapsed() < span {
                break;
            }
            old = Some(revision);
            samples.pop_front();
        }
        if let Some(revision) = old
            && !compact(&handle, revision).await
        {
            return;
        }
        sleep(every).await;
    }
}

/// `None` if the loop has ended.
async fn current(handle: &Handle) -> Option<Revision> {
    handle.status().await.ok().map(|(header, _)| header.revision)
}

/// False if the loop has ended.
async fn compact(handle: &Handle, revision: Revision) -> bool {
    let Ok((_, status)) = handle.status().await else { return false };
    // Keeps whole groups for watches from rounded revisions, unless the space is needed.
    let needs_space = status.is_out_of_space || !status.alarms.is_empty();
    let revision = if needs_space { revision } else { rounding::group_start(revision) };
    match handle.compact(revision, false).await {
        Ok(_) => tracing::info!(revision = revision.0, "auto-compaction finished"),
        // Nothing was written since the last compaction, or a client compacted further.
        Err(Failure::Refused(Refusal::Compacted)) => {}
        Err(Failure::Stopped) => return false,
        Err(failure) => {
            tracing::warn!(revision = revision.0, %failure, "auto-compaction failed; retrying")
        }
    }
    true
}

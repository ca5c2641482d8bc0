//! Automatic compaction, with etcd's two modes: keep a number of revisions, or a period of time.

mod ages;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_replica::effect::{Failure, Status};
use tenure_state::ids::Revision;
use tenure_state::refusal::Refusal;
use tenure_storage::Note;
use tokio::time::{Instant, sleep};

use self::ages::Ages;
use crate::compat::rounding;
use crate::config::AutoCompaction;
use crate::driver::handle::Handle;

/// How often the revision mode compacts.
pub(crate) const REVISIONS_EVERY: Duration = Duration::from_secs(5 * 60);
/// How often it checks whether space is needed, or retries after a failure.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of samples per period. Long periods are sampled more often.
const SAMPLES_PER_SPAN: u32 = 10;
const SAMPLE_EVERY_MAX: Duration = Duration::from_secs(6 * 60);
/// The ages are saved after an eighth of the time since the start, within these limits. So even short runs count almost fully.
const SAVE_EVERY_MIN: Duration = Duration::from_millis(250);
const SAVE_EVERY_MAX: Duration = Duration::from_secs(60);

/// Deletes the history that is older than the retention.
pub(crate) struct Compactor {
    pub(crate) rule: AutoCompaction,
    /// See [`Compactor::history_age`].
    history_age_ms: AtomicU64,
}

impl Compactor {
    pub(crate) fn new(rule: AutoCompaction) -> Compactor {
        Compactor { rule, history_age_ms: AtomicU64::new(0) }
    }

    /// In the periodic mode: the age of the oldest sample that is not compacted.
    pub(crate) fn history_age(&self) -> Duration {
        Duration::from_millis(self.history_age_ms.load(Ordering::Relaxed))
    }

    /// Compacts until the loop has ended.
    pub(crate) async fn run(self: Arc<Self>, handle: Handle, note: Note) {
        match self.rule {
            AutoCompaction::Revisions(keep) => by_revisions(&handle, keep).await,
            AutoCompaction::Periodic(span) => self.by_span(&handle, span, note).await,
        }
    }

    async fn by_span(&self, handle: &Handle, span: Duration, note: Note) {
        let every = sample_every(span);
        let mut ages = note.read().and_then(|text| Ages::decode(&text)).unwrap_or_default();
        let started = Instant::now();
        let before = ages.now();
        let mut save_at = Duration::ZERO;
        let mut is_saved = true;
        while let Ok((_, status)) = handle.status().await {
            let running = started.elapsed();
            ages.sample(before + running, every, status.revision, status.compacted);
            self.history_age_ms.store(ages.oldest().as_millis() as u64, Ordering::Relaxed);
            if running >= save_at {
                save_at = running + (running / 8).clamp(SAVE_EVERY_MIN, SAVE_EVERY_MAX);
                is_saved = save(&note, &ages, is_saved).await;
            }
            // A member that is catching up after its start can be behind its own samples.
            if let Some(revision) = ages.older_than(span).filter(|revision| *revision <= status.revision) {
                compact(handle, &status, revision).await;
            }
            sleep(every.min(save_at.saturating_sub(running))).await;
        }
    }
}

/// The time between two compactions in the periodic mode.
pub(crate) fn sample_every(span: Duration) -> Duration {
    (span / SAMPLES_PER_SPAN).clamp(Duration::from_millis(10), SAMPLE_EVERY_MAX)
}

/// Begins at the start, because the server may restart before a whole interval has passed.
async fn by_revisions(handle: &Handle, keep: i64) {
    let mut due_at = Instant::now();
    while let Ok((_, status)) = handle.status().await {
        if Instant::now() >= due_at || needs_space(&status) {
            let revision = Revision(status.revision.0 - keep);
            if revision.0 <= 0 || compact(handle, &status, revision).await {
                due_at = Instant::now() + REVISIONS_EVERY;
            }
        }
        sleep(CHECK_EVERY).await;
    }
}

fn needs_space(status: &Status) -> bool {
    status.is_out_of_space || !status.alarms.is_empty()
}

/// Returns whether it succeeded. Logs only the first of several failures.
async fn save(note: &Note, ages: &Ages, was_saved: bool) -> bool {
    let note = note.clone();
    let text = ages.encode();
    // Other tasks of this thread must not wait for the disk.
    let Ok(Err(error)) = tokio::task::spawn_blocking(move || note.write(&text)).await else { return true };
    if was_saved {
        tracing::warn!(%error, "cannot save the ages of revisions; after a restart, history is kept longer");
    }
    false
}

/// Returns whether the history is compacted up to `revision` now.
async fn compact(handle: &Handle, status: &Status, revision: Revision) -> bool {
    // Keeps whole groups for watches from rounded revisions, unless the space is needed.
    let revision = if needs_space(status) { revision } else { rounding::group_start(revision) };
    if revision <= status.compacted || status.leader == 0 {
        return revision <= status.compacted;
    }
    match handle.compact(revision, false).await {
        Ok(_) => tracing::info!(revision = revision.0, "auto-compaction finished"),
        // Another member or a client was faster.
        Err(Failure::Refused(Refusal::Compacted) | Failure::Stopped) => {}
        Err(failure) => {
            tracing::warn!(revision = revision.0, %failure, "auto-compaction failed; retrying");
            return false;
        }
    }
    true
}

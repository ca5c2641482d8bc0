//! Makes `spawn_blocking` deterministic. Its thread waits until the process is idle, runs all jobs while the simulation waits, and ends.
//! So jobs take no simulated time, and they must not wait for tasks.

use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Builder;

static HAS_JOBS: AtomicBool = AtomicBool::new(false);
/// The simulation and the thread meet before the first job, and after the last.
static MEETING: Barrier = Barrier::new(2);

/// Makes the jobs of a runtime wait for [`run_jobs`].
pub(super) fn hold_back(runtime: &mut Builder) {
    runtime
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::ZERO)
        // This is the only hook that runs before `spawn_blocking` returns.
        .thread_name_fn(|| {
            HAS_JOBS.store(true, Ordering::Relaxed);
            "blocking".to_owned()
        })
        .on_thread_start(meet)
        .on_thread_stop(meet);
}

pub(super) fn run_jobs() {
    if HAS_JOBS.swap(false, Ordering::Relaxed) {
        meet();
        meet();
    }
}

fn meet() {
    MEETING.wait();
}

//! Limits the load of the tests that run at the same time, according to the number of cores.
//!
//! A test takes permits from a pool once, before it starts its first process, and keeps them until it ends. So a waiting test holds no
//! permits that could cause a deadlock, and no leases that could expire. Tests get their permits in the order in which they ask.

use std::{cell::OnceCell, sync::LazyLock, thread};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::{machine_stalls, wait::runtime};

/// The processes of a test mostly wait, so it takes several tests to keep a core busy.
const PERMITS_PER_CORE: usize = Weight::WholeCore as usize;

static POOL: LazyLock<Semaphore> = LazyLock::new(|| {
    let core_count = thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(core_count * PERMITS_PER_CORE)
});

thread_local! {
    /// Each test has its own thread, whose end returns the permits.
    static HELD: OnceCell<SemaphorePermit<'static>> = const { OnceCell::new() };
}

/// How many permits a test needs.
#[derive(Clone, Copy)]
pub enum Weight {
    /// A server and a few commands.
    Light = 2,
    /// A cluster of several members.
    Medium = 3,
    /// Dozens of processes, or clients that send requests as fast as they can.
    Heavy = 4,
    /// Work that must keep up with a TTL or a timeout, and needs much of a core for that.
    WholeCore = 8,
}

/// Waits until the machine has capacity for this test. Only the first call of a test counts.
///
/// Starting a process or a cluster calls this function, so only heavy tests need to call it themselves.
pub fn reserve(weight: Weight) {
    if !is_test_thread() {
        return;
    }
    HELD.with(|held| {
        held.get_or_init(|| {
            let permits = acquire(weight);
            machine_stalls::report_on_panic();
            permits
        });
    });
}

/// The thread of a test is named after its path. The threads that the test starts share its permits.
fn is_test_thread() -> bool {
    thread::current().name().is_some_and(|name| name.contains("::"))
}

/// Waits on another thread, because this one may be inside a runtime. The tests that hold permits have deadlines, so this wait needs none.
fn acquire(weight: Weight) -> SemaphorePermit<'static> {
    let waiter = thread::spawn(move || runtime().block_on(POOL.acquire_many(weight as u32)));
    waiter.join().expect("it only waits").expect("the pool is never closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many permits a thread holds after these reservations.
    fn permits_of(thread_name: &str, weights: &'static [Weight]) -> usize {
        let thread = thread::Builder::new().name(thread_name.to_owned()).spawn(move || {
            for weight in weights {
                reserve(*weight);
            }
            HELD.with(|held| held.get().map_or(0, SemaphorePermit::num_permits))
        });
        thread.unwrap().join().unwrap()
    }

    #[test]
    fn a_test_takes_permits_only_once() {
        assert_eq!(permits_of("module::test", &[Weight::Light, Weight::Heavy]), Weight::Light as usize);
    }

    #[test]
    fn other_threads_take_no_permits() {
        assert_eq!(permits_of("worker", &[Weight::Heavy]), 0);
    }
}

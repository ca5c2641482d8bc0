//! Runs simulated processes on one thread. Each is a tokio runtime, so it owns all tasks that its code spawns. A paused process is a
//! runtime that does not run, and a killed one is a runtime that was dropped.
//!
//! Each process with work runs until it is idle, in random order. When all are idle, the time jumps to the next timer.

mod blocking;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::{Rc, Weak};
use std::time::Duration;

use rand::seq::SliceRandom;
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};
use tokio::task::JoinHandle;

use crate::os::{self, Idle};

/// A test that waits for something that never happens fails after this simulated time.
const TIME_MAX: Duration = Duration::from_secs(3600);

thread_local! {
    static PROCESSES: RefCell<Vec<Weak<Process>>> = const { RefCell::new(Vec::new()) };
    static CURRENT: RefCell<Rc<str>> = RefCell::new("blocking".into());
}

/// Dropping it kills it.
pub(crate) struct Process {
    name: Rc<str>,
    /// `None` only while it is dropped.
    runtime: Option<LocalRuntime>,
    idle: Cell<Idle>,
    is_paused: Cell<bool>,
}

/// Runs all processes until `test` returns. Returns a hash of which process ran when, which differs if two runs differ.
pub(crate) fn run(test: impl Future<Output = ()> + 'static) -> u64 {
    let process = Process::start("test");
    let test = process.spawn(test);
    let mut trace = DefaultHasher::new();
    while !test.is_finished() {
        // A process may kill or pause one that comes after it.
        for process in next_to_run().iter().filter_map(Weak::upgrade).filter(|it| !it.is_paused.get()) {
            (os::now(), &process.name).hash(&mut trace);
            process.run_until_idle();
        }
    }
    trace.finish()
}

/// The name of the process that runs now.
pub(crate) fn current() -> Rc<str> {
    CURRENT.with_borrow(Rc::clone)
}

/// The processes that have work. If none has, it first advances the time.
fn next_to_run() -> Vec<Weak<Process>> {
    let running: Vec<_> = PROCESSES.with_borrow_mut(|all| {
        all.retain(|process| process.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).filter(|process| !process.is_paused.get()).collect()
    });
    let has_events = os::readable(running.iter().map(|process| process.idle.get().epoll));
    let due_at = |(process, has_events): (&Rc<Process>, bool)| {
        // A task that another process has woken causes no event.
        let has_tasks = process.runtime().metrics().global_queue_depth() > 0;
        if has_events || has_tasks { os::now() } else { process.idle.get().until.max(os::now()) }
    };
    let times: Vec<_> = running.iter().zip(has_events).map(due_at).collect();
    let first = *times.iter().min().expect("the test's process runs");
    assert!(first < TIME_MAX, "the test has not ended after {TIME_MAX:?} of simulated time");
    os::advance(first - os::now());

    let due = running.iter().zip(times).filter(|(_, time)| *time == first);
    let mut due: Vec<_> = due.map(|(process, _)| Rc::downgrade(process)).collect();
    due.shuffle(&mut rand::rng());
    due
}

impl Process {
    pub(crate) fn start(name: &str) -> Rc<Process> {
        let mut builder = Builder::new_current_thread();
        blocking::hold_back(builder.enable_all());
        let process = Rc::new(Process {
            name: name.into(),
            runtime: Some(builder.build_local(LocalOptions::default()).expect("there are free descriptors")),
            idle: Cell::new(Idle { epoll: -1, until: Duration::ZERO }),
            is_paused: Cell::new(false),
        });
        PROCESSES.with_borrow_mut(|all| all.push(Rc::downgrade(&process)));
        process
    }

    pub(crate) fn spawn<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
        // Boxed, so that tokio's code for tasks is compiled once for each result, not for each future.
        self.runtime().spawn_local(futures_util::FutureExt::boxed_local(task))
    }

    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.set(is_paused);
    }

    fn run_until_idle(&self) {
        CURRENT.set(Rc::clone(&self.name));
        os::advance(os::ROUND_TIME);
        self.idle.set(self.runtime().block_on(poll_fn(os::poll_idle)));
        blocking::run_jobs();
    }

    fn runtime(&self) -> &LocalRuntime {
        self.runtime.as_ref().expect("it is not being dropped")
    }
}

impl Drop for Process {
    /// The destructors of its tasks run, but tasks that they spawn do not. So a killed client releases nothing.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

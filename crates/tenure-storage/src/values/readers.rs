//! A thread pool that reads evicted values, so that the main loop and the async runtimes do not wait for the disk.

use std::sync::Arc;

use crossbeam_channel::Sender;
use tenure_state::record::Record;

use super::Values;

/// Stacks count against `ulimit -d`.
const STACK_BYTES: usize = 256 << 10;

type Job = (Vec<Arc<Record>>, Box<dyn FnOnce(Option<Vec<Arc<Record>>>) + Send>);

/// The threads end when this is dropped.
pub(crate) struct Readers(Sender<Job>);

impl Readers {
    pub(crate) fn start(values: &Arc<Values>, name: &str, thread_count: usize) -> Readers {
        // The queue needs no limit: each call has at most one job here, and a waiting job holds no values.
        let (sender, jobs) = crossbeam_channel::unbounded::<Job>();
        for _ in 0..thread_count {
            let values = Arc::clone(values);
            let jobs = jobs.clone();
            std::thread::Builder::new()
                .name(name.to_owned())
                .stack_size(STACK_BYTES)
                .spawn(move || jobs.into_iter().for_each(|(records, done)| done(values.read(&records))))
                .expect("the process may start threads while it starts");
        }
        Readers(sender)
    }

    pub(crate) fn read(
        &self,
        records: Vec<Arc<Record>>,
        done: impl FnOnce(Option<Vec<Arc<Record>>>) + Send + 'static,
    ) {
        assert!(self.0.send((records, Box::new(done))).is_ok(), "the threads end after their sender");
    }
}

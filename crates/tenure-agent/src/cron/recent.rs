//! Reads the *recent runs* of jobs: those that may still be running, and the last one with a result. The entry of a job names them, so
//! that neither runners nor the report of problems search its history.

use std::collections::HashMap;

use bytes::Bytes;
use tenure_client::{Client, ClientError, Get, Txn, kv::records, mvccpb::KeyValue};

use super::{
    entry::Entry,
    keys::{parse, run_key},
    run::Record,
};

/// By default, a transaction can have 128 operations.
const KEYS_PER_REQUEST_MAX: usize = 64;

/// Limits the size of an entry, also if a program never ends its runs.
const RUNNING_COUNT_MAX: usize = 32;

/// The keys of the recent runs of some jobs.
pub struct RecentRuns(HashMap<Bytes, KeyValue>);

impl RecentRuns {
    pub async fn read(client: &Client, jobs: &[(&str, &Entry)]) -> Result<RecentRuns, ClientError> {
        let keys: Vec<_> = jobs.iter().flat_map(|(job, entry)| keys(job, entry)).collect();
        let mut found = HashMap::new();
        for keys in keys.chunks(KEYS_PER_REQUEST_MAX) {
            let read = keys.iter().fold(Txn::new(), |txn, key| txn.then(Get::key(key.clone())));
            let response = client.txn(read).await?;
            let kvs = (0..keys.len()).flat_map(|place| records(&response, place));
            found.extend(kvs.map(|kv| (kv.key.clone(), kv.clone())));
        }
        Ok(RecentRuns(found))
    }

    /// The runs of one job. Those that are deleted or damaged are left out.
    pub fn of(&self, job: &str, entry: &Entry) -> Vec<(&KeyValue, Record)> {
        let kvs = keys(job, entry).filter_map(|key| self.0.get(key.as_bytes()));
        kvs.filter_map(|kv| Some((kv, parse(kv).ok()?))).collect()
    }
}

fn keys(job: &str, entry: &Entry) -> impl Iterator<Item = String> {
    entry.earlier_runs.iter().chain([&entry.stored.last]).map(move |time| run_key(job, *time))
}

/// The run that has ended last. A skipped time has no result, so it does not hide a failure.
pub fn last_result(runs: &[Record]) -> Option<&Record> {
    let ended = runs.iter().filter(|run| !run.is_running() && !run.skipped);
    ended.max_by_key(|run| run.ended_at_unix_ms.unwrap_or(run.started_at_unix_ms))
}

/// The times of the runs that are still recent after another one has started.
pub fn times_to_keep(runs: &[Record]) -> Vec<i64> {
    let running = runs.iter().filter(|run| run.is_running()).take(RUNNING_COUNT_MAX);
    running.chain(last_result(runs)).map(|run| run.scheduled).collect()
}

//! The keys of jobs, and the encoding of their values.

use serde::{Serialize, de::DeserializeOwned};
use tenure_client::{Client, Get, KeyRange, mvccpb::KeyValue};

use super::error::CronError;
use crate::names;

pub const JOBS: &str = "/cron-jobs/";
const RUNS: &str = "/cron/";

/// The keys for which users of a job need permissions, or those of all jobs.
pub fn key_ranges(job: Option<&str>) -> Result<Vec<KeyRange>, CronError> {
    let Some(job) = job else { return Ok(vec![KeyRange::prefix(JOBS), KeyRange::prefix(RUNS)]) };
    check_name(job)?;
    Ok(vec![KeyRange::one(job_key(job)), KeyRange::prefix(runs_prefix(job))])
}

pub fn check_name(job: &str) -> Result<(), CronError> {
    names::check(job).map_err(|why| CronError::Name { name: job.to_owned(), why })
}

pub fn job_key(job: &str) -> String {
    format!("{JOBS}{job}")
}

/// The name of the job that has this entry.
pub fn job_name(entry: &KeyValue) -> String {
    String::from_utf8_lossy(&entry.key[JOBS.len()..]).into_owned()
}

pub fn runs_prefix(job: &str) -> String {
    format!("{RUNS}{job}/")
}

pub fn run_key(job: &str, scheduled: i64) -> String {
    format!("{}{scheduled}", runs_prefix(job))
}

pub async fn read(client: &Client, key: String) -> Result<Option<KeyValue>, CronError> {
    Ok(client.get(Get::key(key)).await?.kvs.pop())
}

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all names are texts")
}

pub fn parse<T: DeserializeOwned>(kv: &KeyValue) -> Result<T, CronError> {
    let failed = |error| CronError::Damaged(String::from_utf8_lossy(&kv.key).into_owned(), error);
    serde_json::from_slice(&kv.value).map_err(failed)
}

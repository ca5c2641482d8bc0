//! The keys of jobs, and the encoding of their values.

use serde::{Serialize, de::DeserializeOwned};
use tenure_client::{Client, Get, mvccpb::KeyValue};

use super::error::CronError;

pub const JOBS: &str = "/cron-jobs/";

pub fn job_key(job: &str) -> String {
    format!("{JOBS}{job}")
}

pub fn runs_prefix(job: &str) -> String {
    format!("/cron/{job}/")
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

//! Adds to each lock in a list the time at which its holder acquired it. It caches the revisions, because finding them takes requests.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use tenure_client::{Client, ClientError};
use tenure_text::show::date;

use super::since::{self, Start};
use crate::{dates, view};

/// How many queues are searched concurrently.
const SEARCHES_MAX: usize = 16;
/// The table is emptied when its locks take this much memory.
const KNOWN_BYTES_MAX: usize = 4 << 20;
const ENTRY_BYTES: usize = 100;

#[derive(Serialize)]
pub struct Dated {
    #[serde(flatten)]
    lock: view::Lock,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    /// The lock may have been acquired before `since`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    or_earlier: bool,
}

impl From<view::Lock> for Dated {
    fn from(lock: view::Lock) -> Dated {
        Dated { lock, since: None, or_earlier: false }
    }
}

/// Remembers when holders got their locks, because a list is read again and again.
#[derive(Default)]
pub struct Starts(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By the name of the lock, the lease and the token.
    starts: HashMap<(Vec<u8>, String, i64), Start>,
    bytes: usize,
}

impl Starts {
    pub async fn date(&self, client: &Client, locks: Vec<view::Lock>) -> Result<Vec<Dated>, ClientError> {
        let searches: Vec<_> = locks.iter().map(|lock| self.start(client, lock)).collect();
        let starts: Vec<Start> = stream::iter(searches).buffered(SEARCHES_MAX).try_collect().await?;
        let revisions: Vec<_> = starts.iter().map(|start| start.revision).collect();
        let dates = dates::of(client, &revisions).await?;
        let rows = locks.into_iter().zip(starts).zip(dates);
        Ok(rows
            .map(|((lock, start), at)| Dated { lock, since: at.map(date), or_earlier: !start.is_exact })
            .collect())
    }

    async fn start(&self, client: &Client, lock: &view::Lock) -> Result<Start, ClientError> {
        let key = (lock.name.0.to_vec(), lock.lease.clone(), lock.token);
        if let Some(start) = self.known().starts.get(&key) {
            return Ok(*start);
        }
        let start = since::start(client, &lock.name.0, lock.token, None).await?;
        let mut known = self.known();
        if known.bytes > KNOWN_BYTES_MAX {
            *known = Known::default();
        }
        known.bytes += ENTRY_BYTES + key.0.len();
        known.starts.insert(key, start);
        Ok(start)
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().expect("nothing panics while it is locked")
    }
}

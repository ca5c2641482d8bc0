//! Passes the entry that this agent has written to the blocking queries for its key, so that they need no read.
//!
//! A query gets only the result of a write that was sent after the query had arrived. The entry was then current at some moment during
//! the query, so the answer is linearizable. The event of a watch gives no such proof: it can be older than the query.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
};

use tokio::sync::watch;

use super::entry::Entry;

/// The queries that wait for the next write of one key.
type Queries = watch::Sender<Option<Entry>>;

/// It has only keys with queries, so the agent's connections limit it.
#[derive(Default)]
pub(crate) struct OwnWrites(Mutex<HashMap<String, Queries>>);

/// Removes the key when its last query ends.
struct Cleanup<'a> {
    writes: &'a OwnWrites,
    key: &'a str,
}

impl OwnWrites {
    /// Waits for a write that gives the key an index above `seen`. Not every write is reported, so the caller needs a watch too.
    pub(crate) async fn next(&self, key: &str, seen: i64) -> Entry {
        let _cleanup = Cleanup { writes: self, key };
        loop {
            let mut written = self.waiting().entry(key.to_owned()).or_default().subscribe();
            if written.changed().await.is_ok()
                && let Some(entry) = written.borrow().as_ref().filter(|entry| entry.modify_index > seen)
            {
                return entry.clone();
            }
        }
    }

    /// Call it before the write is sent. If the result is dropped without an entry, its queries wait for the next write.
    pub(super) fn take_queries(&self, key: &str) -> Option<Queries> {
        self.waiting().remove(key)
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<String, Queries>> {
        self.0.lock().expect("nothing panics while it is locked")
    }
}

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        let mut waiting = self.writes.waiting();
        if waiting.get(self.key).is_some_and(Queries::is_closed) {
            waiting.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_query_gets_only_a_later_write_with_a_higher_index() {
        let writes = OwnWrites::default();
        let query = |seen| {
            let mut query = Box::pin(writes.next("k", seen));
            assert_eq!(query.as_mut().now_or_never(), None);
            query
        };
        let (early, ahead) = (query(1), query(2));
        let queries = writes.take_queries("k").expect("two queries");
        let late = query(1);
        let entry = Some(Entry { modify_index: 2, ..Entry::default() });
        queries.send_replace(entry.clone());
        assert_eq!([early, ahead, late].map(FutureExt::now_or_never), [entry, None, None]);
        assert!(writes.waiting().is_empty());
    }
}

//! What all streams of an agent share: the subscribed names with their limits, and the encoded list of clusters.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;

use crate::{
    error::RequestError,
    resources::{self, Kind},
};

/// The agent needs up to 4 KiB to follow a name, even without instances. One stream cannot reach this limit.
const DISTINCT_NAME_COUNT_MAX: usize = 40_000;
const SUBSCRIPTION_COUNT_MAX: usize = 1_000_000;

pub(crate) const WILDCARD: &str = "*";

pub struct Pool {
    is_service_name: fn(&str) -> bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each with the number of its subscriptions.
    names: HashMap<Arc<str>, usize>,
    subscription_count: usize,
    listed: Arc<[String]>,
    listed_clusters: Vec<Bytes>,
}

impl Pool {
    /// Resources exist for all names that a service can have, except those that have a special meaning in xDS.
    pub fn new(is_service_name: fn(&str) -> bool) -> Arc<Pool> {
        Arc::new(Pool { is_service_name, state: Mutex::default() })
    }

    /// Clients parse a name with the prefix `xdstp:` as a URL.
    pub(crate) fn exists(&self, kind: Kind, name: &str) -> bool {
        let name = resources::service_of_alias(name).filter(|_| kind == Kind::Clusters).unwrap_or(name);
        (self.is_service_name)(name) && name != WILDCARD && !name.starts_with("xdstp:")
    }

    /// Adds all names or none.
    pub(crate) fn subscribe(&self, kind: Kind, added: &[&str]) -> Result<Vec<Arc<str>>, RequestError> {
        let State { names, subscription_count, .. } = &mut *self.state();
        let count = *subscription_count + added.len() * weight(kind);
        if count > SUBSCRIPTION_COUNT_MAX {
            return Err(RequestError::Full { what: "subscriptions", count_max: SUBSCRIPTION_COUNT_MAX });
        }
        if names.len() + added.iter().filter(|name| !names.contains_key(**name)).count()
            > DISTINCT_NAME_COUNT_MAX
        {
            return Err(RequestError::Full { what: "different names", count_max: DISTINCT_NAME_COUNT_MAX });
        }
        *subscription_count = count;
        let add = |name: &&str| {
            let entry = names.entry(Arc::from(*name));
            let name = Arc::clone(entry.key());
            *entry.or_default() += 1;
            name
        };
        Ok(added.iter().map(add).collect())
    }

    pub(crate) fn unsubscribe(&self, kind: Kind, name: &str) {
        let mut state = self.state();
        state.subscription_count -= weight(kind);
        match state.names.get_mut(name).expect("it is subscribed") {
            1 => _ = state.names.remove(name),
            count => *count -= 1,
        }
    }

    /// Only the first stream that sends a list encodes its clusters.
    pub(crate) fn clusters(&self, listed: &Arc<[String]>) -> Vec<Bytes> {
        let mut state = self.state();
        if !Arc::ptr_eq(&state.listed, listed) {
            let existing = listed.iter().filter(|name| self.exists(Kind::Clusters, name));
            state.listed_clusters = existing.map(|name| resources::cluster(name)).collect();
            state.listed = Arc::clone(listed);
        }
        state.listed_clusters.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it is locked")
    }
}

/// Named clusters and listeners count more, because each stream encodes its own.
fn weight(kind: Kind) -> usize {
    if kind == Kind::Endpoints { 1 } else { 10 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_are_limited_until_one_ends() {
        let pool = Pool::new(|_| true);
        for _ in 0..SUBSCRIPTION_COUNT_MAX / 10 {
            pool.subscribe(Kind::Listeners, &["a"]).unwrap();
        }
        assert!(pool.subscribe(Kind::Endpoints, &["a"]).is_err());
        pool.unsubscribe(Kind::Listeners, "a");
        assert!(pool.subscribe(Kind::Endpoints, &["a"]).is_ok());
    }

    #[test]
    fn a_list_is_encoded_once() {
        let pool = Pool::new(|_| true);
        let listed = Arc::from(["a".to_owned()]);
        assert_eq!(pool.clusters(&listed)[0].as_ptr(), pool.clusters(&listed)[0].as_ptr());
    }
}

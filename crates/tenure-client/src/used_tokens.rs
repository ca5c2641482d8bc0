//! Records the fencing tokens that a session has used, so that it never holds a lock twice with one token. This module has no public items.
//!
//! The key of a released lock comes back if the cluster loses its latest writes, as with `--force-new-cluster`. Others may have held the
//! lock meanwhile, so the session must not reuse this key.

use std::{
    collections::HashSet,
    ops::RangeInclusive,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;

#[derive(Default)]
pub(crate) struct UsedTokens(Mutex<Used>);

#[derive(Default)]
struct Used {
    /// From the first claim that this process created to the last. A range does not grow with their number.
    created: Option<RangeInclusive<i64>>,
    /// Claims of an earlier process, or of a request that got no answer, with the names of their locks.
    adopted: HashSet<(Bytes, i64)>,
}

impl UsedTokens {
    pub(crate) fn created(&self, token: i64) {
        let mut used = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (first, last) = used.created.take().map_or((token, token), RangeInclusive::into_inner);
        used.created = Some(first.min(token)..=last.max(token));
    }

    /// Returns whether the session may take up claims that exist already. It may do so only once.
    pub(crate) fn adopt(&self, names: &[Bytes], token: i64) -> bool {
        let mut used = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let was_created = used.created.as_ref().is_some_and(|created| created.contains(&token));
        !was_created && names.iter().all(|name| used.adopted.insert((name.clone(), token)))
    }
}

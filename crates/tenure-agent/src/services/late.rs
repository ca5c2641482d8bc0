//! The leases of instances that are not renewed any more. etcd does not have this state.

use std::{collections::BTreeSet, future::pending, mem, time::Duration};

use tenure_client::{
    Cache, Client, ClientError, LeaseUpdate,
    leases::{Lease, ListRequest, State},
};
use tokio::{sync::watch, time::sleep};

use super::lease::rows;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const FORGET_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Late {
    ids: BTreeSet<i64>,
    /// How `ids` differs from its state at the last [`Late::take_changed`].
    changed: BTreeSet<i64>,
    /// The part of `ids` that has ended. The deletion of their keys may arrive later, and until then the instances must not look healthy.
    ended: BTreeSet<i64>,
}

impl Late {
    pub(super) fn contains(&self, id: i64) -> bool {
        self.ids.contains(&id)
    }

    /// The leases that have become late, or are no longer late.
    pub(super) fn take_changed(&mut self) -> BTreeSet<i64> {
        mem::take(&mut self.changed)
    }

    /// Returns whether this is a change.
    fn set(&mut self, id: i64, is_late: bool) -> bool {
        let is_change = if is_late { self.ids.insert(id) } else { self.ids.remove(&id) };
        if is_change && !self.changed.remove(&id) {
            self.changed.insert(id);
        }
        is_change
    }

    /// Returns whether this is a change.
    fn update(&mut self, lease: &Lease) -> bool {
        if matches!(lease.state(), State::Expired | State::Revoked) {
            self.ended.extend(self.ids.get(&lease.id));
            return false;
        }
        self.ended.remove(&lease.id);
        self.set(lease.id, is_late(lease))
    }

    fn replace(&mut self, live: &[Lease]) {
        self.ended.clone_from(&self.ids);
        for lease in live {
            self.update(lease);
        }
    }

    fn forget_ended(&mut self, with_keys: &BTreeSet<i64>) {
        for id in &self.ended - with_keys {
            self.ended.remove(&id);
            self.set(id, false);
        }
    }
}

/// The late leases that have a key with this prefix.
pub(super) async fn list(client: &Client, prefix: &str) -> Result<Late, ClientError> {
    let request = ListRequest { key_prefix: prefix.to_owned().into(), ..ListRequest::default() };
    Ok(Late { ids: late_ones(rows(client, request).await?), ..Late::default() })
}

/// Whether this lease is late.
pub(super) async fn includes(client: &Client, id: i64) -> Result<bool, ClientError> {
    Ok(rows(client, ListRequest { ids: vec![id], ..ListRequest::default() }).await?.iter().any(is_late))
}

/// Keeps such a list up to date.
pub(super) async fn follow(client: Client, prefix: String, late: watch::Sender<Late>) {
    let mut follower = client.follow_leases(prefix);
    loop {
        match follower.next().await {
            Ok(LeaseUpdate { leases, is_complete: true, .. }) => {
                late.send_modify(|late| late.replace(&leases));
            }
            Ok(LeaseUpdate { leases, .. }) => {
                for lease in &leases {
                    late.send_if_modified(|late| late.update(lease));
                }
            }
            Err(error) if error.needs_upgrade() => pending().await,
            // The watch has ended, for example because another cluster has replaced this one.
            Err(error) => {
                tracing::debug!(%error, "the late leases are listed again");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Removes leases that have ended, once the copy of the instances has none of their keys.
pub(super) async fn keep_forgetting(instances: Cache, prefix: String, late: watch::Sender<Late>) {
    loop {
        sleep(FORGET_EVERY).await;
        if !late.borrow().ended.is_empty()
            && let Ok(keys) = instances.list(&prefix).await
        {
            let with_keys = keys.value.iter().map(|key| key.lease).collect();
            // No instance changes.
            late.send_if_modified(|late| {
                late.forget_ended(&with_keys);
                false
            });
        }
    }
}

fn late_ones(leases: Vec<Lease>) -> BTreeSet<i64> {
    leases.into_iter().filter(is_late).map(|lease| lease.id).collect()
}

fn is_late(lease: &Lease) -> bool {
    lease.state() == State::Late
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(id: i64, state: State) -> Lease {
        Lease { id, state: state.into(), ..Lease::default() }
    }

    #[test]
    fn changes_that_cancel_each_other_are_not_kept() {
        let mut late = Late::default();
        late.replace(&[lease(1, State::Late), lease(2, State::Late)]);
        assert_eq!(late.take_changed(), [1, 2].into());
        late.set(3, true);
        late.replace(&[
            lease(1, State::Active),
            lease(2, State::Late),
            lease(3, State::Active),
            lease(4, State::Late),
        ]);
        assert_eq!(late.take_changed(), [1, 4].into());
    }

    #[test]
    fn a_lease_that_has_ended_stays_late_until_its_keys_are_gone() {
        let mut late = Late::default();
        late.replace(&[1, 2, 3].map(|id| lease(id, State::Late)));
        late.update(&lease(1, State::Expired));
        late.update(&lease(4, State::Revoked));
        assert_eq!(late.ids, [1, 2, 3].into());
        // After a reconnection, the end of lease 2 shows only in its absence.
        late.replace(&[lease(3, State::Late)]);
        assert_eq!(late.ids, [1, 2, 3].into());
        late.forget_ended(&[2].into());
        assert_eq!(late.ids, [2, 3].into());
        // The ID is granted again.
        late.update(&lease(2, State::Active));
        assert_eq!((late.ids, late.ended), ([3].into(), [].into()));
    }
}

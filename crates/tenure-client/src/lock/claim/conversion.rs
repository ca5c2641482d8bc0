//! Converts a held lock from exclusive to shared and back, for `Lock::share` and `Lock::upgrade`. Its keys keep their places in the
//! queues, and only their values change.

use tenure_proto::etcdserverpb::range_request::SortOrder;

use super::{Claim, Failure, revision};
use crate::{
    channel::Rules,
    claim_key::claim_key,
    kv::{Compare, KeyRange, Put, Txn, records},
    lock::queue::{Mode, SHARED, below, by_age, is_in_queue},
};

/// An upgrade fails if the queues change this often between its read and its write.
const UPGRADE_ATTEMPTS_MAX: usize = 8;

impl Claim {
    /// Lets others share the lock.
    pub(crate) async fn share(&mut self) -> Result<(), Failure> {
        // The write may be applied even if this call fails.
        self.mode = Mode::Shared;
        loop {
            // A late copy of the write must not undo an upgrade.
            let next = revision(&self.confirm().await?) + 1;
            let unchanged =
                self.keys().map(|key| Compare::mod_revision(key).less(next)).fold(Txn::new(), Txn::when);
            if self.set_value_if(unchanged, SHARED).await? {
                return Ok(());
            }
        }
    }

    /// Makes a shared claim exclusive. Returns false if others hold the lock too.
    pub(crate) async fn upgrade(&mut self) -> Result<bool, Failure> {
        for _ in 0..UPGRADE_ATTEMPTS_MAX {
            let Some(alone) = self.require_no_other_holder().await? else { break };
            if self.set_value_if(alone, b"").await? {
                self.mode = Mode::Exclusive;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The conditions under which this claim stays the only holder. `None` if there is another one.
    async fn require_no_other_holder(&self) -> Result<Option<Txn>, Failure> {
        let read = self.names.iter().map(|name| by_age(name, SortOrder::Ascend)).fold(Txn::new(), Txn::then);
        let queues = self.if_claim_exists(read).await?;
        let mut txn = Txn::new();
        for (at, name) in self.names.iter().enumerate() {
            let own = claim_key(name, self.lease());
            let other = records(&queues, at).iter().find(|kv| kv.key != own && is_in_queue(name, kv));
            txn = txn.when(match other {
                Some(other) if other.create_revision <= self.token || Mode::of(other) == Mode::Shared => {
                    return Ok(None);
                }
                // It keeps all later readers waiting.
                Some(waiter) => Compare::mod_revision(waiter.key.clone()).equal(waiter.mod_revision),
                None => {
                    let KeyRange { key, range_end } = KeyRange::prefix(below(name));
                    Compare::create_revision(key).less(revision(&queues) + 1).up_to(range_end)
                }
            });
        }
        Ok(Some(txn))
    }

    /// Returns whether the claim existed and the conditions held.
    async fn set_value_if(&self, conditions: Txn, value: &'static [u8]) -> Result<bool, Failure> {
        let txn = self.keys().map(|key| Put::new(key, value).ignore_lease()).fold(conditions, Txn::then);
        Ok(self.session.client().txn_by(Rules::WRITE_WITH_ID, self.require_claim(txn)).await?.succeeded)
    }
}

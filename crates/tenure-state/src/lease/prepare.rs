//! Prepares the expiry of leases that are due soon, by moving them from the timing wheel to the sorted queue `ready`.
//!
//! If a million leases are due together, one turn cannot move all of them from the wheel to `ready`. So each turn moves some of them before
//! their time. As results do not depend on how far the wheel has turned, members may do this at different times.

use super::wheel::tick;
use super::{LeaseTable, READY};

/// A lease is moved to `ready` once less than one part in this many of its TTL is left. Clients renew earlier than that, and a renewal of a
/// lease in `ready` costs more.
const LAST_PART: u64 = 8;

impl LeaseTable {
    /// Moves up to `limit` leases closer to their end. Returns whether there may be more to move now.
    pub fn prepare(&mut self, limit: usize) -> bool {
        let slots = self.wheel.take_early(limit);
        let is_more = slots.len() == limit;
        for slot in slots {
            let lease = self.slab.get_mut(slot);
            let left = tick(lease.deadline).saturating_sub(self.wheel.reached());
            if left <= tick(lease.terms.ttl) / LAST_PART {
                lease.bucket = READY;
                self.ready.insert(lease.due(), slot);
            } else {
                self.queue(slot);
            }
        }
        is_more
    }
}

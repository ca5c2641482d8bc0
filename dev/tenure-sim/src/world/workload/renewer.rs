//! A client that renews a lease so often that one lease step follows the other. It also grants leases that it never renews, so that there
//! is always one to expire.

use tenure_state::command::Write;
use tenure_state::ids::{LeaseId, Nanos};

use super::Cx;
use crate::clock::{MS, SEC};
use crate::history::Ask;

const PACE: u64 = 40 * MS;
/// Every so many requests, one is a grant.
const GRANT_EVERY: u64 = 10;

#[derive(Default)]
pub struct Renewer {
    /// The lease that it renews, and the request that grants it.
    lease: Option<(LeaseId, usize)>,
    request_count: u64,
}

impl Renewer {
    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if cx.is_over() {
            return;
        }
        self.request_count += 1;
        match self.lease {
            Some((_, op)) if cx.op(op).recv.is_none() => {}
            Some((id, op)) if cx.op(op).ok().is_some() => {
                if self.request_count.is_multiple_of(GRANT_EVERY) {
                    grant(cx, 300 * MS);
                } else {
                    cx.ask_for(Ask::Renew(vec![id]), 1);
                }
            }
            _ => self.lease = grant(cx, 8 * SEC),
        }
        cx.sleep(PACE);
    }
}

fn grant(cx: &mut Cx<'_>, ttl: u64) -> Option<(LeaseId, usize)> {
    let id = LeaseId((cx.rng().next() >> 1).max(1) as i64);
    Some((id, cx.ask_for(Ask::Write(Write::grant(id, Nanos(ttl))), 1)?))
}

//! The holder of a holder-only lease with a grace period. It is often late, tries renewals without its secret, and sends transactions that
//! depend on the time that the lease has left.

use tenure_replica::effect::Answer;
use tenure_state::command::{Compare, LeaseDetails, Txn, Write};
use tenure_state::ids::{LeaseId, Nanos};

use super::{Cx, RETRY, is_granted, release};
use crate::clock::MS;
use crate::history::Ask;

pub struct Keyholder {
    ttl: u64,
    lease: Option<LeaseId>,
}

impl Keyholder {
    pub fn new(ttl: u64) -> Keyholder {
        Keyholder { ttl, lease: None }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if cx.is_over() {
            return;
        }
        let ask = match (self.lease, cx.rng().below(20)) {
            (None, _) => {
                let id = cx.lease_id();
                cx.grant_holder_only(
                    id,
                    self.ttl,
                    LeaseDetails { grace: Nanos(self.ttl), ..LeaseDetails::default() },
                )
            }
            (Some(id), 0) => {
                self.lease = None;
                release(id)
            }
            (Some(id), 1..=5) => Ask::Renew(vec![id]),
            (Some(id), 6..=9) => Ask::RenewWithoutSecret(id),
            (Some(id), _) => {
                let ms = if cx.rng().chance(400) { 0 } else { cx.rng().below(self.ttl / MS) };
                Ask::Write(Write::txn(Txn {
                    compare: vec![Compare::of_lease(id, ms as i64)],
                    success: vec![],
                    failure: vec![],
                }))
            }
        };
        if cx.ask_for(ask, 1).is_none() {
            cx.sleep(RETRY);
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        match (&cx.op(op).ask, cx.op(op).ok()) {
            (Ask::Write(Write::GrantAll(leases)), _) if is_granted(cx.op(op)) => {
                self.lease = Some(leases[0].terms.id)
            }
            (Ask::Renew(_), Some((_, Answer::Renewed(renewed)))) if renewed[0].remaining.is_none() => {
                self.lease = None
            }
            _ => {}
        }
        let pause = cx.world.rng.below(self.ttl / 2);
        cx.sleep(pause);
    }
}

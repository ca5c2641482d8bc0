//! A client that sends all kinds of writes for a few keys in strict caches, including writes that change nothing. It also allows and
//! disallows the caches, and revokes their leases.

use bytes::Bytes;
use tenure_replica::effect::Answer;
use tenure_state::applied::Reply;
use tenure_state::command::{DeleteRange, Put, PutLease, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::{Cx, RETRY};
use crate::clock::SEC;
use crate::history::{Ask, CACHED};

const KEY_COUNT: u64 = 3;

pub struct CacheWriter {
    pace: u64,
    is_allowed: bool,
    /// Its lease for cached keys.
    lease: Option<LeaseId>,
}

impl CacheWriter {
    pub fn new(pace: u64) -> CacheWriter {
        CacheWriter { pace, is_allowed: false, lease: None }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if cx.is_over() {
            return;
        }
        let write = self.draw(cx);
        if cx.ask_for(Ask::Write(write), 1).is_none() {
            cx.sleep(RETRY);
        }
    }

    fn draw(&mut self, cx: &mut Cx<'_>) -> Write {
        let allow = |is_allowed| Write::AllowCaches { prefix: CACHED.into(), is_allowed };
        if !self.is_allowed {
            return allow(true);
        }
        let key = Bytes::from([CACHED, cx.rng().below(KEY_COUNT).to_string().as_bytes()].concat());
        let put = |value, lease| {
            Write::put(Put { key: key.clone(), value: Some(value), lease: PutLease::Set(lease), prev: false })
        };
        match (cx.rng().below(100), self.lease) {
            (0, _) => {
                self.is_allowed = false;
                allow(false)
            }
            (1..=6, _) => {
                // An operator finds it in the lease table.
                let mut leases = cx.world.history.leases.iter();
                let cache =
                    leases.find(|(_, lease)| lease.details.cache_prefix.is_some() && lease.end.is_none());
                cache.map_or(allow(true), |(life, _)| Write::Revoke { id: life.id })
            }
            (7..=30, None) => Write::grant(cx.lease_id(), Nanos(3 * SEC)),
            (7..=20, Some(lease)) => put(cx.value(), lease),
            (21..=30, Some(id)) => {
                // Otherwise, the revoke is repeated.
                self.lease = self.lease.filter(|_| cx.rng().chance(500));
                Write::Revoke { id }
            }
            (31..=65, _) => Write::DeleteRange(DeleteRange { range: KeyRange::One(key), prev: false }),
            _ => put(cx.value(), LeaseId::NONE),
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        match (&cx.op(op).ask, cx.op(op).ok()) {
            (Ask::Write(Write::AllowCaches { is_allowed, .. }), Some(_)) => self.is_allowed = *is_allowed,
            (_, Some((_, Answer::Applied(Reply::Grant { id, .. })))) => self.lease = Some(*id),
            _ => {}
        }
        let pause = cx.world.rng.wait(self.pace);
        cx.sleep(pause);
    }
}

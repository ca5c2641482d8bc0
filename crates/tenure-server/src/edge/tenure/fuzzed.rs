//! For the fuzz targets: decodes the requests of `tenure.v1`, and returns what they ask of the replica.

use bytes::Bytes;
use prost::Message;
use tenure_proto::leases as pb;
use tenure_replica::input::{Consistency, Read};
use tenure_state::command::{Renewal, Write};
use tenure_state::ids::Nanos;

use super::from_proto;
use crate::edge::etcd::fuzzed::Asked;

/// `None` if the request is refused before it reaches the replica.
pub fn ask_about_leases(call: u8, message: Bytes) -> Option<Asked> {
    let message_bytes = message.len();
    Some(match call % 8 {
        0 => {
            let mut request = pb::GrantRequest::decode(message).ok()?;
            // The server would choose random IDs and secrets.
            for lease in request.leases.iter_mut().filter(|lease| lease.secret.is_empty()) {
                if lease.holder_only || !lease.cache_prefix.is_empty() {
                    lease.secret = "0123456789abcdef".to_owned();
                }
            }
            for (lease, id) in request.leases.iter_mut().zip(0x7e57..).filter(|(lease, _)| lease.id == 0) {
                lease.id = id;
            }
            let leases = from_proto::grants(request, message_bytes, message_bytes).ok()?;
            Asked::Write(Write::GrantAll(leases.into_iter().flatten().map(|asked| asked.lease).collect()))
        }
        1 => {
            let asked = from_proto::keep_alive(pb::KeepAliveRequest::decode(message).ok()?).ok()?;
            let renewal_id = |id: &_| asked.secret.as_ref().map_or(*id, |secret| secret.renewal_id(*id));
            let ids = asked.ids.iter().map(renewal_id).collect();
            match asked.ttl {
                None => Asked::Renew(ids),
                ttl => {
                    Asked::Write(Write::Renew(Renewal { ids, ttl, at_least: Nanos::ZERO }.validate().ok()?))
                }
            }
        }
        2 => {
            let from_proto::Revocation { ids, reason, release } =
                from_proto::revoke(pb::RevokeRequest::decode(message).ok()?).ok()?;
            Asked::Write(match release {
                Some(mut renewal_ids) => {
                    renewal_ids.sort_unstable();
                    Write::Release { ids, reason, renewal_ids }
                }
                None => Write::RevokeAll { ids, reason },
            })
        }
        3 => {
            let query = from_proto::list(pb::ListRequest::decode(message).ok()?).ok()?;
            Asked::Read(Read::LeaseTable(Box::new(query)), Consistency::Linearizable)
        }
        4 => {
            let from_proto::Watched { cursor, ids, key_prefix, late_key_prefixes } =
                from_proto::watch(pb::WatchRequest::decode(message).ok()?).ok()?;
            let read = match late_key_prefixes {
                Some(key_prefixes) => Read::LatenessChanges { after: None, key_prefixes },
                None => Read::LeaseChanges { cursor, ids, key_prefix },
            };
            Asked::Read(read, Consistency::Serializable)
        }
        5 => Asked::Write(Write::Break(
            from_proto::break_claim(pb::BreakRequest::decode(message).ok()?, message_bytes).ok()?,
        )),
        call => {
            let prefix = from_proto::allow(pb::AllowRequest::decode(message).ok()?).ok()?;
            Asked::Write(Write::AllowCaches { prefix, is_allowed: call == 6 })
        }
    })
}

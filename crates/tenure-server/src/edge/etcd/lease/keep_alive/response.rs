//! Encodes the responses to a batch of renewals. They have the same header, which is encoded only once.

use bytes::{BufMut, Bytes};
use prost::Message;
use prost::encoding::encode_varint;
use tenure_proto::etcdserverpb as pb;
use tenure_state::applied::Renewed;

use crate::edge::etcd::to_proto;

/// The keys of the fields `ID` and `TTL` on the wire: the number of the field, and the wire type 0 for varints.
const ID_KEY: u8 = 2 << 3;
const TTL_KEY: u8 = 3 << 3;

/// The flag for "not compressed", and the length of the message in four bytes. No message has more than 127 bytes.
const PREFIX: [u8; 5] = [0; 5];
const LENGTH_AT: usize = 4;

/// Maximum size of the prefix and the header, which has four varints.
const START_BYTES_MAX: usize = 51;
/// Maximum size of `ID` and `TTL`. A varint has up to 10 bytes.
const FIELDS_BYTES_MAX: usize = 22;

/// The gRPC messages of a [`pb::LeaseKeepAliveResponse`] for each lease.
pub(super) fn encode(header: pb::ResponseHeader, renewed: &[Renewed]) -> Bytes {
    let mut start = Vec::with_capacity(START_BYTES_MAX);
    start.extend_from_slice(&PREFIX);
    pb::LeaseKeepAliveResponse { header: Some(header), id: 0, ttl: 0 }.encode_raw(&mut start);
    let mut messages = Vec::with_capacity(renewed.len() * (start.len() + FIELDS_BYTES_MAX));
    for renewed in renewed {
        let at = messages.len();
        messages.extend_from_slice(&start);
        put_field(&mut messages, ID_KEY, renewed.id.0);
        // If the lease does not exist, the TTL is 0.
        put_field(&mut messages, TTL_KEY, renewed.remaining.map_or(0, to_proto::seconds_left));
        messages[at + LENGTH_AT] = (messages.len() - at - PREFIX.len()) as u8;
    }
    messages.into()
}

/// As always in this encoding, zeros are left out.
fn put_field(messages: &mut Vec<u8>, key: u8, value: i64) {
    if value != 0 {
        messages.put_u8(key);
        encode_varint(value as u64, messages);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;
    use tenure_state::ids::{LeaseId, Nanos};

    use super::*;

    fn renewed(id: i64, remaining: Option<u64>) -> Renewed {
        Renewed { id: LeaseId(id), remaining: remaining.map(Nanos), is_whole: true }
    }

    #[test]
    fn responses_are_encoded_as_by_prost() {
        // Numbers of all lengths, and leases that exist or not.
        let mut leases = vec![renewed(0, None), renewed(0, Some(0)), renewed(7, Some(u64::MAX))];
        for shift in 0..i64::BITS {
            leases.extend([i64::MAX, i64::MIN].map(|id| renewed(id >> shift, None)));
            leases.extend([i64::MAX, i64::MIN].map(|id| renewed(id >> shift, Some(u64::MAX >> shift))));
        }
        for shift in 0..=u64::BITS {
            let number = u64::MAX.checked_shr(shift).unwrap_or(0);
            let header = pb::ResponseHeader {
                cluster_id: number,
                member_id: number,
                revision: number as i64,
                raft_term: number,
            };
            let mut messages = encode(header, &leases);
            for Renewed { id, remaining, .. } in &leases {
                let ttl = remaining.map_or(0, to_proto::seconds_left);
                let expected = pb::LeaseKeepAliveResponse { header: Some(header), id: id.0, ttl };
                assert_eq!(messages.get_u8(), 0, "it is not compressed");
                assert_eq!(messages.get_u32() as usize, expected.encoded_len());
                assert_eq!(messages.split_to(expected.encoded_len()), expected.encode_to_vec());
            }
            assert!(messages.is_empty());
        }
    }
}

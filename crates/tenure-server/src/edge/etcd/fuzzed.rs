//! For the fuzz targets: decodes requests as the services do, and returns what they ask of the replica.

use bytes::Bytes;
use prost::Message;
use tenure_proto::etcdserverpb as pb;
use tenure_replica::input::{Consistency, Read, WatchInput};
use tenure_state::command::{AlarmAction, LeaseTerms, Write};
use tenure_state::ids::{LeaseId, MemberId, Revision};

use super::from_proto::{self, TxnPath};
use super::watch::watch_create;

/// What a message asks of the replica.
#[derive(Debug)]
pub enum Asked {
    Write(Write),
    Read(Read, Consistency),
    Renew(Vec<LeaseId>),
    Watch(WatchInput),
}

/// Number of methods whose requests are worth decoding.
pub const METHODS: u8 = 12;

/// `None` if the request is refused before it reaches the replica.
pub fn ask(method: u8, message: Bytes, txn_ops_max: usize) -> Option<Asked> {
    let message_bytes = message.len();
    Some(match method % METHODS {
        0 => {
            let request = pb::RangeRequest::decode(message).ok()?;
            let consistency = from_proto::consistency(request.serializable);
            Asked::Read(Read::Range(from_proto::range(request).ok()?), consistency)
        }
        1 => Asked::Write(Write::Put(from_proto::put(pb::PutRequest::decode(message).ok()?).ok()?)),
        2 => {
            let request = pb::DeleteRangeRequest::decode(message).ok()?;
            Asked::Write(Write::DeleteRange(from_proto::delete_range(request).ok()?))
        }
        3 => {
            let request = pb::TxnRequest::decode(message).ok()?;
            let path = from_proto::txn_path(&request);
            let txn = from_proto::txn(request, txn_ops_max, message_bytes).ok()?;
            match path {
                TxnPath::Read(consistency) => Asked::Read(Read::Txn(txn.into_inner()), consistency),
                TxnPath::Write => Asked::Write(Write::Txn(txn)),
            }
        }
        4 => {
            let pb::CompactionRequest { revision, physical } = pb::CompactionRequest::decode(message).ok()?;
            Asked::Write(Write::Compact { revision: Revision(revision), physical })
        }
        5 => {
            let pb::LeaseGrantRequest { ttl, id } = pb::LeaseGrantRequest::decode(message).ok()?;
            let ttl = from_proto::ttl(ttl).ok()?;
            // If the ID is 0, the server chooses one.
            let id = LeaseId(if id == 0 { 0x7e57 } else { id });
            Asked::Write(Write::Grant(LeaseTerms::new(id, ttl).validate().ok()?))
        }
        6 => {
            let id = LeaseId(pb::LeaseRevokeRequest::decode(message).ok()?.id);
            Asked::Write(Write::Revoke { id })
        }
        7 => Asked::Renew(vec![LeaseId(pb::LeaseKeepAliveRequest::decode(message).ok()?.id)]),
        8 => {
            let pb::LeaseTimeToLiveRequest { id, keys } = pb::LeaseTimeToLiveRequest::decode(message).ok()?;
            Asked::Read(Read::TimeToLive { id: LeaseId(id), keys }, Consistency::Linearizable)
        }
        9 => {
            use pb::watch_request::RequestUnion;
            Asked::Watch(match pb::WatchRequest::decode(message).ok()?.request_union? {
                RequestUnion::CreateRequest(create) => WatchInput::Create(watch_create(create)),
                RequestUnion::CancelRequest(cancel) => WatchInput::Cancel { id: cancel.watch_id },
                RequestUnion::ProgressRequest(_) => WatchInput::Progress,
            })
        }
        10 => {
            use pb::alarm_request::AlarmAction as Action;
            let request = pb::AlarmRequest::decode(message).ok()?;
            let action = match Action::try_from(request.action).ok()? {
                Action::Get => return None,
                Action::Activate => AlarmAction::Activate,
                Action::Deactivate => AlarmAction::Deactivate,
            };
            let member = MemberId(request.member_id);
            let alarm = from_proto::alarm(request.alarm)?;
            Asked::Write(Write::Alarm { action, member, alarm })
        }
        _ => {
            let request = pb::HashKvRequest::decode(message).ok()?;
            Asked::Read(Read::HashKv { revision: Revision(request.revision) }, Consistency::Linearizable)
        }
    })
}

/// Whether the range can be streamed.
pub fn range_stream(message: Bytes) -> bool {
    pb::RangeRequest::decode(message).is_ok_and(|request| from_proto::range_stream(request).is_ok())
}

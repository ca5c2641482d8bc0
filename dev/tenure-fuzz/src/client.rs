//! Fuzz targets for responses that our client receives.

use prost::Message;
use tenure_client::fuzzing;
use tenure_proto::etcdserverpb as pb;

use crate::cursor::Cursor;

/// No response makes a client panic, trust a lease for longer than the response says, or go back in history.
pub(crate) fn answers(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    match cursor.u8() % 3 {
        0 => {
            let start = cursor.i64().max(0);
            let mut answers = Vec::new();
            while !cursor.is_empty() {
                let Ok(answer) = pb::WatchResponse::decode(cursor.long()) else { break };
                answers.push(answer);
            }
            fuzzing::watch_answers(start, answers);
        }
        1 => {
            if let Ok(answer) = pb::LeaseKeepAliveResponse::decode(cursor.rest()) {
                fuzzing::renewal_answer(answer);
            }
        }
        _ => {
            let code = cursor.u8().into();
            if let Ok(message) = std::str::from_utf8(cursor.rest()) {
                fuzzing::refusal(code, message);
            }
        }
    }
}

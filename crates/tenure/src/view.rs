//! The JSON and YAML output. The types that the agent's routes share are in [`tenure_reports::view`]. This module adds those that only
//! commands print.

mod auth;
mod cluster;
mod lease;

use serde::Serialize;
use tenure_client::etcdserverpb::{self as pb, request_op, response_op};

pub use auth::{AuthChange, AuthStatus, Permission, Role, Roles, User, Users, allowed};
pub use cluster::{Alarms, Defragmented, Disarmed, HashKv, Health, Members, Start};
pub use lease::{Grant, Renewal};
pub use tenure_reports::view::*;

#[derive(Debug, Serialize)]
pub struct Txn {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    pub succeeded: bool,
    pub responses: Vec<Response>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Response {
    Get(Get),
    Put(Put),
    Del(Delete),
    Txn(Txn),
}

impl Txn {
    pub fn of(response: pb::TxnResponse, asked: &pb::TxnRequest) -> Txn {
        let pb::TxnResponse { header, succeeded, responses } = response;
        let answered = responses.into_iter().zip(branch(asked, succeeded));
        let responses = answered.filter_map(|(answer, asked)| {
            Some(match (answer.response?, asked.request.as_ref()?) {
                (response_op::Response::ResponseRange(range), asked) => {
                    Response::Get(Get::of(range, is_keys_only(asked)))
                }
                (response_op::Response::ResponsePut(put), _) => Response::Put(put.into()),
                (response_op::Response::ResponseDeleteRange(delete), _) => Response::Del(delete.into()),
                (response_op::Response::ResponseTxn(txn), request_op::Request::RequestTxn(asked)) => {
                    Response::Txn(Txn::of(txn, asked))
                }
                (response_op::Response::ResponseTxn(_), _) => return None,
            })
        });
        let responses = responses.collect();
        Txn { header: header.into(), succeeded, responses }
    }
}

/// The executed branch. The responses of the transaction are in the order of these operations.
pub fn branch(asked: &pb::TxnRequest, succeeded: bool) -> &[pb::RequestOp] {
    if succeeded { &asked.success } else { &asked.failure }
}

pub fn is_keys_only(asked: &request_op::Request) -> bool {
    matches!(asked, request_op::Request::RequestRange(range) if range.keys_only)
}

#[derive(Debug, Serialize)]
pub struct Progress {
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub revision: i64,
}

#[derive(Debug, Serialize)]
pub struct Compact {
    pub header: Header,
    pub compacted: i64,
}

#[cfg(test)]
mod tests {
    use tenure_client::mvccpb;

    use super::*;

    #[test]
    fn a_transaction_shows_which_operation_each_answer_is_for() {
        let put =
            pb::ResponseOp { response: Some(response_op::Response::ResponsePut(pb::PutResponse::default())) };
        let kvs = vec![mvccpb::KeyValue { key: "k".into(), ..Default::default() }];
        let range = pb::RangeResponse { kvs, ..Default::default() };
        let get = pb::ResponseOp { response: Some(response_op::Response::ResponseRange(range)) };
        let inner = pb::TxnResponse { succeeded: false, responses: vec![get.clone()], ..Default::default() };
        let txn = pb::ResponseOp { response: Some(response_op::Response::ResponseTxn(inner)) };
        let responses = vec![put, get.clone(), get, txn];
        let response = pb::TxnResponse { succeeded: true, responses, ..Default::default() };
        let asked = tenure_client::Txn::new()
            .then(tenure_client::Put::new("k", "v"))
            .then(tenure_client::Get::key("k"))
            .then(tenure_client::Get::key("k").keys_only())
            .then(tenure_client::Txn::new().otherwise(tenure_client::Get::key("k").keys_only()));
        let json = serde_json::to_value(Txn::of(response, &asked.into())).expect("plain data");
        assert_eq!(json["succeeded"], true);
        let responses = &json["responses"];
        assert_eq!(responses[0], serde_json::json!({ "put": {} }));
        assert_eq!(responses[1]["get"]["kvs"][0]["value"], "");
        // Fields that were not requested are omitted.
        for keys_only in [&responses[2], &responses[3]["txn"]["responses"][0]] {
            let kv = keys_only["get"]["kvs"][0].as_object().expect("a key");
            assert!(kv.contains_key("key") && !kv.contains_key("value"), "{kv:?}");
        }
    }
}

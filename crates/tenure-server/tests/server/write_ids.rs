//! The metadata that makes a write safe to repeat.

use tenure_proto::etcdserverpb as pb;
use tenure_proto::leases::{self, leases_client::LeasesClient};
use tonic::{Code, Request, Response};

use crate::served::{Served, check, delete_of, get, op_put, put_of, then};

const ID: &str = "0-0123456789abcdef0123456789abcdef";

fn with<M>(name: &'static str, value: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(name, value.parse().expect("it is ASCII"));
    request
}

fn once<M>(message: M) -> Request<M> {
    with("tenure-write-id", ID, message)
}

fn count<M>(response: &Response<M>) -> Option<&str> {
    response.metadata().get("tenure-receipt-count")?.to_str().ok()
}

#[tokio::test]
async fn a_repeat_gets_the_first_response_and_another_request_with_the_same_id_does_not() {
    let served = Served::start().await;
    let (mut kv, mut lease) = (served.kv(), served.lease());
    let mut responses = Vec::new();
    for _ in 0..2 {
        let put = kv.put(once(put_of("a", "1"))).await.unwrap().into_inner();
        let txn = kv.txn(once(then(vec![op_put("b", "2")]))).await.unwrap().into_inner();
        let delete = kv.delete_range(once(delete_of("a", ""))).await.unwrap().into_inner();
        let grant =
            lease.lease_grant(once(pb::LeaseGrantRequest { ttl: 600, id: 0 })).await.unwrap().into_inner();
        let revoke = lease.lease_revoke(once(pb::LeaseRevokeRequest { id: grant.id })).await.unwrap();
        assert_eq!(count(&revoke), Some("5"));
        responses.push((put, txn, delete, grant, revoke.into_inner()));
    }
    assert_eq!(responses[0], responses[1]);
    assert_eq!(get(&mut kv, "b").await.kvs[0].version, 1);
}

#[tokio::test]
async fn a_late_repeat_does_not_bring_a_deleted_user_back() {
    let served = Served::start().await;
    let mut auth = pb::auth_client::AuthClient::new(served.channel());
    let add = pb::AuthUserAddRequest { name: "ann".into(), password: "secret".into(), ..Default::default() };
    auth.user_add(once(add.clone())).await.unwrap();
    auth.user_delete(pb::AuthUserDeleteRequest { name: "ann".into() }).await.unwrap();
    auth.user_add(once(add)).await.unwrap();
    assert!(auth.user_list(pb::AuthUserListRequest {}).await.unwrap().into_inner().users.is_empty());
}

#[tokio::test]
async fn repeats_of_maintenance_succeed_and_change_nothing() {
    let served = Served::start().await;
    let revision = served.kv().put(put_of("a", "1")).await.unwrap().into_inner().header.unwrap().revision;
    let mut caches = leases::caches_client::CachesClient::new(served.channel());
    let prefix = || leases::AllowRequest { prefix: "p/".into() };
    let alarm = |action: pb::alarm_request::AlarmAction| pb::AlarmRequest {
        action: action.into(),
        member_id: 1,
        alarm: pb::AlarmType::Nospace.into(),
    };
    for is_repeat in [false, true] {
        served.kv().compact(once(pb::CompactionRequest { revision, physical: true })).await.unwrap();
        caches.allow(once(prefix())).await.unwrap();
        served.maintenance().alarm(once(alarm(pb::alarm_request::AlarmAction::Activate))).await.unwrap();
        if !is_repeat {
            served.maintenance().alarm(alarm(pb::alarm_request::AlarmAction::Deactivate)).await.unwrap();
            caches.disallow(prefix()).await.unwrap();
        }
    }
    let allowed = caches.list_prefixes(leases::ListPrefixesRequest {}).await.unwrap().into_inner().prefixes;
    let alarms = served.maintenance().alarm(pb::AlarmRequest::default()).await.unwrap().into_inner().alarms;
    assert_eq!((allowed, alarms), (vec![], vec![]));
}

#[tokio::test]
async fn receipts_outlast_a_restart() {
    let served = Served::start().await;
    served.kv().put(once(put_of("a", "1"))).await.unwrap();
    let served = served.restart().await;
    let status = served.maintenance().status(with("tenure-receipts", "true", pb::StatusRequest {})).await;
    assert_eq!(count(&status.unwrap()), Some("1"));
    let text = "tenure: the write was applied before, but this member lacks its response";
    check(served.kv().put(once(put_of("a", "1"))).await, Code::Unavailable, text);
    assert_eq!(get(&mut served.kv(), "a").await.kvs[0].version, 1);
}

#[tokio::test]
async fn an_id_that_cannot_be_honoured_is_refused() {
    let served = Served::start().await;
    let put = async |id: &str| served.kv().put(with("tenure-write-id", id, put_of("a", "1"))).await;
    for id in ["", "0", "0-12", &ID[1..], &ID.replace('f', "g")] {
        let text = "tenure: tenure-write-id must be a receipt count, a dash and 32 hex digits";
        check(put(id).await, Code::InvalidArgument, text);
    }
    check(put(&format!("1{ID}")).await, Code::FailedPrecondition, "tenure: the write ID is out of date");
    let defragmented = served.maintenance().defragment(once(pb::DefragmentRequest {})).await;
    check(defragmented, Code::InvalidArgument, "tenure: this method does not support tenure-write-id");
    let lease = leases::NewLease { ttl_ms: 60_000, holder_only: true, ..Default::default() };
    let request = once(leases::GrantRequest { leases: vec![lease] });
    let granted = LeasesClient::new(served.channel()).grant_holder_only(request).await;
    check(granted, Code::InvalidArgument, "tenure: with tenure-write-id, the client must choose the secrets");
    assert!(served.keys().await.is_empty());
}

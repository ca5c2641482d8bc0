use std::sync::{Arc, mpsc};
use std::thread::{self, ThreadId};

use tenure_proto::etcdserverpb::{
    self as pb, kv_client, kv_server::Kv as _, lease_client, lease_server::Lease as _,
};
use tenure_replica::Input;
use tenure_replica::effect::{Answer, RangePage, TimeToLive, TxnPage};
use tenure_replica::input::Read;
use tenure_state::applied::{DeleteReply, OpReply, Reply, TxnReply};
use tenure_state::command::Write;
use tenure_state::ids::{LeaseId, Nanos, Revision, RevisionAt};
use tenure_state::record::Record;
use tonic::Request;

use super::*;
use crate::edge::etcd::{kv::Kv, lease::Lease};
use crate::edge::fake::{Fake, TEST_TIMEOUT, header};

/// A number of records that makes every response large.
const COUNT: i64 = 20_000;

#[test]
fn a_response_of_two_gibibytes_is_refused() {
    assert_eq!(prefix((2 << 30) - 2).ok(), Some([0, 0x7f, 0xff, 0xff, 0xfe]));
    assert_eq!(prefix((2 << 30) - 1).ok(), Some([0, 0x7f, 0xff, 0xff, 0xff]));
    assert!(prefix(2 << 30).is_err());
    // The keys share their memory.
    let keys = vec![Bytes::from(vec![0; 1 << 20]); 5000];
    let refused = encode(&pb::LeaseTimeToLiveResponse { keys, ..Default::default() }).err();
    assert_eq!(refused.map(|status| status.code()), Some(tonic::Code::ResourceExhausted));
}

#[tokio::test]
async fn the_helper_thread_works_on_what_is_large_and_frees_it() {
    struct Freed(mpsc::Sender<ThreadId>);

    impl Drop for Freed {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).expect("the test waits for it");
        }
    }

    let here = thread::current().id();
    for (bytes, is_here) in [(INLINE_BYTES_MAX, true), (INLINE_BYTES_MAX + 1, false)] {
        let worked = Weighed::new((), bytes).map(|()| thread::current().id()).await;
        assert_eq!(worked.expect("the runtime goes on") == here, is_here);
        let (freed, by) = mpsc::channel();
        drop(Weighed::new(Freed(freed), bytes));
        assert_eq!(by.recv_timeout(TEST_TIMEOUT).expect("it is freed") == here, is_here);
    }
}

fn records() -> Vec<Arc<Record>> {
    let record = |number| Record {
        key: Bytes::from(format!("k{number:06}")),
        value: "v".into(),
        create: Revision(2),
        at: RevisionAt { main: Revision(2), sub: number },
        version: 1,
        lease: LeaseId::NONE,
    };
    (0..COUNT as u32).map(|number| Arc::new(record(number))).collect()
}

/// Answers each request with large data.
fn generous(input: Input) -> Answer {
    let revision = Revision(9);
    let page = || RangePage { records: records(), at: revision, count: Some(COUNT) };
    let delete = || DeleteReply { revision, deleted: COUNT, prevs: records() };
    match input {
        Input::Read { read: Read::Range(_), .. } => Answer::Page(page()),
        Input::Read { read: Read::Txn(_), .. } => {
            Answer::Txn(TxnPage { at: revision, succeeded: true, ranges: vec![page()], done: true })
        }
        Input::Read { read: Read::Leases, .. } => {
            Answer::Leases((0..COUNT).map(|number| (LeaseId(number + 1), Nanos(number as u64))).collect())
        }
        Input::Read { read: Read::TimeToLive { .. }, .. } => {
            let keys = records().iter().map(|record| (record.key.clone(), ())).collect();
            Answer::TimeToLive(Some(TimeToLive { ttl: Nanos(9), remaining: Nanos(9), keys }))
        }
        Input::Write { write: Write::DeleteRange(_), .. } => Answer::Applied(Reply::DeleteRange(delete())),
        Input::Write { write: Write::Txn(_), .. } => {
            let responses = vec![OpReply::DeleteRange(delete())];
            Answer::Applied(Reply::Txn(TxnReply { revision, succeeded: true, responses }))
        }
        other => panic!("nobody asks for {other:?}"),
    }
}

#[tokio::test]
async fn every_large_response_has_an_encoded_body_and_comes_whole() {
    fn encoded<M>(response: Result<Response<M>, Status>) -> bool {
        response.expect("an answer").extensions().get::<Encoded>().is_some()
    }
    fn txn(op: pb::request_op::Request) -> pb::TxnRequest {
        pb::TxnRequest { success: vec![pb::RequestOp { request: Some(op) }], ..Default::default() }
    }

    let fake = Fake::new(|input| Some(Ok((header(9), generous(input)))));
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let delete = pb::DeleteRangeRequest { key: "k".into(), prev_kv: true, ..Default::default() };
    let reading = txn(pb::request_op::Request::RequestRange(range.clone()));
    let writing = txn(pb::request_op::Request::RequestDeleteRange(delete.clone()));
    let left = pb::LeaseTimeToLiveRequest { id: 1, keys: true };

    let kv = Kv::new(fake.ctx.clone());
    let lease = Lease::new(fake.ctx.clone());
    assert!(encoded(kv.range(Request::new(range.clone())).await));
    assert!(encoded(kv.delete_range(Request::new(delete.clone())).await));
    assert!(encoded(kv.txn(Request::new(reading.clone())).await));
    assert!(encoded(kv.txn(Request::new(writing.clone())).await));
    assert!(encoded(lease.lease_time_to_live(Request::new(left)).await));
    assert!(encoded(lease.lease_leases(Request::new(pb::LeaseLeasesRequest {})).await));

    let channel = fake.serve().await;
    let mut kv = kv_client::KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut lease = lease_client::LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
    let count = COUNT as usize;
    let ranged = kv.range(range).await.expect("an answer").into_inner();
    assert_eq!((ranged.kvs.len(), ranged.header.map(|header| header.revision)), (count, Some(9)));
    assert_eq!(kv.delete_range(delete).await.expect("an answer").into_inner().prev_kvs.len(), count);
    assert_eq!(kv.txn(reading).await.expect("an answer").into_inner().responses.len(), 1);
    assert_eq!(kv.txn(writing).await.expect("an answer").into_inner().responses.len(), 1);
    assert_eq!(lease.lease_time_to_live(left).await.expect("an answer").into_inner().keys.len(), count);
    let leases = lease.lease_leases(pb::LeaseLeasesRequest {}).await.expect("an answer").into_inner().leases;
    assert!(leases.len() == count && leases.is_sorted_by_key(|lease| lease.id));
}

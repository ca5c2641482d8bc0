//! A client that exceeds its request rate can still give up what it holds.

use std::time::Duration;

use tenure_proto::etcdserverpb::{self as pb, kv_client::KvClient, lease_client::LeaseClient, request_op};
use tenure_proto::leases::{self, leases_client::LeasesClient};
use tenure_proto::v3electionpb::{
    CampaignRequest, LeaderKey, ResignRequest, election_client::ElectionClient,
};
use tenure_proto::v3lockpb::{UnlockRequest, lock_client::LockClient};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Status};

const WAYS: [&str; 7] = ["Unlock", "Resign", "DeleteRange", "Txn", "nested Txn", "LeaseRevoke", "Revoke"];

async fn give_up(channel: Channel, way: &str, leader: LeaderKey) -> Result<(), Status> {
    let LeaderKey { key, lease, .. } = leader.clone();
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    match way {
        "Unlock" => LockClient::new(channel).unlock(UnlockRequest { key }).await.map(drop),
        "Resign" => {
            ElectionClient::new(channel).resign(ResignRequest { leader: Some(leader) }).await.map(drop)
        }
        "DeleteRange" => KvClient::new(channel).delete_range(delete).await.map(drop),
        "Txn" => {
            KvClient::new(channel).txn(txn([request_op::Request::RequestDeleteRange(delete)])).await.map(drop)
        }
        "nested Txn" => {
            let nested = txn([request_op::Request::RequestDeleteRange(delete)]);
            KvClient::new(channel).txn(txn([request_op::Request::RequestTxn(nested)])).await.map(drop)
        }
        "LeaseRevoke" => {
            LeaseClient::new(channel).lease_revoke(pb::LeaseRevokeRequest { id: lease }).await.map(drop)
        }
        _ => LeasesClient::new(channel)
            .revoke(leases::RevokeRequest { ids: vec![lease], ..Default::default() })
            .await
            .map(drop),
    }
}

fn txn(ops: impl IntoIterator<Item = request_op::Request>) -> pb::TxnRequest {
    let success = ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

#[test]
fn only_the_release_of_an_existing_lease_or_claim_passes_the_rate_limit() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &["--max-client-request-rate=1"]).await;
        let channel = cluster.client("a").open_channel().await.unwrap();
        for way in WAYS {
            sleep(Duration::from_secs(2)).await;
            // It uses up the limit, and would wait if the last claim were still there.
            let campaign = CampaignRequest { name: "job".into(), ..Default::default() };
            let mut election = ElectionClient::new(channel.clone());
            let won =
                tokio::time::timeout(Duration::from_millis(100), election.campaign(campaign)).await.unwrap();
            let leader = won.unwrap().into_inner().leader.unwrap();

            let delete = pb::DeleteRangeRequest { key: leader.key.clone(), ..Default::default() };
            let put = pb::PutRequest { key: "k".into(), ..Default::default() };
            let more =
                txn([request_op::Request::RequestDeleteRange(delete), request_op::Request::RequestPut(put)]);
            assert_eq!(
                KvClient::new(channel.clone()).txn(more).await.unwrap_err().code(),
                Code::ResourceExhausted
            );

            give_up(channel.clone(), way, leader.clone()).await.expect(way);
            let again = give_up(channel.clone(), way, leader).await;
            assert_eq!(again.unwrap_err().code(), Code::ResourceExhausted, "{way}");
        }
    });
}

#[test]
fn transactions_that_only_look_like_releases_are_slowed_to_the_rate() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &["--max-client-request-rate=2"]).await;
        let channel = cluster.client("a").open_channel().await.unwrap();
        let campaign = CampaignRequest { name: "job".into(), ..Default::default() };
        let won = ElectionClient::new(channel.clone()).campaign(campaign).await.unwrap();
        let delete =
            pb::DeleteRangeRequest { key: won.into_inner().leader.unwrap().key, ..Default::default() };
        let failure = txn([request_op::Request::RequestDeleteRange(delete)]).success;
        let request = pb::TxnRequest { failure, ..Default::default() };
        let started = tokio::time::Instant::now();
        let calls = (0..9).map(|_| async { KvClient::new(channel.clone()).txn(request.clone()).await });
        futures_util::future::try_join_all(calls).await.unwrap();
        assert!(started.elapsed() >= Duration::from_secs(3), "{:?}", started.elapsed());
    });
}

//! Short functions to send requests of `tenure.v1`.

use std::time::Duration;

use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::leases::{self as pb, State};
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::served::{Served, within};

/// Long enough for any expected event, even on a slow machine.
const SOON: Duration = Duration::from_secs(60);

pub(super) fn leases(served: &Served) -> LeasesClient<Channel> {
    LeasesClient::new(served.channel()).max_decoding_message_size(usize::MAX)
}

pub(super) const SECRET: &str = "only-the-holder-knows-this";

/// A lease for a minute.
pub(super) fn minute(id: i64) -> pb::NewLease {
    pb::NewLease { id, ttl_ms: 60_000, ..Default::default() }
}

/// A lease for a minute that queues for a resource.
pub(super) fn queuing(id: i64, resource: &'static str) -> pb::NewLease {
    pb::NewLease { resource: resource.into(), ..minute(id) }
}

pub(super) fn key_value(key: &'static str) -> pb::KeyValue {
    pb::KeyValue { key: key.into(), value: "v".into() }
}

/// The result of each lease. Refusals have their code and text.
pub(super) async fn grant(served: &Served, new: Vec<pb::NewLease>) -> Vec<Result<pb::Lease, (Code, String)>> {
    let granted = leases(served).grant(pb::GrantRequest { leases: new }).await.expect("results").into_inner();
    let of = |result: pb::Result| match result.result.expect("a lease or a refusal") {
        pb::result::Result::Lease(lease) => Ok(lease),
        pb::result::Result::Refusal(refusal) => Err((Code::from(refusal.code as i32), refusal.message)),
    };
    granted.results.into_iter().map(of).collect()
}

pub(super) async fn grant_one(served: &Served, lease: pb::NewLease) -> pb::Lease {
    grant(served, vec![lease]).await.remove(0).expect("it is granted")
}

/// Sends one renewal and returns the exceptions.
pub(super) async fn renew(served: &Served, ids: &[i64], ttl_ms: u64) -> Vec<pb::Lease> {
    renew_with(served, pb::KeepAliveRequest { ids: ids.to_vec(), ttl_ms, ..Default::default() })
        .await
        .exceptions
}

pub(super) async fn renew_with(served: &Served, request: pb::KeepAliveRequest) -> pb::KeepAliveResponse {
    let requests = tokio_stream::once(request);
    let responses = leases(served).keep_alive(requests).await.expect("a stream").into_inner();
    let mut responses: Vec<_> = within(responses.collect::<Result<_, _>>()).await.expect("it ends well");
    assert_eq!(responses.len(), 1);
    responses.remove(0)
}

/// Returns the leases that were not found.
pub(super) async fn revoke(served: &Served, ids: Vec<i64>, reason: &str) -> Vec<i64> {
    let request = pb::RevokeRequest { ids, reason: reason.to_owned(), ..Default::default() };
    leases(served).revoke(request).await.expect("an answer").into_inner().not_found
}

pub(super) async fn list(served: &Served, request: pb::ListRequest) -> Vec<pb::Lease> {
    let page = leases(served).list(request).await.expect("a page").into_inner();
    assert!(page.next_page.is_empty(), "there is another page");
    page.leases
}

/// The lease with this ID, as long as it exists.
pub(super) async fn get(served: &Served, id: i64) -> Option<pb::Lease> {
    list(served, pb::ListRequest { ids: vec![id], keys: true, ..Default::default() }).await.pop()
}

/// The last leases that ended, newest first.
pub(super) async fn ended(served: &Served) -> Vec<pb::Lease> {
    list(served, pb::ListRequest { ended: true, ..Default::default() }).await
}

pub(super) fn ids(leases: &[pb::Lease]) -> Vec<i64> {
    leases.iter().map(|lease| lease.id).collect()
}

/// An open watch, and the position at its start.
pub(super) struct Watch {
    responses: Streaming<pb::WatchResponse>,
    pub(super) position: u64,
}

impl Watch {
    /// Watches all changes from now on.
    pub(super) async fn start(served: &Served) -> Watch {
        let responses = leases(served).watch(pb::WatchRequest::default()).await.expect("a stream");
        let mut watch = Watch { responses: responses.into_inner(), position: 0 };
        let first = watch.next().await;
        assert_eq!((first.leases, first.history_lost), (vec![], false));
        watch.position = first.position;
        watch
    }

    pub(super) async fn of(served: &Served, request: pb::WatchRequest) -> Watch {
        let responses = leases(served).watch(request).await.expect("a stream").into_inner();
        Watch { responses, position: 0 }
    }

    pub(super) async fn next(&mut self) -> pb::WatchResponse {
        let response = tokio::time::timeout(SOON, self.responses.message()).await;
        response.expect("there is news").expect("no error").expect("the stream goes on")
    }

    /// Waits until a lease is reported in this state.
    pub(super) async fn until(&mut self, id: i64, state: State) -> pb::Lease {
        loop {
            let leases = self.next().await.leases;
            if let Some(lease) = leases.into_iter().find(|lease| lease.id == id && lease.state() == state) {
                return lease;
            }
        }
    }
}

//! Sends the batched lease requests of `bench leases`, each for up to 10,000 leases.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use tenure_client::ClientChannel;
use tenure_proto::leases::{
    GrantRequest, KeepAliveRequest, KeepAliveResponse, ListRequest, NewLease, RevokeRequest, State,
    leases_client::LeasesClient, result,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

/// The number of renewals that are not sent yet.
const QUEUE_LEN_MAX: usize = 16;

pub struct Calls {
    client: LeasesClient<ClientChannel>,
    renewals: mpsc::Sender<KeepAliveRequest>,
    answers: Streaming<KeepAliveResponse>,
}

impl Calls {
    pub async fn open(mut client: LeasesClient<ClientChannel>) -> Result<Calls> {
        let (renewals, receiver) = mpsc::channel(QUEUE_LEN_MAX);
        let answers = match client.keep_alive(ReceiverStream::new(receiver)).await {
            Ok(answers) => answers.into_inner(),
            Err(status) if status.code() == Code::Unimplemented => {
                bail!("this server does not have the lease API tenure.v1")
            }
            Err(status) => return Err(anyhow!(status).context("cannot renew leases")),
        };
        Ok(Calls { client, renewals, answers })
    }

    /// Grants leases. The server chooses their IDs at random, as for most clients. They are returned in order, which makes renewals cheaper.
    pub async fn grant(&mut self, count: u32, ttl: Duration, parent: i64) -> Result<Vec<i64>> {
        let lease = NewLease { ttl_ms: ttl.as_millis() as u64, parent, ..NewLease::default() };
        let request = GrantRequest { leases: vec![lease; count as usize] };
        let granted = self.client.grant(request).await.context("cannot grant leases")?.into_inner();
        let id = |result: tenure_proto::leases::Result| match result.result {
            Some(result::Result::Lease(lease)) => Ok(lease.id),
            Some(result::Result::Refusal(refusal)) => bail!("cannot grant a lease: {}", refusal.message),
            None => bail!("cannot grant a lease: the response is empty"),
        };
        let mut ids: Vec<i64> = granted.results.into_iter().map(id).collect::<Result<_>>()?;
        ids.sort_unstable();
        Ok(ids)
    }

    /// Renews leases without waiting for the response.
    pub async fn send(&mut self, request: KeepAliveRequest) -> Result<()> {
        self.renewals.send(request).await.context("the server closed the stream of renewals")
    }

    /// Waits for the next response. Returns how many of its leases do not exist.
    pub async fn answer(&mut self) -> Result<usize> {
        let answer = self.answers.message().await.context("cannot renew leases")?;
        let exceptions = answer.context("the server closed the stream of renewals")?.exceptions;
        Ok(exceptions.iter().filter(|lease| lease.state() == State::Unspecified).count())
    }

    /// Renews leases, with a new TTL if it is not 0. Returns how many of them do not exist.
    pub async fn renew(&mut self, ids: Vec<i64>, ttl: Duration) -> Result<usize> {
        self.send(KeepAliveRequest { ids, ttl_ms: ttl.as_millis() as u64, ..KeepAliveRequest::default() })
            .await?;
        self.answer().await
    }

    /// Returns how many of the leases did not exist.
    pub async fn revoke(&mut self, ids: Vec<i64>) -> Result<usize> {
        let request = RevokeRequest { ids, ..RevokeRequest::default() };
        let revoked = self.client.revoke(request).await.context("cannot revoke leases")?;
        Ok(revoked.into_inner().not_found.len())
    }

    pub async fn is_any_left(&mut self, ids: Vec<i64>) -> Result<bool> {
        let request = ListRequest { ids, limit: 1, ..ListRequest::default() };
        let listed = self.client.list(request).await.context("cannot list leases")?;
        Ok(!listed.into_inner().leases.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use tenure_client::{Client, Options};
    use tenure_proto::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer};
    use tonic::transport::{Server, server::TcpIncoming};

    use super::*;

    struct Etcd;

    impl Maintenance for Etcd {}

    #[tokio::test]
    async fn a_server_without_tenure_v1_is_told_from_one_that_fails() {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let etcd = Server::builder().add_service(MaintenanceServer::new(Etcd));
        tokio::spawn(etcd.serve_with_incoming(incoming));
        let client = Client::new([address.to_string()], Options::default()).unwrap();
        let channel = client.open_channel_with_login().await.unwrap();
        let error = Calls::open(LeasesClient::new(channel)).await.err().unwrap();
        assert_eq!(error.to_string(), "this server does not have the lease API tenure.v1");
    }
}

//! Requests of etcd's lease API, where TTLs are whole seconds. They work with Tenure and etcd.

use std::time::Duration;

use tenure_proto::etcdserverpb::{self as pb, lease_client::LeaseClient};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::Grant;
use crate::{
    channel::{
        CallChannel, Client, MESSAGE_BYTES_MAX, Repeat, Rules,
        renewal_stream::{Renewal, delay_ms},
    },
    clock::Moment,
    error::ClientError,
    lease_id::LeaseId,
};

/// Converts a TTL to the whole seconds of etcd's API. Fractions are rounded up.
pub fn whole_seconds(ttl: Duration) -> i64 {
    let seconds = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

/// The result of a renewal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Renewed {
    pub(crate) sent_at: Moment,
    pub(crate) remaining: Duration,
}

pub(crate) fn lease(channel: CallChannel) -> LeaseClient<CallChannel> {
    LeaseClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The TTL of an answer; `None` if the lease has ended.
pub(crate) fn answered(ttl_s: i64) -> Option<Duration> {
    u64::try_from(ttl_s).ok().filter(|seconds| *seconds > 0).map(Duration::from_secs)
}

/// Says how long Tenure may delay the renewals of a stream, because etcd's message has no field for that. etcd ignores it.
const MAX_DELAY: &str = "tenure-max-delay-ms";

/// A renewal in etcd's API.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EtcdRenewal {
    pub(crate) id: LeaseId,
    /// The allowed delay if it is the first renewal of its stream.
    pub(crate) first_delay: Duration,
    /// The allowed delay of all later renewals on that stream.
    pub(crate) later_delay: Duration,
}

impl Renewal for EtcdRenewal {
    type Answer = pb::LeaseKeepAliveResponse;

    async fn stream(
        channel: CallChannel,
        requests: Request<ReceiverStream<Self>>,
    ) -> Result<Response<Streaming<pb::LeaseKeepAliveResponse>>, Status> {
        let message = |renewal: EtcdRenewal| pb::LeaseKeepAliveRequest { id: renewal.id.0 };
        lease(channel).lease_keep_alive(requests.map(|renewals| renewals.map(message))).await
    }

    fn header(answer: &pb::LeaseKeepAliveResponse) -> Option<&pb::ResponseHeader> {
        answer.header.as_ref()
    }

    fn delay(&self) -> Duration {
        self.first_delay
    }

    fn without_delay(self) -> Self {
        EtcdRenewal { first_delay: Duration::ZERO, ..self }
    }

    fn add_metadata(&self, metadata: &mut MetadataMap) {
        let delays = format!("{},{}", delay_ms(self.first_delay), delay_ms(self.later_delay));
        metadata.insert(MAX_DELAY, delays.parse().expect("digits and commas are valid"));
    }
}

impl Client {
    /// Grants a lease. The server chooses the ID, and the TTL is rounded up to whole seconds. To renew it, call [`Client::hold`].
    pub async fn grant(&self, ttl: Duration) -> Result<Grant, ClientError> {
        self.grant_as(LeaseId(0), ttl).await
    }

    /// Grants a lease with this ID. It is an error if the lease exists.
    #[doc(hidden)]
    pub async fn grant_as(&self, id: LeaseId, ttl: Duration) -> Result<Grant, ClientError> {
        let request = pb::LeaseGrantRequest { ttl: whole_seconds(ttl), id: id.0 };
        let (sent_at, response) = self
            .unary(Rules::WRITE_WITH_ID, |channel| {
                let sent_at = channel.sent_at();
                async move {
                    let response = channel.unary("/etcdserverpb.Lease/LeaseGrant", &request).await?;
                    Ok(response.map(|response: pb::LeaseGrantResponse| (sent_at, response)))
                }
            })
            .await?;
        let ttl = answered(response.ttl)
            .ok_or(ClientError::Protocol { what: "the server granted a lease without a TTL" })?;
        Ok(Grant::in_seconds(LeaseId(response.id), ttl, sent_at, response.header))
    }

    /// Revokes the lease and deletes its keys. Fails with [`ClientError::LeaseNotFound`] if it does not exist.
    pub async fn revoke(&self, id: LeaseId) -> Result<pb::LeaseRevokeResponse, ClientError> {
        self.send_revoke(id, Rules::WRITE_WITH_ID).await
    }

    /// A caller that does not care whether the lease existed can let the request be repeated.
    pub(crate) async fn send_revoke(
        &self,
        id: LeaseId,
        rules: Rules,
    ) -> Result<pb::LeaseRevokeResponse, ClientError> {
        self.pending_children.give_up([id]);
        self.unary(rules, |channel| async move {
            channel.unary("/etcdserverpb.Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id: id.0 }).await
        })
        .await
        .map_err(|error| if error.is_lease_not_found() { ClientError::LeaseNotFound { id } } else { error })
    }

    /// The remaining TTL in seconds. With `keys`, also the attached keys. Fails with [`ClientError::LeaseNotFound`] if the lease does not
    /// exist.
    pub async fn time_to_live(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Result<pb::LeaseTimeToLiveResponse, ClientError> {
        let request = pb::LeaseTimeToLiveRequest { id: id.0, keys };
        let response: pb::LeaseTimeToLiveResponse = self
            .unary(Repeat::Harmless, |channel| channel.unary("/etcdserverpb.Lease/LeaseTimeToLive", &request))
            .await?;
        // 0 means that the lease is in its last second. Only a negative number means that it does not exist.
        if response.ttl < 0 { Err(ClientError::LeaseNotFound { id }) } else { Ok(response) }
    }

    /// The IDs of all live leases, in one response. For details and filters, use [`Client::lease_pages`].
    pub async fn leases(&self) -> Result<Vec<LeaseId>, ClientError> {
        let response = self
            .unary(Repeat::Harmless, |channel| async move {
                lease(channel).lease_leases(pb::LeaseLeasesRequest {}).await
            })
            .await?;
        Ok(response.leases.iter().map(|status| LeaseId(status.id)).collect())
    }

    /// Renews the lease once. Fails with [`ClientError::LeaseNotFound`] if it does not exist.
    pub async fn keep_alive_once(&self, id: LeaseId) -> Result<Grant, ClientError> {
        let (sent_at, response) = self
            .unary(Repeat::Harmless, |channel| {
                let sent_at = Moment::now();
                async move {
                    let mut request =
                        Request::new(tokio_stream::once(pb::LeaseKeepAliveRequest { id: id.0 }));
                    request.metadata_mut().insert(MAX_DELAY, 0_u32.into());
                    let mut answers = lease(channel).lease_keep_alive(request).await?.into_inner();
                    match answers.message().await? {
                        Some(answer) => Ok(Response::new((sent_at, answer))),
                        None => Err(Status::unavailable("the keep-alive stream ended without an answer")),
                    }
                }
            })
            .await
            .map_err(ClientError::of_renewal)?;
        let ttl = answered(response.ttl).ok_or(ClientError::LeaseNotFound { id })?;
        Ok(Grant::in_seconds(id, ttl, sent_at, response.header))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_of_a_second_are_rounded_up() {
        assert_eq!(whole_seconds(Duration::from_millis(250)), 1);
        assert_eq!(whole_seconds(Duration::from_secs(10)), 10);
        assert_eq!(whole_seconds(Duration::from_nanos(10_000_000_001)), 11);
        assert_eq!(whole_seconds(Duration::MAX), i64::MAX);
    }
}

//! Requests that tell what has happened to clients, keys and the cluster. With etcd, they fail with
//! [`ClientError::Unsupported`].

use std::time::Duration;

use bytes::Bytes;
use tenure_proto::leases::{self as pb, events_client::EventsClient};
use tenure_proto::limits::EVENT_GROUP_WAIT_MAX;
use tokio::time::Instant;

use crate::{
    channel::{Client, MESSAGE_BYTES_MAX, Repeat, Rules},
    error::ClientError,
};

pub use pb::{
    LastChangeResponse, ListEventsRequest, ListEventsResponse, SharedFact, TimelineEntry, TimelineGap,
};

impl Client {
    /// A page of the timeline. The time that it waits for events does not count towards the request timeout. The call is cancel-safe.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// use tenure_client::events::ListEventsRequest;
    ///
    /// let mut page = client.list_events(ListEventsRequest::default()).await?;
    /// loop {
    ///     page.entries.iter().for_each(|entry| println!("{} {}", entry.count, entry.kind));
    ///     let next = ListEventsRequest { after: page.position, oldest_first: true, wait_ms: 10_000, ..Default::default() };
    ///     page = client.list_events(next).await?;
    /// }
    /// # }
    /// ```
    pub async fn list_events(&self, request: ListEventsRequest) -> Result<ListEventsResponse, ClientError> {
        let held_ms = request.wait_ms.saturating_add(EVENT_GROUP_WAIT_MAX.as_millis() as u32);
        let rules = if request.wait_ms == 0 { Repeat::Harmless.into() } else { Rules::long_poll(held_ms) };
        let until = Instant::now() + Duration::from_millis(request.wait_ms.into());
        self.unary(rules, |channel| {
            // A retry waits only for the rest of the time.
            let left_ms = until.saturating_duration_since(Instant::now()).as_millis() as u32;
            let request =
                ListEventsRequest { wait_ms: request.wait_ms.min(left_ms.max(1)), ..request.clone() };
            async move {
                EventsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).list(request).await
            }
        })
        .await
    }

    /// The last change of a key. If it deleted the key, the response has all that is known about the cause.
    pub async fn last_change(&self, key: impl Into<Bytes>) -> Result<LastChangeResponse, ClientError> {
        let request = &pb::LastChangeRequest { key: key.into() };
        self.unary(Repeat::Harmless, |channel| async move {
            EventsClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .last_change(request.clone())
                .await
        })
        .await
    }
}

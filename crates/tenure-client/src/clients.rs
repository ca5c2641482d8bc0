//! Requests that show which clients use a member, and how much load each causes.

use tenure_proto::leases::{self as pb, clients_client::ClientsClient};

use crate::{
    channel::{Client, MESSAGE_BYTES_MAX, Repeat},
    error::ClientError,
};

pub use pb::{ClientLoad, ClientName, ClientOrder, ListClientsRequest, ListClientsResponse};

impl Client {
    /// The clients of the connected member. It counts their requests for `window_ms`, so the request timeout must be longer.
    pub async fn list_clients(
        &self,
        request: ListClientsRequest,
    ) -> Result<ListClientsResponse, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            ClientsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).list(request).await
        })
        .await
    }

    /// This client as the connected member sees it, such as the user of its token or certificate.
    pub async fn identify(&self) -> Result<ClientName, ClientError> {
        self.unary(Repeat::Harmless, |channel| async move {
            ClientsClient::new(channel).identify(pb::IdentifyRequest {}).await
        })
        .await
    }
}

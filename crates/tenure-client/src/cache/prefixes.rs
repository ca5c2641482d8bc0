//! Requests that allow, disallow and list the prefixes for strict caches. Such caches can delay writes, so each prefix must opt in.

use bytes::Bytes;
use tenure_proto::leases::{AllowRequest, CachePrefix, ListPrefixesRequest, caches_client::CachesClient};

use crate::{
    channel::{Client, Repeat},
    error::ClientError,
};

impl Client {
    /// Allows [strict caches](crate::CacheOptions::strict) of exactly this prefix. It needs write permission for the whole prefix. Each
    /// reader of the prefix can then delay each write there by up to 4 s, so keep locks elsewhere.
    pub async fn allow_caches(&self, prefix: impl Into<Bytes>) -> Result<(), ClientError> {
        let request = AllowRequest { prefix: prefix.into() };
        let allow = |channel| {
            let request = request.clone();
            async move { CachesClient::new(channel).allow(request).await }
        };
        self.unary(Repeat::Idempotent.with_id(), allow).await.map(drop)
    }

    /// The opposite of [`Client::allow_caches`]. Existing caches lose their leases, and then ask the server for each read.
    pub async fn disallow_caches(&self, prefix: impl Into<Bytes>) -> Result<(), ClientError> {
        let request = AllowRequest { prefix: prefix.into() };
        let disallow = |channel| {
            let request = request.clone();
            async move { CachesClient::new(channel).disallow(request).await }
        };
        self.unary(Repeat::Idempotent.with_id(), disallow).await.map(drop)
    }

    /// The prefixes that allow strict caches, and that the user may read.
    pub async fn cache_prefixes(&self) -> Result<Vec<CachePrefix>, ClientError> {
        let list =
            |channel| async move { CachesClient::new(channel).list_prefixes(ListPrefixesRequest {}).await };
        Ok(self.unary(Repeat::Harmless, list).await?.prefixes)
    }
}

//! A pool of connections to one endpoint, for watches and renewal streams. Servers and proxies can limit the streams of a connection, often
//! to 100. At that limit, each further request would wait until a stream ends.

use std::sync::{Arc, Weak};

use super::call_channel::CallChannel;
use crate::error::Explanation;

/// Below the usual limit of 100, to leave room for unary requests.
const STREAMS_PER_CONNECTION_MAX: usize = 80;

/// A stream's share of a connection. It must be kept as long as the stream. A further connection is closed with its last share.
pub(super) type PooledChannel = Arc<CallChannel>;

/// The connection of a link, and the further ones to its endpoint.
#[derive(Debug)]
pub(super) struct ConnectionPool {
    first: PooledChannel,
    further: tokio::sync::Mutex<Vec<Weak<CallChannel>>>,
}

impl ConnectionPool {
    pub(super) fn new(first: CallChannel) -> ConnectionPool {
        ConnectionPool { first: Arc::new(first), further: tokio::sync::Mutex::default() }
    }

    pub(super) fn first(&self) -> &CallChannel {
        &self.first
    }

    /// A connection with room for a stream. It awaits `dial` only if all are full.
    pub(super) async fn take(
        &self,
        dial: impl Future<Output = Result<CallChannel, Explanation>>,
    ) -> Result<PooledChannel, Explanation> {
        let mut further = self.further.lock().await;
        further.retain(|pooled| pooled.strong_count() > 0);
        let mut pool = [Arc::clone(&self.first)].into_iter().chain(further.iter().filter_map(Weak::upgrade));
        if let Some(pooled) = pool.find(|pooled| Arc::strong_count(pooled) <= STREAMS_PER_CONNECTION_MAX) {
            return Ok(pooled);
        }
        let pooled = Arc::new(dial.await?);
        further.push(Arc::downgrade(&pooled));
        Ok(pooled)
    }
}

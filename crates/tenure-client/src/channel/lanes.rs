//! Spreads watches and renewal streams over connections. Servers and proxies can limit the streams of a connection, often to 100. At that
//! limit, each further request would wait until a stream ends.

use std::sync::{Arc, Weak};

use super::call_channel::CallChannel;

/// The rest is for other requests.
const STREAMS_PER_LANE_MAX: usize = 80;

/// A stream's share of a connection. It must be kept as long as the stream. A further connection is closed with its last share.
pub(super) type Lane = Arc<CallChannel>;

/// The connection of a link, and the further ones to its endpoint.
#[derive(Debug)]
pub(super) struct Lanes {
    first: Lane,
    further: tokio::sync::Mutex<Vec<Weak<CallChannel>>>,
}

impl Lanes {
    pub(super) fn new(first: CallChannel) -> Lanes {
        Lanes { first: Arc::new(first), further: tokio::sync::Mutex::default() }
    }

    pub(super) fn first(&self) -> &CallChannel {
        &self.first
    }

    /// A connection with room for a stream. It awaits `dial` only if all are full.
    pub(super) async fn take(
        &self,
        dial: impl Future<Output = Result<CallChannel, String>>,
    ) -> Result<Lane, String> {
        let mut further = self.further.lock().await;
        further.retain(|lane| lane.strong_count() > 0);
        let mut lanes = [Arc::clone(&self.first)].into_iter().chain(further.iter().filter_map(Weak::upgrade));
        if let Some(lane) = lanes.find(|lane| Arc::strong_count(lane) <= STREAMS_PER_LANE_MAX) {
            return Ok(lane);
        }
        let lane = Arc::new(dial.await?);
        further.push(Arc::downgrade(&lane));
        Ok(lane)
    }
}

//! The main loop's end of the watch streams. It collects the events of a turn, and passes them on together. So the thread that serves a
//! stream is woken once, and sends them with one write.

use std::collections::HashMap;

use rustc_hash::FxBuildHasher;
use tenure_replica::effect::WatchOutput;
use tenure_replica::ids::StreamId;
use tokio::sync::mpsc::UnboundedSender;

use super::to_loop::{Deliveries, Delivery, ReplyQueue};

#[derive(Default)]
pub(super) struct WatchStreams {
    open: HashMap<StreamId, Stream, FxBuildHasher>,
    /// The streams that have outputs in this turn.
    touched: Vec<StreamId>,
    deliveries: Deliveries,
}

struct Stream {
    outputs: UnboundedSender<WatchOutput>,
    reply_queue: Option<ReplyQueue>,
    collected: Vec<WatchOutput>,
}

impl WatchStreams {
    pub(super) fn open(
        &mut self,
        id: StreamId,
        outputs: UnboundedSender<WatchOutput>,
        reply_queue: Option<ReplyQueue>,
    ) {
        self.open.insert(id, Stream { outputs, reply_queue, collected: Vec::new() });
    }

    pub(super) fn close(&mut self, id: StreamId) {
        self.open.remove(&id);
    }

    pub(super) fn push(&mut self, id: StreamId, output: WatchOutput) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        if stream.collected.is_empty() {
            self.touched.push(id);
        }
        stream.collected.push(output);
    }

    pub(super) fn flush(&mut self) {
        for id in self.touched.drain(..) {
            let stream = self.open.get_mut(&id).expect("streams close before a turn has outputs");
            let delivery = Delivery::Watch(stream.outputs.clone(), std::mem::take(&mut stream.collected));
            self.deliveries.push(stream.reply_queue.as_ref(), delivery);
        }
        self.deliveries.flush();
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::Revision;
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn each_stream_gets_its_outputs_in_order_after_the_turn_and_before_its_end() {
        ReplyQueue::install();
        let mut streams = WatchStreams::default();
        let mut receivers = Vec::new();
        for (id, reply_queue) in (0..).zip([ReplyQueue::current(), None]) {
            let (outputs, receiver) = unbounded_channel();
            streams.open(StreamId(id), outputs, reply_queue);
            receivers.push(receiver);
        }
        for id in 0..6_i64 {
            streams
                .push(StreamId(id.cast_unsigned() % 3), WatchOutput::Progress { id, revision: Revision(1) });
        }
        assert!(receivers.iter().all(|receiver| receiver.is_empty()));
        streams.flush();
        drop(streams);
        for (mut receiver, expected) in receivers.into_iter().zip([[0, 3], [1, 4]]) {
            let mut ids = Vec::new();
            while let Some(WatchOutput::Progress { id, .. }) = receiver.recv().await {
                ids.push(id);
            }
            assert_eq!(ids, expected);
        }
    }
}

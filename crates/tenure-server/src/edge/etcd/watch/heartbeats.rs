//! The heartbeats of one watch stream. After each [`Confirmation`], the stream asks the hub for its progress, and the answer becomes a
//! heartbeat. It tells the client that this member has a quorum, and how current the stream is, so the client need not poll.

use std::task::{Context as TaskContext, Poll};

use futures_util::stream::{BoxStream, StreamExt};
use tenure_proto::etcdserverpb as pb;
use tenure_state::ids::Revision;
use tokio::time::Instant;

use crate::calls::caller::Caller;
use crate::edge::Context;
use crate::edge::confirmations::Confirmation;

/// The clocks of the client and this member may differ in speed by this fraction.
const DRIFT_DIVISOR: u32 = 100;

pub(super) struct Heartbeats {
    confirmations: BoxStream<'static, Confirmation>,
    /// The last confirmation, until it is sent.
    unsent: Option<Confirmation>,
    clock: ClientClock,
    is_direct: bool,
}

/// The client's clock had reached `ms` by `read_at`.
#[derive(Clone, Copy)]
pub(super) struct ClientClock {
    pub(super) ms: u64,
    pub(super) read_at: Instant,
}

impl ClientClock {
    /// A time that the client's clock has certainly reached at this instant.
    fn at(self, instant: Instant) -> u64 {
        let later = instant.saturating_duration_since(self.read_at);
        let earlier = self.read_at.saturating_duration_since(instant);
        let later_ms = (later - later / DRIFT_DIVISOR).as_millis() as u64;
        let earlier_ms = (earlier + earlier / DRIFT_DIVISOR).as_nanos().div_ceil(1_000_000) as u64;
        self.ms.saturating_add(later_ms).saturating_sub(earlier_ms)
    }
}

impl Heartbeats {
    pub(super) fn start(ctx: &Context, caller: &Caller, clock: ClientClock) -> Heartbeats {
        // Linux gives outgoing connections even ports.
        let group_key = caller.address().map_or(0, |address| u32::from(address.port() / 2));
        Heartbeats {
            confirmations: ctx.confirmations(group_key),
            unsent: None,
            clock,
            is_direct: caller.is_direct(),
        }
    }

    pub(super) fn set_clock(&mut self, clock: ClientClock) {
        self.clock = clock;
    }

    /// Returns true if the stream must ask for its progress.
    pub(super) fn poll_due(&mut self, cx: &mut TaskContext<'_>) -> bool {
        let mut is_due = false;
        while let Poll::Ready(Some(confirmation)) = self.confirmations.poll_next_unpin(cx) {
            self.unsent = Some(confirmation);
            is_due = true;
        }
        is_due
    }

    /// The heartbeat for a progress answer with this revision, if one is due.
    pub(super) fn take(&mut self, ctx: &Context, revision: Revision) -> Option<pb::WatchHeartbeat> {
        let confirmation = self.unsent.take_if(|unsent| unsent.revision <= revision)?;
        let status = ctx.handle.published_status();
        Some(pb::WatchHeartbeat {
            confirmed_at_ms: self.clock.at(confirmation.began_at),
            compact_revision: status.compacted(),
            lateness_lost_until_unix_ms: status.lateness_lost_until_unix_ms(),
            is_direct: self.is_direct,
            stream_count: confirmation.stream_count,
            last_event: status.timeline_end().event,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_time_on_the_clients_clock_is_never_too_late() {
        let start = Instant::now();
        let clock = ClientClock { ms: 5000, read_at: start + Duration::from_secs(1) };
        assert_eq!(clock.at(start), 3990);
        assert_eq!(clock.at(clock.read_at), 5000);
        assert_eq!(clock.at(clock.read_at + Duration::from_secs(100)), 104_000);
        assert_eq!(ClientClock { ms: u64::MAX, ..clock }.at(start + Duration::from_secs(9)), u64::MAX);
    }
}

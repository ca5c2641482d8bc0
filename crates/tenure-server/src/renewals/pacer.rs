//! Detects the *pace* of a stream of lease renewals: whether its client renews on a timer, waits for each response, or sends
//! continuously.
//!
//! The replica delays renewals, so that many share one log entry. It uses the pace to choose a delay that does not slow the client
//! down. If the client states a delay, nothing is detected.

use tenure_replica::input::Pace;
use tenure_state::ids::Nanos;

use super::idleness::Idleness;
use super::renewers::RenewedBy;
use super::stream_delays::StreamDelays;
use crate::clock::Monotonic;

/// A renewal that arrives this soon after a response was probably sent because of it.
const BLOCKED_WITHIN: Nanos = Nanos::from_millis(2);
/// A client that sends this many requests at once does not wait for each response.
const MANY: usize = 32;
/// A stream that was idle for this long is driven by a timer.
const PERIODIC_AFTER: Nanos = Nanos::from_millis(30);
/// A client with several leases sends their periodic renewals in a burst. This many batches of it can wait together.
const BURST_MAX: usize = 8;
/// A stream counts as flowing until this many responses in a row had no other request waiting behind them.
const FLOWS_FOR: u8 = 8;
/// How many batches of a stream are processed at the same time. They share log entries, so this makes renewals cheaper.
pub(crate) const UNANSWERED_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Pacer {
    clock: Monotonic,
    /// Batches without a response.
    unanswered: usize,
    answered_at: Option<Nanos>,
    /// For how many more responses the stream counts as flowing.
    flows: u8,
    /// The pace of the last batch, if it is periodic and has no response.
    burst: Option<Pace>,
    /// Until the first response, the pace is that of the client.
    client: Option<Idleness>,
    delays: Option<StreamDelays>,
}

impl Pacer {
    pub(crate) fn new(client: Option<Idleness>) -> Pacer {
        let clock = client.as_ref().map_or_else(Monotonic::start, Idleness::clock);
        Pacer { clock, unanswered: 0, answered_at: None, flows: 0, burst: None, client, delays: None }
    }

    pub(crate) fn with_delays(delays: StreamDelays) -> Pacer {
        Pacer { delays: Some(delays), ..Pacer::new(None) }
    }

    /// The pace of a new batch of requests. `stated` is the delay in the request itself.
    pub(crate) fn batch(
        &mut self,
        request_count: usize,
        renewed_by: RenewedBy,
        stated: Option<Nanos>,
    ) -> Pace {
        let of_stream = self.delays.as_mut().map(StreamDelays::advance);
        let Some(delay_max) = stated.or(of_stream) else {
            return self.batch_of_client_at(self.clock.now(), request_count, renewed_by);
        };
        // This renewal says nothing about other clients at the same address.
        self.client = None;
        // A full stream would not notice an urgent request.
        let is_full = self.unanswered + 1 >= UNANSWERED_MAX;
        self.begin(if is_full { Pace::AT_ONCE } else { Pace::Stated { delay_max } })
    }

    fn batch_of_client_at(&mut self, now: Nanos, request_count: usize, renewed_by: RenewedBy) -> Pace {
        let client = self.client.as_ref().filter(|_| self.unanswered == 0);
        if let Some(idle) =
            client.and_then(|client| client.idle(now, renewed_by)).filter(|idle| *idle >= PERIODIC_AFTER)
        {
            return self.begin(Pace::Periodic { idle });
        }
        self.batch_at(now, request_count, renewed_by == RenewedBy::Stream)
    }

    /// `is_known`: the stream has renewed all its leases before.
    fn batch_at(&mut self, now: Nanos, request_count: usize, is_known: bool) -> Pace {
        let pace = if self.unanswered > 0 {
            self.burst.filter(|_| is_known && self.unanswered < BURST_MAX).unwrap_or(Pace::Flowing)
        } else {
            match self.answered_at.map(|at| now.saturating_sub(at)) {
                Some(idle) if idle >= PERIODIC_AFTER && is_known => Pace::Periodic { idle },
                _ if self.flows > 0 => Pace::Flowing,
                Some(idle) if idle <= BLOCKED_WITHIN && request_count < MANY => Pace::Blocked,
                _ => Pace::Unknown,
            }
        };
        self.begin(pace)
    }

    fn begin(&mut self, pace: Pace) -> Pace {
        self.unanswered += 1;
        self.burst = matches!(pace, Pace::Periodic { .. }).then_some(pace);
        pace
    }

    /// Whether the last batch may wait long. The next one must not wait behind it, because it could be urgent.
    pub(crate) fn is_in_burst(&self) -> bool {
        self.burst.is_some() || (self.delays.is_some() && self.unanswered < UNANSWERED_MAX)
    }

    /// A batch has its response. `has_more`: there are requests that are in no batch yet.
    pub(crate) fn answered(&mut self, has_more: bool) {
        self.answered_at(self.clock.now(), has_more);
    }

    fn answered_at(&mut self, now: Nanos, has_more: bool) {
        if let Some(client) = self.client.take() {
            client.answered(now);
        }
        self.unanswered -= 1;
        self.answered_at = Some(now);
        self.flows = if has_more || self.unanswered > 0 { FLOWS_FOR } else { self.flows.saturating_sub(1) };
        self.burst = None;
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use tenure_state::ids::LeaseId;

    use super::*;
    use crate::renewals::idleness::{ConnectionAnswered, HostsAnswered};
    use crate::renewals::renewers::{ClientAddress, Renewers};

    const fn ms(ms: u64) -> Nanos {
        Nanos::from_millis(ms)
    }

    /// The pace of a batch that is answered at once.
    fn round(pacer: &mut Pacer, now_ms: u64, is_known: bool) -> Pace {
        let pace = pacer.batch_at(ms(now_ms), 1, is_known);
        pacer.answered_at(ms(now_ms), false);
        pace
    }

    #[test]
    fn the_time_since_the_last_response_shows_whether_the_client_waits() {
        let mut pacer = Pacer::new(None);
        assert_eq!(round(&mut pacer, 0, false), Pace::Unknown);
        assert_eq!(round(&mut pacer, 1, false), Pace::Blocked);
        assert_eq!(round(&mut pacer, 2, true), Pace::Blocked);
        assert_eq!(round(&mut pacer, 12, true), Pace::Unknown);
        assert_eq!(round(&mut pacer, 3012, true), Pace::Periodic { idle: ms(3000) });
        assert_eq!(round(&mut pacer, 3013, true), Pace::Blocked, "it renews its leases one by one");
        assert_eq!(round(&mut pacer, 6013, false), Pace::Unknown, "this lease is new");
        assert_eq!(pacer.batch_at(ms(6013), MANY, true), Pace::Unknown, "it sends many at once");
    }

    #[test]
    fn a_burst_waits_together_up_to_a_limit() {
        let mut pacer = Pacer::new(None);
        round(&mut pacer, 0, false);
        for _ in 0..BURST_MAX {
            assert_eq!(pacer.batch_at(ms(500), 1, true), Pace::Periodic { idle: ms(500) });
            assert!(pacer.is_in_burst());
        }
        assert_eq!(pacer.batch_at(ms(500), 1, true), Pace::Flowing);
        assert!(!pacer.is_in_burst());
    }

    #[test]
    fn a_client_that_does_not_wait_counts_as_flowing_for_a_while() {
        let mut pacer = Pacer::new(None);
        pacer.batch_at(ms(0), 1, false);
        pacer.answered_at(ms(1), true);
        for _ in 0..FLOWS_FOR {
            assert_eq!(round(&mut pacer, 1, true), Pace::Flowing);
        }
        assert_eq!(round(&mut pacer, 1, true), Pace::Blocked);
    }

    /// Clients on one host that open a stream for each renewal.
    #[derive(Default)]
    struct Singles {
        renewers: Arc<Renewers>,
        hosts: Arc<HostsAnswered>,
        connections: [ConnectionAnswered; 8],
        timeout: Option<&'static str>,
    }

    impl Singles {
        fn renew(&self, now_ms: u64, port: u16, lease: i64) -> Pace {
            let mut request = tonic::Request::new(());
            request.extensions_mut().insert(ClientAddress(SocketAddr::from(([10, 0, 3, 9], port))));
            request.extensions_mut().insert(self.connections[usize::from(port)].clone());
            if let Some(timeout) = self.timeout {
                request.metadata_mut().insert("grpc-timeout", timeout.parse().unwrap());
            }
            let renewed_by = self.renewers.stream(request.extensions().get()).renews(&[LeaseId(lease)]);
            let mut pacer = Pacer::new(Idleness::of(&self.hosts, &request));
            let pace = pacer.batch_of_client_at(ms(now_ms), 1, renewed_by);
            pacer.answered_at(ms(now_ms), false);
            pace
        }
    }

    #[test]
    fn of_leases_that_are_renewed_one_by_one_only_the_first_may_wait() {
        for ports in [[0; 6], [0, 1, 2, 3, 4, 5]] {
            let singles = Singles::default();
            let renewals = [(1, 1), (2, 2), (3, 3), (3003, 1), (3004, 2), (3005, 3)];
            let paces: Vec<_> = renewals
                .into_iter()
                .zip(ports)
                .map(|((at, lease), port)| singles.renew(at, port, lease))
                .collect();
            let first = Pace::Periodic { idle: ms(3000) };
            let other = Pace::Unknown;
            assert_eq!(paces, [other, other, other, first, other, other], "{ports:?}");
        }
    }

    #[test]
    fn a_pool_of_connections_and_a_new_lease_do_not_wait() {
        let singles = Singles::default();
        singles.renew(1, 0, 1);
        singles.renew(2, 1, 2);
        assert_eq!(singles.renew(3000, 1, 1), Pace::Unknown);
        assert_eq!(singles.renew(6000, 1, 3), Pace::Unknown);
    }

    #[test]
    fn a_tenth_of_the_idle_time_is_at_most_a_quarter_of_the_timeout() {
        for (timeout, pace) in [
            ("400m", Pace::Periodic { idle: ms(1000) }),
            ("99999999H", Pace::Periodic { idle: ms(3000) }),
            ("10m", Pace::Unknown),
            ("0n", Pace::Unknown),
        ] {
            let singles = Singles { timeout: Some(timeout), ..Singles::default() };
            singles.renew(1, 0, 1);
            assert_eq!(singles.renew(3001, 0, 1), pace, "{timeout}");
        }
    }
}

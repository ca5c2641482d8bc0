//! Measures the round-trip time to a member, for the metrics.
//!
//! Messages have no answers on their own connection. So, like etcd, this uses a separate one. It asks for the list of members, which the
//! peers' thread of all versions returns at once.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use tenure_proto::peer as pb;
use tenure_state::ids::MemberId;
use tokio::time::sleep;

use super::connect::{connect, say_hello};
use super::roster::Roster;
use crate::telemetry::metrics::peer::label;

/// Each measurement costs a connection, perhaps with a TLS handshake. etcd's alert looks at the last five minutes.
pub(crate) const ROUND_TRIP_EVERY: Duration = Duration::from_secs(10);
/// How long a measurement waits: longer than the last bucket of the histogram.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Measures until it is dropped.
pub(super) async fn measure(roster: &Roster, to: MemberId) -> Infallible {
    let histogram = roster.metrics.peers.round_trip_time.with_label_values(&[&label(to)]);
    loop {
        sleep(roster.me.round_trip_every).await;
        if let Some(took) = round_trip(roster, to).await {
            histogram.observe(took.as_secs_f64());
        }
    }
}

/// Without the time to connect. `None` if the member does not answer at any of its URLs.
async fn round_trip(roster: &Roster, to: MemberId) -> Option<Duration> {
    let hello = roster.me.hello(to, 0, pb::Purpose::Members);
    for url in roster.urls_of(to) {
        let Ok(link) = connect(roster.me.tls.as_deref(), &url, WAIT_MAX).await else { continue };
        let sent_at = Instant::now();
        if let Ok((_, _, pb::answer::Answer::Members(_))) = say_hello(link, &url, &hello, WAIT_MAX).await {
            return Some(sent_at.elapsed());
        }
    }
    None
}

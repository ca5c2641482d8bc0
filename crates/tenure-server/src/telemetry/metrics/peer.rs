//! The metrics of the connections between members.

use std::time::Duration;

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use tenure_state::ids::MemberId;

use super::{Register, doubling};

/// The labels are those of etcd: member IDs, and `Local` for this member.
pub(crate) struct PeerMetrics {
    known: IntGaugeVec,
    active: IntGaugeVec,
    disconnected: IntCounterVec,
    pub(crate) sent_bytes: IntCounterVec,
    pub(crate) received_bytes: IntCounterVec,
    /// All messages that were dropped.
    pub(crate) sent_failures: IntCounterVec,
    pub(crate) received_failures: IntCounterVec,
    pub(crate) heartbeat_failures: IntCounter,
    pub(crate) round_trip_time: HistogramVec,
    pub(crate) queue_bytes: IntGaugeVec,
    /// Messages that were dropped because the queue was full.
    pub(crate) queue_full: IntCounterVec,
    snapshots_sent: IntCounterVec,
    snapshot_send_failures: IntCounterVec,
    snapshots_coming: IntGauge,
    snapshots_received: IntCounterVec,
    snapshot_receive_failures: IntCounterVec,
    sending: IntGaugeVec,
    receiving: IntGaugeVec,
    send_time: HistogramVec,
    receive_time: HistogramVec,
    save_time: Histogram,
    sync_time: Histogram,
}

impl PeerMetrics {
    pub(super) fn new(new: &Register, me: MemberId) -> PeerMetrics {
        let metrics = PeerMetrics {
            known: new.int_gauges(
                "etcd_network_known_peers",
                "Whether a member is known.",
                &["Local", "Remote"],
            ),
            active: new.int_gauges(
                "etcd_network_active_peers",
                "Whether a member is connected.",
                &["Local", "Remote"],
            ),
            disconnected: new.counters(
                "etcd_network_disconnected_peers_total",
                "Lost connections to members.",
                &["Local", "Remote"],
            ),
            sent_bytes: new.counters("etcd_network_peer_sent_bytes_total", "Bytes sent to members.", &["To"]),
            received_bytes: new.counters(
                "etcd_network_peer_received_bytes_total",
                "Bytes received from members.",
                &["From"],
            ),
            sent_failures: new.counters(
                "etcd_network_peer_sent_failures_total",
                "Messages to members dropped for lack of a connection or queue space.",
                &["To"],
            ),
            received_failures: new.counters(
                "etcd_network_peer_received_failures_total",
                "Failed connections from members.",
                &["From"],
            ),
            heartbeat_failures: new.counter(
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats to members dropped for lack of a connection or queue space.",
            ),
            round_trip_time: new.histograms(
                "etcd_network_peer_round_trip_time_seconds",
                "Round-trip time to connected members, measured every ten seconds.",
                doubling(0.0001, 16),
                &["To"],
            ),
            queue_bytes: new.int_gauges(
                "tenure_peer_queue_bytes",
                "Approximate memory of messages queued for members.",
                &["To"],
            ),
            queue_full: new.counters(
                "tenure_peer_queue_full_total",
                "Messages to members dropped because the queue was full.",
                &["To"],
            ),
            snapshots_sent: new.counters(
                "etcd_network_snapshot_send_success",
                "Snapshots sent to members that were too far behind.",
                &["To"],
            ),
            snapshot_send_failures: new.counters(
                "etcd_network_snapshot_send_failures",
                "Snapshots that could not be sent to members.",
                &["To"],
            ),
            snapshots_coming: new.gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "Whether a snapshot from a member is being installed.",
            ),
            snapshots_received: new.counters(
                "etcd_network_snapshot_receive_success",
                "Snapshots received from members.",
                &["From"],
            ),
            snapshot_receive_failures: new.counters(
                "etcd_network_snapshot_receive_failures",
                "Snapshots from members that were incomplete or refused.",
                &["From"],
            ),
            sending: new.int_gauges(
                "etcd_network_snapshot_send_inflights_total",
                "Snapshots being sent to members.",
                &["To"],
            ),
            receiving: new.int_gauges(
                "etcd_network_snapshot_receive_inflights_total",
                "Snapshots being received from members.",
                &["From"],
            ),
            send_time: new.histograms(
                "etcd_network_snapshot_send_total_duration_seconds",
                "Duration of sending a snapshot to a member.",
                doubling(0.1, 10),
                &["To"],
            ),
            receive_time: new.histograms(
                "etcd_network_snapshot_receive_total_duration_seconds",
                "Duration of receiving a snapshot from a member.",
                doubling(0.1, 10),
                &["From"],
            ),
            save_time: new.histogram(
                "etcd_snap_db_save_total_duration_seconds",
                "Duration of writing a received snapshot to disk.",
                doubling(0.1, 10),
            ),
            sync_time: new.histogram(
                "etcd_snap_db_fsync_duration_seconds",
                "Duration of fsyncing a received snapshot once it is complete.",
                doubling(0.001, 14),
            ),
        };
        metrics.know(me, me);
        metrics
    }

    pub(crate) fn know(&self, me: MemberId, other: MemberId) {
        self.known.with_label_values(&[&label(me), &label(other)]).set(1);
    }

    pub(crate) fn connected(&self, me: MemberId, other: MemberId) {
        self.active.with_label_values(&[&label(me), &label(other)]).set(1);
    }

    pub(crate) fn lost(&self, me: MemberId, other: MemberId) {
        let labels = [&*label(me), &*label(other)];
        self.active.with_label_values(&labels).set(0);
        self.disconnected.with_label_values(&labels).inc();
    }

    /// At most one snapshot is sent to each member at a time.
    pub(crate) fn sends_snapshot(&self, to: MemberId) {
        self.sending.with_label_values(&[&label(to)]).set(1);
    }

    pub(crate) fn snapshot_sent(&self, to: MemberId, took: Duration, ok: bool) {
        let to = label(to);
        self.sending.with_label_values(&[&to]).set(0);
        if ok {
            self.snapshots_sent.with_label_values(&[&to]).inc();
            self.send_time.with_label_values(&[&to]).observe(took.as_secs_f64());
        } else {
            self.snapshot_send_failures.with_label_values(&[&to]).inc();
        }
    }

    /// At most one snapshot is received at a time.
    pub(crate) fn receives_snapshot(&self, from: MemberId) {
        self.snapshots_coming.set(1);
        self.receiving.with_label_values(&[&label(from)]).set(1);
    }

    pub(crate) fn snapshot_received(&self, from: MemberId, took: Duration, ok: bool) {
        let from = label(from);
        self.snapshots_coming.set(0);
        self.receiving.with_label_values(&[&from]).set(0);
        if ok {
            self.snapshots_received.with_label_values(&[&from]).inc();
            self.receive_time.with_label_values(&[&from]).observe(took.as_secs_f64());
        } else {
            self.snapshot_receive_failures.with_label_values(&[&from]).inc();
        }
    }

    /// A snapshot was refused before its transfer began.
    pub(crate) fn snapshot_refused(&self, from: MemberId) {
        self.snapshot_receive_failures.with_label_values(&[&label(from)]).inc();
    }

    /// `synced` is the part of `took` for the fsync.
    pub(crate) fn snapshot_saved(&self, took: Duration, synced: Duration) {
        self.save_time.observe(took.as_secs_f64());
        self.sync_time.observe(synced.as_secs_f64());
    }

    /// Removes all metrics of a removed member, so that they do not cause alerts.
    pub(crate) fn forget(&self, me: MemberId, other: MemberId) {
        let me = label(me);
        let other = label(other);
        // Fails if there is no such metric, which does not matter.
        let _ = self.known.remove_label_values(&[&me, &other]);
        let _ = self.active.remove_label_values(&[&me, &other]);
        let _ = self.disconnected.remove_label_values(&[&me, &other]);
        for counters in [
            &self.sent_bytes,
            &self.received_bytes,
            &self.sent_failures,
            &self.received_failures,
            &self.queue_full,
            &self.snapshots_sent,
            &self.snapshot_send_failures,
            &self.snapshots_received,
            &self.snapshot_receive_failures,
        ] {
            let _ = counters.remove_label_values(&[&other]);
        }
        for gauges in [&self.queue_bytes, &self.sending, &self.receiving] {
            let _ = gauges.remove_label_values(&[&other]);
        }
        for histograms in [&self.round_trip_time, &self.send_time, &self.receive_time] {
            let _ = histograms.remove_label_values(&[&other]);
        }
    }
}

/// etcd's label for a member.
pub(crate) fn label(member: MemberId) -> String {
    format!("{:x}", member.0)
}

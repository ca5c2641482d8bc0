//! The metrics of the xDS port. docs/reference/xds.md describes them.

use prometheus::{IntCounterVec, IntGauge, core::Collector};
use tenure_xds::Kind;
use tonic::Code;

use super::{counters, options};

pub(crate) struct XdsMetrics {
    streams: IntGauge,
    responses: IntCounterVec,
    resources: IntCounterVec,
    rejections: IntCounterVec,
    failures: IntCounterVec,
}

/// Counts as an open stream until it is dropped.
pub(crate) struct CountedStream(IntGauge);

impl XdsMetrics {
    pub(super) fn new() -> XdsMetrics {
        let by_type = |name, help| {
            let counters = counters(name, help, &["type"]);
            // Prometheus sees the first increase only if the series existed before.
            for kind in Kind::ALL {
                counters.with_label_values(&[kind.label()]);
            }
            counters
        };
        XdsMetrics {
            streams: IntGauge::with_opts(options("xds_streams", "Open xDS streams.")).expect("a valid name"),
            responses: by_type("xds_responses_total", "xDS responses."),
            resources: by_type("xds_resources_total", "Resources in xDS responses."),
            rejections: by_type("xds_rejections_total", "xDS responses that a client has rejected."),
            failures: counters(
                "xds_failed_streams_total",
                "xDS streams that the agent has ended with an error.",
                &["code"],
            ),
        }
    }

    pub(super) fn register(&self, add: impl Fn(Box<dyn Collector>)) {
        add(Box::new(self.streams.clone()));
        for counters in [&self.responses, &self.resources, &self.rejections, &self.failures] {
            add(Box::new(counters.clone()));
        }
    }

    pub(crate) fn count_stream(&self) -> CountedStream {
        self.streams.inc();
        CountedStream(self.streams.clone())
    }

    pub(crate) fn count_response(&self, kind: Kind, resource_count: usize) {
        self.responses.with_label_values(&[kind.label()]).inc();
        self.resources.with_label_values(&[kind.label()]).inc_by(resource_count as u64);
    }

    pub(crate) fn count_rejection(&self, kind: Kind) {
        self.rejections.with_label_values(&[kind.label()]).inc();
    }

    pub(crate) fn count_failure(&self, code: Code) {
        self.failures.with_label_values(&[format!("{code:?}").as_str()]).inc();
    }
}

impl Drop for CountedStream {
    fn drop(&mut self) {
        self.0.dec();
    }
}

//! The metrics of an agent. docs/reference/agent.md names those that operators should watch.

mod xds;

use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, Opts, Registry, TextEncoder, core::Collector};
use tenure_reports::problems::{Area, Report};
use tenure_x509::Expiry;

use self::xds::XdsMetrics;
use crate::settings::Settings;

/// Only problems of these kinds have their names in a label. Other names, such as those of leases, change too often.
const NAMED_KIND_PREFIXES: [&str; 4] = ["service_", "node_", "job_", "set_"];

/// Each agent has these series. Problems above the limits are counted without a name.
const NAMES_PER_KIND_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 256;

pub(crate) struct Metrics {
    pub(crate) requests: IntCounterVec,
    pub(crate) dns_queries: IntCounterVec,
    pub(crate) refused_connections: IntCounter,
    xds: Option<XdsMetrics>,
}

impl Metrics {
    pub(crate) fn new(settings: &Settings) -> Metrics {
        let refused = options(
            "refused_connections_total",
            "Connections that were closed because of --max-connections.",
        );
        Metrics {
            requests: counters("http_requests_total", "HTTP requests.", &["route", "status"]),
            dns_queries: counters("dns_queries_total", "DNS queries.", &["code"]),
            refused_connections: IntCounter::with_opts(refused).expect("a valid name"),
            xds: settings.xds.map(|_| XdsMetrics::new()),
        }
    }

    pub(crate) fn xds(&self) -> &XdsMetrics {
        self.xds.as_ref().expect("only the xDS port calls this")
    }

    /// The counters, these gauges with their names and help, the expiry of certificates, and the problems, in the format of Prometheus.
    pub(crate) fn render(
        &self,
        gauges: &[(&str, &str, f64)],
        expiries: &[Expiry],
        report: Option<&Report>,
    ) -> String {
        let registry = Registry::new();
        let add = |metric: Box<dyn Collector>| registry.register(metric).expect("all names differ");
        add(Box::new(self.requests.clone()));
        add(Box::new(self.dns_queries.clone()));
        add(Box::new(self.refused_connections.clone()));
        if let Some(xds) = &self.xds {
            xds.register(add);
        }
        for (name, help, value) in gauges {
            let gauge = Gauge::with_opts(options(name, help)).expect("a valid name");
            gauge.set(*value);
            add(Box::new(gauge));
        }
        let help = "When a certificate expires that the agent shows or trusts, as Unix time.";
        let certificates =
            GaugeVec::new(options("certificate_expiry_timestamp_seconds", help), &Expiry::LABELS)
                .expect("valid names");
        for expiry in expiries {
            certificates.with_label_values(&expiry.labels()).set(expiry.valid_until as f64);
        }
        add(Box::new(certificates));
        if let Some(report) = report {
            add(Box::new(problems(report)));
            add(Box::new(unchecked(report)));
        }
        TextEncoder::new().encode_to_string(&registry.gather()).expect("it writes to memory")
    }
}

fn problems(report: &Report) -> GaugeVec {
    let help = "Problems in the whole cluster, as `tenure problems` shows them.";
    let gauges = GaugeVec::new(options("problems", help), &["kind", "name"]).expect("valid names");
    for (&kind, &count) in &report.counts {
        let is_named = NAMED_KIND_PREFIXES.iter().any(|prefix| kind.starts_with(prefix));
        let named = report
            .problems
            .iter()
            .filter(|one| is_named && one.kind == kind && one.name.0.len() <= NAME_BYTES_MAX);
        let unnamed = gauges.with_label_values(&[kind, ""]);
        unnamed.set(count as f64);
        for problem in named.take(NAMES_PER_KIND_MAX) {
            gauges.with_label_values(&[kind, &problem.name.to_string()]).inc();
            unnamed.dec();
        }
    }
    gauges
}

fn unchecked(report: &Report) -> GaugeVec {
    let help = "1 if an area was not checked completely, so that problems may be missing.";
    let gauges =
        GaugeVec::new(options("problems_unchecked", help), &["area", "reason"]).expect("valid names");
    for area in Area::ALL {
        gauges.with_label_values(&[area.name(), "failed"]).set(0.0);
    }
    for one in &report.unchecked {
        gauges.with_label_values(&[one.area.name(), one.obstacle.kind()]).set(1.0);
    }
    gauges
}

fn counters(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(options(name, help), labels).expect("valid names")
}

fn options(name: &str, help: &str) -> Opts {
    Opts::new(name, help).namespace("tenure_agent")
}

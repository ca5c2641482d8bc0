//! etcd's health endpoints: `/health` for people and load balancers, `/livez` and `/readyz` for Kubernetes.

use std::fmt::Write;

use hyper::{Response, StatusCode};
use tenure_replica::effect::Failure;
use tenure_replica::input::Consistency;

use super::{Http, JSON, RouterBody, TEXT, plain};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }
}

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

/// The checks of a path, and their type in the metrics.
fn checks(path: &str) -> Option<(&'static str, &'static [Check])> {
    let (kind, all, rest) = if let Some(rest) = path.strip_prefix("/livez") {
        ("livez", LIVEZ, rest)
    } else {
        ("readyz", READYZ, path.strip_prefix("/readyz")?)
    };
    if rest.is_empty() || rest == "/" {
        return Some((kind, all));
    }
    let one = all.iter().position(|check| rest.strip_prefix('/') == Some(check.name()))?;
    Some((kind, &all[one..=one]))
}

pub(super) fn is_probe(path: &str) -> bool {
    checks(path).is_some()
}

impl Http {
    /// `/health`: the status and a reason. `exclude=NOSPACE` ignores this alarm. `serializable=true` checks only this member, and not
    /// whether the cluster has a leader.
    pub(super) async fn health(&self, query: &str) -> Response<RouterBody> {
        match self.unhealthy(query).await {
            None => {
                self.metrics.health_success.inc();
                plain(StatusCode::OK, JSON, r#"{"health":"true","reason":""}"#)
            }
            Some(reason) => {
                self.metrics.health_failures.inc();
                tracing::warn!(reason, "/health reports this member as unhealthy");
                // The reason needs no escaping, because it consists only of our own texts. etcd has the newline, too.
                let body = format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}\n");
                plain(StatusCode::SERVICE_UNAVAILABLE, JSON, body)
            }
        }
    }

    async fn unhealthy(&self, query: &str) -> Option<String> {
        let status = match self.status(self.request_timeout).await {
            Ok(status) => status,
            Err(failure) => return Some(format!("RANGE ERROR:{}", words(failure))),
        };
        let excluded = |name: &str| parameters(query, "exclude").any(|exclude| exclude == name);
        for (_, alarm) in status.health_alarms() {
            let name = alarm.name();
            if !excluded(name) {
                return Some(format!("ALARM {name}"));
            }
        }
        let serializable = parameters(query, "serializable").next() == Some("true");
        if !serializable && status.leader == 0 {
            return Some("RAFT NO LEADER".to_owned());
        }
        let consistency = if serializable { Consistency::Serializable } else { Consistency::Linearizable };
        self.readable(consistency).await.err().map(|failure| format!("RANGE ERROR:{}", words(failure)))
    }

    /// `/livez` and `/readyz`, and a path below them for each of their checks.
    pub(super) async fn probe(&self, path: &str, query: &str) -> Response<RouterBody> {
        let (kind, checks) = checks(path).expect("only paths of checks come here");
        let verbose = query.split('&').any(|parameter| parameter.split('=').next() == Some("verbose"));
        let mut lines = String::new();
        let mut failed = false;
        for check in checks {
            let name = check.name();
            if parameters(query, "exclude").any(|exclude| exclude == name) {
                continue;
            }
            let outcome = self.check(*check).await;
            self.metrics
                .healthcheck
                .with_label_values(&[kind, name])
                .set(f64::from(u8::from(outcome.is_ok())));
            let status = if outcome.is_ok() { "success" } else { "error" };
            self.metrics.healthchecks.with_label_values(&[kind, name, status]).inc();
            let _ = match outcome {
                Ok(()) => writeln!(lines, "[+]{name} ok"),
                Err(why) => {
                    failed = true;
                    tracing::warn!(check = name, why, "/{kind} fails");
                    writeln!(lines, "[-]{name} failed: {why}")
                }
            };
        }
        match (failed, verbose) {
            (true, _) => plain(StatusCode::SERVICE_UNAVAILABLE, TEXT, lines),
            (false, true) => plain(StatusCode::OK, TEXT, lines + "ok\n"),
            (false, false) => plain(StatusCode::OK, TEXT, "ok\n"),
        }
    }

    async fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::DataCorruption => {
                let status = self.status(self.request_timeout).await.map_err(words)?;
                if status.is_corrupt { Err("alarm activated: CORRUPT".to_owned()) } else { Ok(()) }
            }
            Check::SerializableRead => self.readable(Consistency::Serializable).await.map_err(words),
            Check::LinearizableRead => self.readable(Consistency::Linearizable).await.map_err(words),
            Check::NonLearner => {
                let status = self.status(self.request_timeout).await.map_err(words)?;
                if status.is_learner { Err("member is a learner".to_owned()) } else { Ok(()) }
            }
        }
    }
}

fn words(failure: Failure) -> String {
    format!("etcdserver: {failure}")
}

pub(super) fn parameters<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query
        .split('&')
        .filter_map(move |parameter| parameter.split_once('=').filter(|(key, _)| *key == name))
        .map(|p| p.1)
}

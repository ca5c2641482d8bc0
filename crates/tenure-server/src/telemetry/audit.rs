//! The audit log: one JSON line for each write, administrative call and refusal that this member has answered. The lines have no values and
//! no secrets, because a [`Subject`] has no place for them. Where lines may be missing, the log says so.

mod file;
mod gap;
mod line;
mod output;
mod subject;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use prometheus::IntCounter;
use tenure_state::key::KeyRange;
use tenure_storage::Storage;
use tonic::Code;

pub(crate) use self::gap::Run;
use self::output::Output;
pub(crate) use self::subject::{Access, Subject};
use super::clients::Client;
use super::logging::ADMIN;
use crate::config::AuditConfig;

/// The default writes nothing.
#[derive(Default)]
pub(crate) struct Audit {
    output: Option<Output>,
    /// Empty for all keys.
    prefixes: Vec<KeyRange>,
}

/// A call that has ended, or a part of one.
pub(crate) struct Entry<'a> {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) certificate: Option<&'a str>,
    pub(crate) client: Option<&'a Client>,
    pub(crate) path: &'static str,
    pub(crate) subject: &'a Subject,
    pub(crate) code: Code,
    pub(crate) error: &'a str,
}

impl Audit {
    /// `dropped` counts the lines that cannot be written.
    pub(crate) fn start(config: Option<&AuditConfig>, dropped: IntCounter) -> anyhow::Result<Audit> {
        let Some(AuditConfig { output, prefixes }) = config else { return Ok(Audit::default()) };
        let prefixes = prefixes.iter().map(|prefix| KeyRange::prefix(Bytes::from(prefix.clone()))).collect();
        Ok(Audit { output: Some(Output::start(output.clone(), dropped)?), prefixes })
    }

    /// Call this as soon as the data directory is open.
    pub(crate) fn new_run(&self, config: &AuditConfig, storage: Arc<Storage>, is_first_start: bool) -> Run {
        let was_empty = self.output.as_ref().is_none_or(Output::was_empty);
        Run::new(storage, config, is_first_start && was_empty)
    }

    /// Marks the gap before this run, if there is one. Call this just before the first client is served.
    pub(crate) fn begin(&self, run: &Run) -> anyhow::Result<()> {
        if let (Some(output), Some(gap)) = (&self.output, run.gap) {
            tracing::warn!("the audit log may lack lines: {}", gap.text());
            output.mark(gap);
        }
        run.open().context("cannot record the start of the audit log")
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.output.is_some()
    }

    pub(crate) fn write(&self, entry: &Entry) {
        if let Some(output) = &self.output
            && (self.prefixes.is_empty() || entry.subject.may_touch(&self.prefixes))
        {
            output.push(&line::of(entry), entry.is_refusal());
        }
    }

    /// Makes the last lines durable, and records that. All calls must have ended.
    pub(crate) fn close(&self, run: &Run) {
        match self.output.iter().try_for_each(Output::close) {
            Ok(()) => run.close(),
            Err(error) => tracing::warn!(%error, "cannot finish the audit log; the next start marks a gap"),
        }
    }
}

/// Whether a call that ends with this code was refused. The other codes also end calls whose client has left, or whose member has no
/// leader or stops.
pub(crate) fn is_refusal(code: Code) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    !matches!(code, Code::Ok | Cancelled | DeadlineExceeded | Unavailable | Unknown | Internal)
}

impl Entry<'_> {
    /// Writes a line to the server's own log, at any level.
    pub(crate) fn log_admin_call(&self) {
        let what = match self.code {
            Code::Ok if self.path.contains(".Auth/") => "changed users or roles",
            Code::Ok => "served an administrative call",
            // Without a subject, the service has not seen the request.
            _ if is_refusal(self.code) || self.subject.change.is_none() => return,
            _ => "an administrative call has ended, and may have taken effect",
        };
        let change = self.subject.change.as_deref().unwrap_or(self.method());
        let client = self.address.map(tracing::field::display);
        let error = (self.code != Code::Ok).then_some(self.error);
        let certificate = self.certificate;
        tracing::info!(target: ADMIN, by = self.user(), change, client, error, certificate, "{what}");
    }

    /// Whether nothing has changed. A call can also fail after its write, for example if its response is too large.
    fn is_refusal(&self) -> bool {
        is_refusal(self.code) && self.subject.revision.is_none()
    }

    fn user(&self) -> Option<&str> {
        self.client?.origin.user.as_deref()
    }

    /// Such as `KV/Put`.
    fn method(&self) -> &str {
        self.path.rsplit('.').next().unwrap_or_default()
    }
}

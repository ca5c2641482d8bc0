//! Collects what the logs need to know about a call. Each request has a [`Caller`] in its extensions. `edge/gate.rs` adds the client,
//! and the service adds the *subject*: the keys and leases that the call names. Both are logged when the call ends.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use hyper::HeaderMap;
use hyper::header::USER_AGENT;
use tenure_proto::multiplex::DIRECT_HEADER_LIST_BYTES;
use tenure_state::ids::Revision;
use tonic::codegen::http::Extensions;
use tonic::{Code, Request, Status};

use super::class::Class;
use super::decode_budget::DecodeBudget;
use super::disconnect::{DisconnectGuard, DisconnectTime};
use crate::client_memory::{Account, Charge, MULTIPLEXED_CALL_BYTES, Use};
use crate::driver::missing_permission::MissingPermission;
use crate::driver::published_status::PublishedStatus;
use crate::telemetry::audit::{Audit, Entry, Subject, is_refusal};
use crate::telemetry::clients::{Client, Clients, Origin};
use crate::telemetry::metrics::grpc::METHODS;

pub(super) const CANCELLED: &str = "the client has cancelled the call, or its connection was closed";

/// What the calls of one connection share.
#[derive(Default)]
pub(crate) struct Connection {
    /// `None` on a Unix socket.
    address: Option<SocketAddr>,
    /// The name of the client's certificate.
    certificate: Option<Arc<str>>,
    audit: Arc<Audit>,
    pub(crate) decode_budget: DecodeBudget,
    /// Nearly all connections have one client, so their calls need not search for it.
    last: Mutex<Option<Connected>>,
    /// Only connections that renew leases have one.
    disconnect: OnceLock<DisconnectGuard>,
    /// No gRPC proxy is between the client and this server.
    is_direct: AtomicBool,
    /// How many [`Slot`]s are taken.
    slot_count: AtomicU32,
    /// Set before the first call. Simulated connections have none.
    account: OnceLock<Arc<Account>>,
}

/// Counts a multiplexed call towards the limit of its connection.
pub(crate) struct Slot {
    connection: Arc<Connection>,
    _charge: Charge,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connection.slot_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A client, with the connection counted for it.
struct Connected {
    client: Arc<Client>,
    user_agent: Box<[u8]>,
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.client.connections.subtract(1);
    }
}

impl Connection {
    pub(crate) fn new(
        address: Option<SocketAddr>,
        certificate: Option<Arc<str>>,
        audit: Arc<Audit>,
        decode_budget: DecodeBudget,
    ) -> Connection {
        Connection {
            address,
            certificate,
            audit,
            decode_budget,
            last: Mutex::default(),
            disconnect: OnceLock::new(),
            is_direct: AtomicBool::new(false),
            slot_count: AtomicU32::new(0),
            account: OnceLock::new(),
        }
    }

    pub(crate) fn set_direct(&self) {
        self.is_direct.store(true, Ordering::Relaxed);
    }

    /// For streams that carry other calls. These would bypass the rules and logs of a proxy.
    pub(crate) fn require_direct(&self) -> Result<(), Status> {
        if self.is_direct.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "tenure: a stream of calls needs a connection without a gRPC proxy, with the HTTP/2 setting MAX_HEADER_LIST_SIZE = \
             {DIRECT_HEADER_LIST_BYTES}; use ordinary calls"
        )))
    }

    pub(crate) fn charge_to(&self, account: &Arc<Account>) {
        self.account.get_or_init(|| Arc::clone(account));
    }

    fn charge(&self, purpose: Use, bytes: u64) -> Result<Charge, Status> {
        self.account.get().map_or_else(|| Ok(Charge::default()), |account| account.charge(purpose, bytes))
    }

    pub(crate) fn take_slot(self: &Arc<Connection>, count_max: u32, request_bytes: usize) -> Option<Slot> {
        let charge = self.charge(Use::Call, MULTIPLEXED_CALL_BYTES + request_bytes as u64).ok()?;
        let taken_count = self.slot_count.fetch_add(1, Ordering::Relaxed);
        let slot = Slot { connection: Arc::clone(self), _charge: charge };
        (taken_count < count_max).then_some(slot)
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    fn client(&self, clients: &Clients, user: Option<&Arc<str>>, user_agent: &[u8]) -> Arc<Client> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same =
            |last: &&Connected| *last.user_agent == *user_agent && last.client.origin.user.as_ref() == user;
        if let Some(last) = last.as_ref().filter(is_same) {
            return Arc::clone(&last.client);
        }
        let address = self.address.map(|address| address.ip().to_canonical());
        let client = clients.find(Origin { address, user: user.cloned() }, user_agent);
        client.connections.add(1);
        *last = Some(Connected { client: Arc::clone(&client), user_agent: user_agent.into() });
        client
    }
}

/// The default is for methods that do not exist. It is counted and logged nowhere.
#[derive(Default)]
pub(crate) struct Caller {
    connection: Arc<Connection>,
    pub(crate) path: &'static str,
    pub(crate) class: Class,
    /// The client exceeds its request rate. The service refuses the call, unless it is a release.
    pub(crate) is_over_limit: AtomicBool,
    /// The client has marked this call as part of the release of a lease or a lock.
    pub(crate) is_marked_as_release: AtomicBool,
    client: OnceLock<Arc<Client>>,
    subject: Mutex<Subject>,
    /// Allocated on first use, because calls without a user need none.
    missing: OnceLock<MissingPermission>,
    /// For a large request that stays in memory until the call ends.
    kept: OnceLock<Charge>,
}

impl Caller {
    /// `method` is an index of [`METHODS`].
    pub(super) fn new(connection: Arc<Connection>, method: usize) -> Caller {
        let path = METHODS[method].0;
        let class = Class::of(method);
        Caller {
            connection,
            path,
            class,
            is_over_limit: AtomicBool::new(false),
            is_marked_as_release: AtomicBool::new(false),
            client: OnceLock::new(),
            subject: Mutex::default(),
            missing: OnceLock::new(),
            kept: OnceLock::new(),
        }
    }

    pub(crate) fn of(extensions: &Extensions) -> Arc<Caller> {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Waits until the request may be decoded. A put has no lists, so it is cheap to decode, and waiting would only make batches smaller.
    pub(crate) async fn wait_to_decode(&self, request_bytes: usize) {
        if self.path != "/etcdserverpb.KV/Put" {
            self.connection.decode_budget.admit(request_bytes).await;
        }
    }

    /// Counts memory for the client. Fails if it has used up its share.
    pub(crate) fn charge(&self, purpose: Use, bytes: u64) -> Result<Charge, Status> {
        self.connection.charge(purpose, bytes)
    }

    pub(super) fn keep(&self, request: Charge) {
        self.kept.get_or_init(|| request);
    }

    /// Takes a request apart.
    pub(crate) fn and_message<M>(request: Request<M>) -> (Arc<Caller>, M) {
        let (_, mut extensions, message) = request.into_parts();
        (extensions.remove().unwrap_or_default(), message)
    }

    pub(crate) fn identify(
        &self,
        clients: &Clients,
        user: Option<&Arc<str>>,
        headers: &HeaderMap,
    ) -> &Arc<Client> {
        let user_agent = headers.get(USER_AGENT).map_or(&[][..], |value| value.as_bytes());
        self.client.get_or_init(|| self.connection.client(clients, user, user_agent))
    }

    pub(crate) fn missing_permission(&self) -> &MissingPermission {
        self.missing.get_or_init(MissingPermission::default)
    }

    /// `None` until the gate knows the user.
    pub(crate) fn client(&self) -> Option<&Arc<Client>> {
        self.client.get()
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.connection.address
    }

    pub(crate) fn is_direct(&self) -> bool {
        self.connection.is_direct.load(Ordering::Relaxed)
    }

    pub(crate) fn disconnect_time(&self, status: &Arc<PublishedStatus>) -> DisconnectTime {
        let guard = || DisconnectGuard { time: Arc::default(), published_status: Arc::clone(status) };
        Arc::clone(&self.connection.disconnect.get_or_init(guard).time)
    }

    pub(crate) fn subject(&self) -> MutexGuard<'_, Subject> {
        self.subject.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Describes an administrative call in the words of its command.
    pub(crate) fn note_admin_change(&self, change: String) {
        self.subject().change = Some(change);
    }

    /// Without an audit log, the first key is all that the subject needs.
    pub(crate) fn is_audited(&self) -> bool {
        self.connection.audit.is_enabled()
    }

    /// Logs that a part of the call was refused, such as one watch of a stream.
    pub(crate) fn refused(&self, subject: &Subject, status: &Status) {
        self.connection.audit.write(&self.entry(subject, status.code(), status.message()));
    }

    /// Call this before the write is sent.
    pub(crate) fn part(&self, subject: Subject) -> Part<'_> {
        Part { caller: self, subject, result: None }
    }

    /// Logs the call if it could have changed something, or was refused. `message` returns the text of its error.
    pub(super) fn ended(&self, code: Code, message: impl FnOnce() -> String) {
        if self.class != Class::Admin && !self.is_audited() {
            return;
        }
        let subject = self.subject();
        // The client can leave between the response and its status.
        let code = if subject.revision.is_some() && code == Code::Cancelled { Code::Ok } else { code };
        let is_read = subject.is_read || matches!(self.class, Class::Read | Class::Vital);
        if subject.is_probe || is_read && !is_refusal(code) {
            return;
        }
        let message = if code == Code::Ok { String::new() } else { message() };
        let entry = self.entry(&subject, code, &message);
        if self.class == Class::Admin && !is_read {
            entry.log_admin_call();
        }
        self.connection.audit.write(&entry);
    }

    fn entry<'a>(&'a self, subject: &'a Subject, code: Code, error: &'a str) -> Entry<'a> {
        let client = self.client().map(Arc::as_ref);
        let certificate = self.connection.certificate.as_deref();
        Entry { address: self.address(), certificate, client, path: self.path, subject, code, error }
    }
}

/// A write that has its own line in the audit log, because its call ends much later, or has ended. If it is dropped before
/// [`Part::end`], it is logged as cancelled: it may still be applied.
pub(crate) struct Part<'a> {
    caller: &'a Caller,
    pub(crate) subject: Subject,
    result: Option<Result<(), Status>>,
}

impl Part<'_> {
    pub(crate) fn end(mut self, result: Result<Revision, Status>) {
        self.subject.revision = result.as_ref().ok().copied();
        self.result = Some(result.map(drop));
    }
}

impl Drop for Part<'_> {
    fn drop(&mut self) {
        let (code, error) = match &self.result {
            None => (Code::Cancelled, CANCELLED),
            Some(Ok(())) if self.subject.is_read => return,
            Some(Ok(())) => (Code::Ok, ""),
            Some(Err(status)) => (status.code(), status.message()),
        };
        self.caller.connection.audit.write(&self.caller.entry(&self.subject, code, error));
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use futures_util::FutureExt;
    use prometheus::IntCounter;
    use serde_json::{Value, json};
    use tenure_state::ids::LeaseId;

    use super::*;
    use crate::config::{AuditConfig, LogOutput};

    #[tokio::test]
    async fn a_put_does_not_wait_for_the_decode_budget() {
        let connection = Arc::new(Connection::default());
        connection.decode_budget.admit(1 << 20).await;
        let is_ready = ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn"].map(|path| {
            let caller = Caller { connection: Arc::clone(&connection), path, ..Caller::default() };
            caller.wait_to_decode(8 << 10).now_or_never().is_some()
        });
        assert_eq!(is_ready, [true, false]);
    }

    #[test]
    fn a_failed_write_that_may_be_applied_lists_all_its_leases() {
        let (reader, writer) = std::io::pipe().unwrap();
        let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&writer));
        let config = AuditConfig { output: LogOutput::File(path.into()), prefixes: Vec::new() };
        let audit = Audit::start(Some(&config), IntCounter::new("dropped", "-").unwrap()).unwrap();
        let connection = Arc::new(Connection::new(None, None, Arc::new(audit), DecodeBudget::default()));
        let caller = Caller { connection, class: Class::Write, ..Caller::default() };
        let subject = || Subject { leases: (1..=20).map(LeaseId).collect(), ..Subject::default() };
        drop(caller.part(subject()));
        caller.part(subject()).end(Err(Status::unavailable("no leader")));
        *caller.subject() = Subject { revision: Some(Revision(7)), ..subject() };
        caller.ended(Code::ResourceExhausted, String::new);
        drop((caller, writer));
        let mut lines = BufReader::new(reader).lines();
        for result in ["Canceled", "Unavailable", "ResourceExhausted"] {
            let line: Value = serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap();
            assert_eq!((&line["result"], line["leases"].as_array().unwrap().len()), (&json!(result), 20));
        }
    }
}

//! The [`Client`] and its connections to the cluster.
//!
//! A client sends its requests to one member at a time, because any member can serve every request, and their order is then easier to
//! predict. When this member fails, the client connects to the next endpoint. A client with many streams opens further connections to the
//! same endpoint. A client that lives long moves to a random member, its *home*, so that clients spread over the cluster.
//!
//! A member can hang: when its process is stopped, the kernel still accepts connections for it. So a client with several endpoints uses a
//! connection only after the member has answered on it. If a response is late, the client checks whether the member still answers at all,
//! and keeps waiting if it does. Renewals and watches cannot wait that long, and try other members meanwhile.
//!
//! An endpoint can also be a proxy that sends each call to another member. So the client also detects single calls and streams that stall.

mod activity;
mod call_channel;
mod client_channel;
pub(crate) mod cluster_check;
mod connection_pool;
mod endpoint;
mod environment;
mod failover;
mod hang_detection;
pub(crate) mod heartbeat;
mod hedge;
mod home;
mod link;
mod liveness;
mod login;
mod recent;
pub(crate) mod renewal_stream;
pub(crate) mod resumable_stream;
mod retries;
mod stagger;
mod timeout_backoff;
mod unary;
mod write_id;

use std::{
    fmt,
    future::Future,
    num::NonZeroI64,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use tokio::{
    sync::{Mutex as AsyncMutex, Semaphore, watch},
    task::JoinSet,
    time,
};
use tonic::{Request, metadata::MetadataValue, transport::Channel};

use self::endpoint::Endpoint;
use crate::{
    error::{ClientError, Explanation},
    panics::log,
    pending_children::PendingChildren,
    release_token::ReleaseToken,
    tls::{Certificates, Tls},
};

pub use client_channel::ClientChannel;
pub use environment::default_endpoints;
pub use login::Login;

pub(crate) use call_channel::CallChannel;
pub(crate) use failover::Probe;
pub(crate) use link::Link;
pub(crate) use retries::{Repeat, Rules};

use client_channel::Token;
use connection_pool::PooledChannel;
use heartbeat::Heartbeat;
use home::Home;
use link::Connection;
use login::Account;
use recent::Recent;
use timeout_backoff::TimeoutBackoff;
use write_id::KnownSupport;

/// If an endpoint has not answered after this time, the next one is tried in parallel. The first that answers is used.
const HEDGE_DELAY: Duration = Duration::from_millis(250);

/// Maximum size of a message. tonic's default of 4 MiB is too small for large ranges. This is the maximum of gRPC.
pub(crate) const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The timeouts of a [`Client`].
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Time limit for connecting to one endpoint. The default is 2 s.
    pub dial_timeout: Duration,
    /// Time limit for a request, including retries. The default is 5 s. It does not limit running watches and background renewals.
    pub request_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options { dial_timeout: Duration::from_secs(2), request_timeout: Duration::from_secs(5) }
    }
}

/// A client of a cluster. It is cheap to clone, and all clones share the connection.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    account: Option<Account>,
    /// See [`Client::with_lease_secret`].
    pub(crate) lease_secret: Option<Arc<str>>,
    /// See [`Client::with_lease_id`].
    pub(crate) lease_id: Option<NonZeroI64>,
    /// See [`Client::release_on_exit`].
    pub(crate) releases_on_exit: bool,
    /// See [`Client::with_supervisor`].
    pub(crate) supervisor: Option<watch::Sender<Option<ReleaseToken>>>,
    /// See [`Client::for_releases`].
    is_for_releases: bool,
    /// See [`Client::in_background`].
    is_in_background: bool,
    /// See [`Client::without_multiplexing`].
    multiplexes: bool,
    /// Shared by the clients with the same endpoints and login.
    pub(crate) pending_children: Arc<PendingChildren>,
}

struct Shared {
    endpoints: Vec<Endpoint>,
    options: Options,
    tls: Option<Tls>,
    slot: Mutex<Slot>,
    /// Held by the task that connects for all others.
    connecting: Arc<AsyncMutex<()>>,
    /// For each endpoint, the connection on which it is asked while the current member is silent.
    spares: Vec<AsyncMutex<Weak<Connection>>>,
    recent: Vec<Recent>,
    write_id_support: Vec<KnownSupport>,
    /// Limits the number of hedged calls; see `hedge.rs`.
    hedged: Semaphore,
    timeout_backoff: TimeoutBackoff,
    /// See [`Client::for_renewals`].
    is_for_renewals: bool,
    /// The last one on any stream.
    heartbeat: watch::Sender<Option<Heartbeat>>,
}

struct Slot {
    /// The endpoint to try first.
    next: usize,
    current: Option<Link>,
    home: Option<Home>,
}

/// With this header, a member that loses its leader ends the stream instead of staying silent. Then the client can try another
/// member.
pub(crate) fn require_leader<T>(request: &mut Request<T>) {
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
}

impl Client {
    /// Creates a client, which connects at its first request. Endpoints are `host`, `host:port`, `http://host:port` or `unix:/path`. For
    /// TLS, use `https://host:port` or `unixs:/path`. The default port is 2379.
    ///
    /// Fails with [`ClientError::Endpoint`] if an endpoint is malformed, and with [`ClientError::NoEndpoint`] if there is none.
    pub fn new<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Client, ClientError> {
        Client::of(endpoints, options, None)
    }

    /// Like [`Client::new`], with settings for TLS. Endpoints without a scheme use TLS. Those with `http:` or `unix:` do not.
    ///
    /// Fails with [`ClientError::Tls`] if a certificate or the key is unreadable or invalid.
    pub fn with_tls<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
        tls: Tls,
    ) -> Result<Client, ClientError> {
        let tls = tls.with_cached_files().map_err(|why| ClientError::Tls { why })?;
        Client::of(endpoints, options, Some(tls))
    }

    /// A client with the same settings for other endpoints, such as those that the cluster knows. If this client uses only TLS, so does
    /// the new one: endpoints without it are left out, and if there are no others, this fails.
    pub fn with_endpoints<E: AsRef<str>>(
        &self,
        endpoints: impl IntoIterator<Item = E>,
    ) -> Result<Client, ClientError> {
        let Shared { endpoints: ours, options, tls, .. } = &*self.shared;
        let client = self.with_connections_of(Client::of(endpoints, *options, tls.clone())?);
        let all = &client.shared.endpoints;
        if !ours.iter().all(Endpoint::uses_tls) || !all.iter().any(Endpoint::is_open) {
            return Ok(client);
        }
        let safe: Vec<_> = all.iter().filter(|endpoint| !endpoint.is_open()).cloned().collect();
        if safe.is_empty() {
            let why = "it does not use TLS, but the endpoints of this client do".to_owned();
            return Err(ClientError::Endpoint { endpoint: all[0].name.clone(), why });
        }
        Ok(self.with_connections_of(Client::to(safe, *options, tls.clone())?))
    }

    /// A client for the same endpoints with another time limit for requests. It has its own connection.
    pub fn with_request_timeout(&self, request_timeout: Duration) -> Client {
        let Shared { endpoints, options, tls, .. } = &*self.shared;
        let client = Client::to(endpoints.clone(), Options { request_timeout, ..*options }, tls.clone());
        self.with_connections_of(client.expect("a client has endpoints"))
    }

    /// A client with its own connection, so that renewals never wait behind a large response. It knows the heartbeats of this one.
    #[doc(hidden)]
    pub fn for_renewals(&self) -> Client {
        let mut client = self.with_request_timeout(self.shared.options.request_timeout);
        let shared = Arc::get_mut(&mut client.shared).expect("it is new");
        shared.heartbeat = self.shared.heartbeat.clone();
        shared.is_for_renewals = true;
        client
    }

    /// The same client with a login. It logs in before its next request, and again when the login is no longer valid. If the cluster does not
    /// use authentication, nothing changes. Clients that are made from this one share its login.
    ///
    /// If the server refuses the password, requests fail with its error. For up to a minute, later requests fail with the same error without
    /// asking the server again.
    ///
    /// Without TLS, others on the network can read the password.
    ///
    /// ```no_run
    /// # fn demo() -> Result<(), tenure_client::ClientError> {
    /// use tenure_client::{Client, Login, Options};
    ///
    /// let client = Client::new(["https://10.0.0.1:2379"], Options::default())?;
    /// let client = client.with_login(Login::password("orders-api", "correct horse"))?;
    /// # Ok(()) }
    /// ```
    pub fn with_login(&self, login: Login) -> Result<Client, ClientError> {
        Ok(Client { account: Some(Account::new(login, self.without_login())?), ..self.without_login() })
    }

    /// The same client without its login.
    pub fn without_login(&self) -> Client {
        Client { account: None, pending_children: Arc::default(), ..self.clone() }
    }

    /// Has no effect, because all writes have IDs.
    #[must_use]
    pub fn with_write_ids(&self) -> Client {
        self.clone()
    }

    /// The same client, for transactions that give something up, such as a lock of your own design. If the client exceeds its request
    /// rate, the cluster delays them instead of refusing them. It recognizes the releases of this crate by itself.
    #[must_use]
    pub fn for_releases(&self) -> Client {
        Client { is_for_releases: true, ..self.clone() }
    }

    /// The same client, which sends each request as a gRPC call of its own. `TENURE_MULTIPLEX=0` does this for all clients of a process.
    ///
    /// By default, a busy client sends small requests on a shared stream, which takes less CPU time. It falls back to calls by itself, for
    /// example with etcd or behind a gRPC proxy.
    #[must_use]
    pub fn without_multiplexing(&self) -> Client {
        Client { multiplexes: false, ..self.clone() }
    }

    /// Whether it has a login or a certificate of its own.
    pub fn has_credentials(&self) -> bool {
        self.account.is_some() || self.shared.tls.as_ref().is_some_and(Tls::has_identity)
    }

    /// The certificates that a new connection would use. This reads their files. If they are invalid, the last valid ones count.
    pub fn certificates(&self) -> Certificates {
        self.shared.tls.as_ref().map(Tls::certificates).unwrap_or_default()
    }

    /// The other client with the login and the lease secret of this one.
    fn with_connections_of(&self, other: Client) -> Client {
        Client { shared: other.shared, pending_children: other.pending_children, ..self.clone() }
    }

    fn of<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
        tls: Option<Tls>,
    ) -> Result<Client, ClientError> {
        let endpoints = endpoints
            .into_iter()
            .map(|text| Endpoint::parse(text.as_ref(), options.dial_timeout, tls.as_ref()))
            .collect::<Result<Vec<_>, _>>()?;
        Client::to(endpoints, options, tls)
    }

    fn to(endpoints: Vec<Endpoint>, options: Options, tls: Option<Tls>) -> Result<Client, ClientError> {
        if endpoints.is_empty() {
            return Err(ClientError::NoEndpoint);
        }
        let slot = Mutex::new(Slot { next: 0, current: None, home: Home::choose(endpoints.len()) });
        let spares = endpoints.iter().map(|_| AsyncMutex::default()).collect();
        let recent = endpoints.iter().map(|_| Recent::default()).collect();
        let write_id_support = endpoints.iter().map(|_| KnownSupport::default()).collect();
        let shared = Shared {
            endpoints,
            options,
            tls,
            slot,
            connecting: Arc::default(),
            spares,
            recent,
            write_id_support,
            hedged: Semaphore::new(hedge::HEDGED_COUNT_MAX),
            timeout_backoff: TimeoutBackoff::default(),
            is_for_renewals: false,
            heartbeat: watch::Sender::new(None),
        };
        Ok(Client {
            shared: Arc::new(shared),
            account: None,
            lease_secret: None,
            lease_id: None,
            releases_on_exit: false,
            supervisor: None,
            is_for_releases: false,
            is_in_background: false,
            multiplexes: environment::allows_multiplexing(),
            pending_children: Arc::default(),
        })
    }

    /// The timeouts of this client.
    pub fn options(&self) -> Options {
        self.shared.options
    }

    /// The endpoints in their normal form, with scheme and port.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.shared.endpoints.iter().map(|named| named.name.as_str())
    }

    /// A client for one of the endpoints, for requests that concern a single member.
    pub(crate) fn only(&self, index: usize) -> Client {
        let Shared { endpoints, options, tls, .. } = &*self.shared;
        let only = Client::to(vec![endpoints[index].clone()], *options, tls.clone());
        self.with_connections_of(only.expect("it has an endpoint"))
    }

    /// A connection of its own to the first endpoint, for programs that send requests with the generated services. Each request on it ends
    /// after the request timeout. It does not use the login of this client.
    pub async fn open_channel(&self) -> Result<Channel, ClientError> {
        let endpoint = &self.shared.endpoints[0];
        let opened = endpoint.connect_with_limit(self.shared.options.request_timeout).await;
        opened.map_err(|why| ClientError::Connect { tried: vec![(endpoint.name.clone(), why)] })
    }

    /// Like [`Client::open_channel`], but each request carries the token of this client's login. The token is not replaced when it expires.
    pub async fn open_channel_with_login(&self) -> Result<ClientChannel, ClientError> {
        let mut channel = ClientChannel::new(self.open_channel().await?);
        channel.token = self.token().await?;
        Ok(channel)
    }

    /// The current connection, or a new one, with a valid login.
    pub(crate) async fn link(&self) -> Result<Link, ClientError> {
        let token = self.token().await?;
        let mut link = self.connected().await?;
        link.channel.token = token;
        Ok(link)
    }

    /// The same connection with a valid login.
    pub(crate) async fn logged_in(&self, mut link: Link) -> Result<Link, ClientError> {
        link.channel.token = self.token().await?;
        Ok(link)
    }

    async fn token(&self) -> Result<Option<Arc<Token>>, ClientError> {
        match &self.account {
            Some(account) => account.token().await.map(Some),
            None => Ok(None),
        }
    }

    /// Whether a stream of renewals should be opened again, because a refusal of its old token would only cost time. Without another
    /// token, the stream is the only way to renew: it outlasts a change of the password.
    pub(super) fn has_better_login(&self, link: &Link) -> bool {
        let refused = link.channel.token.as_ref().filter(|token| token.is_refused());
        refused.is_some_and(|token| {
            token.is_placeholder() || self.account.as_ref().is_some_and(Account::has_token)
        })
    }

    /// Whether the server has only refused a login that the next request renews. Then it has not executed the request.
    pub(crate) fn logs_in_again(&self, error: &ClientError) -> bool {
        let can_log_in = matches!(self.account, Some(Account::User(_)));
        can_log_in && matches!(error, ClientError::Server { .. }) && error.refuses_token()
    }

    /// The current connection, or a new one to the first endpoint that accepts it. If there are several endpoints, it must also
    /// answer.
    async fn connected(&self) -> Result<Link, ClientError> {
        if let Some(link) = self.current() {
            return Ok(link);
        }
        let connecting = Arc::clone(&self.shared.connecting).lock_owned().await;
        if let Some(link) = self.current() {
            return Ok(link);
        }
        // In a task, so that it gets past a member that hangs even if each caller gives up sooner.
        let client = self.clone();
        let connected = tokio::spawn(async move {
            let _connecting = connecting;
            client.connect().await
        });
        connected.await.unwrap_or(Err(ClientError::SHUT_DOWN))
    }

    async fn connect(&self) -> Result<Link, ClientError> {
        let shared = &*self.shared;
        let next = self.slot().next;
        let count = shared.endpoints.len();
        let mut to_try = 0..count;
        let mut attempts = JoinSet::new();
        let mut tried = Vec::new();
        loop {
            if let Some(step) = to_try.next() {
                let client = self.clone();
                attempts.spawn(async move { (step, client.reach((next + step) % count).await) });
            }
            let first = attempts.join_next();
            let ended = if to_try.is_empty() {
                first.await
            } else {
                match time::timeout(HEDGE_DELAY * self.connect_factor(), first).await {
                    Ok(ended) => ended,
                    Err(_) => continue,
                }
            };
            let Some(ended) = ended else { break };
            let (step, ended) = ended.map_err(|_| ClientError::SHUT_DOWN)?;
            match ended {
                Ok(link) => return Ok(self.slot().current.get_or_insert(link).clone()),
                Err(why) => {
                    let name = &shared.endpoints[(next + step) % count].name;
                    log!(debug, endpoint = name, %why, "cannot connect");
                    tried.push((step, name.clone(), why));
                }
            }
        }
        self.note_outage();
        tried.sort_unstable_by_key(|(step, ..)| *step);
        Err(ClientError::Connect { tried: tried.into_iter().map(|(_, name, why)| (name, why)).collect() })
    }

    async fn dial(&self, index: usize) -> Result<Link, Explanation> {
        let endpoints = &self.shared.endpoints;
        // Boxed, because it is large, and would be part of the future of every watch and lock.
        let link = Box::pin(Link::connect(
            &endpoints[index],
            index,
            endpoints.len() > 1,
            self.is_in_large_fleet() && self.recent_heartbeat().is_some_and(|last| last.is_direct),
            || self.note_connection(),
        ));
        // tonic's own connect timeout does not cover unix sockets.
        self.within_dial_timeout(link).await
    }

    async fn within_dial_timeout(
        &self,
        link: impl Future<Output = Result<Link, Explanation>>,
    ) -> Result<Link, Explanation> {
        let within = self.shared.options.dial_timeout * self.backoff_factor();
        time::timeout(within, link)
            .await
            .unwrap_or_else(|_| Err(format!("no answer within {within:?}").into()))
    }

    /// A connection with room for a stream, with the endpoint and the login of the link.
    async fn stream_channel(&self, link: &Link) -> Result<(CallChannel, PooledChannel), ClientError> {
        let Connection { pool, index, .. } = &*link.connection;
        let dial = async { Ok(self.dial(*index).await?.connection.pool.first().clone()) };
        let pooled = pool
            .take(dial)
            .await
            .map_err(|why| ClientError::Connect { tried: vec![(link.endpoint.clone(), why)] })?;
        let mut channel = CallChannel::clone(&pooled);
        channel.token.clone_from(&link.channel.token);
        Ok((channel, pooled))
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.shared.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current connection, without a login.
    pub(crate) fn current(&self) -> Option<Link> {
        self.slot().current.clone()
    }

    /// Sends the next requests on this connection.
    pub(crate) fn prefer(&self, link: &Link) {
        self.slot().current = Some(link.without_login());
    }

    /// Reports that the member failed. The next request uses the next endpoint.
    pub(crate) fn give_up(&self, link: &Link) {
        if link.has_refused_token() {
            // The others would refuse it, too.
            return;
        }
        link.connection.give_up();
        let mut slot = self.slot();
        if slot.current.as_ref().is_some_and(|current| Arc::ptr_eq(&current.connection, &link.connection)) {
            slot.current = None;
            slot.next = slot.after(link.connection.index, self.shared.endpoints.len());
        }
    }

    /// The error for a timeout before any endpoint has answered, or during a login. Nothing was sent.
    pub(crate) fn connect_timeout_error(&self, after: Duration) -> ClientError {
        if let Some(login_error) = self.account.as_ref().and_then(Account::login_error) {
            return login_error;
        }
        let why = format!("no answer within {after:?}");
        ClientError::Connect {
            tried: self.endpoints().map(|name| (name.to_owned(), why.as_str().into())).collect(),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.endpoints().collect::<Vec<_>>())
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_that_cannot_work_are_refused_at_once() {
        for bad in [
            "", "http://", "ftp://a", "unix:", "a:1/path", "a b:1", "a:", "a:abc", "a:-1", "a:+1", "a:0",
            "a:99999", "[::1]:x", "::1", ":2379",
        ] {
            let error = Client::new([bad], Options::default()).expect_err(bad);
            assert!(matches!(error, ClientError::Endpoint { .. }), "{bad}: {error}");
        }
        let none = Client::new(Vec::<String>::new(), Options::default());
        assert!(matches!(none, Err(ClientError::NoEndpoint)));
    }

    #[tokio::test]
    async fn giving_up_an_old_connection_keeps_the_current_one() {
        let client = Client::new(["a:1", "b:1", "c:1"], Options::default()).expect("well formed endpoints");
        let connect = |index: usize| {
            let channel = tonic::transport::Endpoint::from_static("http://unused").connect_lazy();
            let link = Link::new(channel, &client.shared.endpoints[index], index);
            client.prefer(&link);
            link
        };
        let first = connect(0);
        client.give_up(&first);
        assert_eq!(client.slot().next, 1);
        assert!(client.current().is_none());
        let second = connect(1);
        client.give_up(&first);
        assert_eq!(client.link().await.expect("it is there").connection.index, 1);
        client.give_up(&second);
        assert_eq!(client.slot().next, 2);
    }

    #[tokio::test]
    async fn a_refused_connection_names_every_endpoint_and_the_reason() {
        let client = Client::new(["127.0.0.1:1", "unix:/nonexistent/t.sock"], Options::default())
            .expect("both are well formed");
        let error = client.link().await.expect_err("nobody listens there").to_string();
        assert!(error.contains("http://127.0.0.1:1: Connection refused"), "{error}");
        assert!(error.contains("unix:/nonexistent/t.sock: No such file"), "{error}");
    }
}

//! Opens a connection to a member, and exchanges the first frames.
//!
//! A member that cannot be dialed may still dial this one, for example after a restart behind DNS that lists only ready pods. Then
//! this member asks it, on the connection that it made, to open another one (`CallBack`). From its first frame on, that connection
//! is used as if this member had dialed it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tenure_proto::peer as pb;
use tenure_state::ids::MemberId;
use thiserror::Error;
use tokio::time::timeout;

use super::hello::{Me, check_version};
use super::link::{Link, PeerAddress};
use super::roster::Roster;
use super::socket;
use crate::tls::Tls;

/// Why there is no connection.
#[derive(Debug, Error)]
pub(super) enum DialError {
    #[error("{0} is not a peer URL; use http://HOST:PORT or https://HOST:PORT")]
    Url(String),
    #[error("{url}: {error}")]
    Io { url: String, error: io::Error },
    #[error("{url} does not answer")]
    Silent { url: String },
    #[error("{url} refused this member: {}", refusal.why)]
    Refused { url: String, refusal: pb::Refusal },
    #[error("{url} is member {found} of cluster {cluster:016x}")]
    Other { url: String, found: MemberId, cluster: u64 },
    #[error("{0}")]
    TooOld(String),
    #[error("the member has no peer URL")]
    Nowhere,
}

impl DialError {
    /// Whether a member of another cluster listens there.
    pub(super) fn is_of_other_cluster(&self) -> bool {
        matches!(self, DialError::Refused { refusal, .. } if refusal.other_cluster)
    }

    /// Whether nothing listens there.
    pub(super) fn is_refused(&self) -> bool {
        matches!(self, DialError::Io { error, .. } if error.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Whether the connection was accepted, but needs TLS, for which this end has no settings.
    pub(super) fn needs_tls(&self) -> bool {
        matches!(self, DialError::Io { error, .. } if error.kind() == io::ErrorKind::InvalidInput)
    }

    /// Whether the connection was accepted and then closed without an answer.
    pub(super) fn is_cut_short(&self) -> bool {
        use io::ErrorKind as K;
        matches!(self, DialError::Io { error, .. }
            if matches!(error.kind(), K::ConnectionReset | K::UnexpectedEof | K::BrokenPipe))
    }
}

/// A connection to the expected member, the data that arrived after its answer, and the answer.
pub(super) type Opened = (Link, BytesMut, pb::Hello);

/// Dials a member. If that fails, asks it to open the connection. The error is the one from dialing.
pub(super) async fn reach(roster: &Roster, to: MemberId, hello: &pb::Hello) -> Result<Opened, DialError> {
    let wait = roster.me.election_timeout;
    let dialed = if roster.can_call_back(to) {
        // A name lookup may take long, and there is another way to connect.
        let silent = |_| Err(DialError::Silent { url: roster.urls_of(to).join(", ") });
        timeout(2 * wait, open_any(roster, to, hello)).await.unwrap_or_else(silent)
    } else {
        open_any(roster, to, hello).await
    };
    let error = match dialed {
        Ok(opened) => return Ok(opened),
        Err(DialError::Refused { refusal, url }) if refusal.for_good => {
            return Err(DialError::Refused { refusal, url });
        }
        Err(error) => error,
    };
    let Some(stream) = roster.called_back_by(to).await else { return Err(error) };
    let url = stream.peer_address().map_or_else(|_| "?".to_owned(), |peer_address| peer_address.url());
    let opened = open_on(&roster.me, stream, &url, &again(roster, hello)).await?;
    tracing::info!(member = %to, "a member that cannot be reached opened the connection itself: {error}");
    Ok(opened)
}

/// The same hello with a new connection number.
fn again(roster: &Roster, hello: &pb::Hello) -> pb::Hello {
    pb::Hello { epoch: roster.next_epoch(), ..hello.clone() }
}

/// Tries all URLs in order. Returns the last error. It is "refused" only if all URLs refused the connection.
async fn open_any(roster: &Roster, to: MemberId, hello: &pb::Hello) -> Result<Opened, DialError> {
    let mut failed = DialError::Nowhere;
    for url in roster.urls_of(to) {
        let stream = connect(roster.me.tls.as_deref(), &url, roster.me.election_timeout).await;
        let opened = match stream {
            Ok(stream) => open_on(&roster.me, stream, &url, &again(roster, hello)).await,
            Err(error) => Err(error),
        };
        match opened {
            Ok(opened) => return Ok(opened),
            Err(error) => {
                if matches!(failed, DialError::Nowhere) || !error.is_refused() {
                    failed = error;
                }
            }
        }
    }
    Err(failed)
}

async fn open_on(me: &Me, stream: Link, url: &str, hello: &pb::Hello) -> Result<Opened, DialError> {
    let (stream, arrived, answer) = say_hello(stream, url, hello, me.election_timeout).await?;
    match answer {
        pb::answer::Answer::Hello(found) if found.cluster == me.cluster && found.from == hello.to => {
            check_version(&found).map_err(DialError::TooOld)?;
            Ok((stream, arrived, found))
        }
        pb::answer::Answer::Hello(hello) => {
            Err(DialError::Other { url: url.to_owned(), found: MemberId(hello.from), cluster: hello.cluster })
        }
        pb::answer::Answer::Refusal(refusal) => Err(DialError::Refused { url: url.to_owned(), refusal }),
        _ => {
            Err(DialError::Io { url: url.to_owned(), error: socket::invalid("it sent an unexpected answer") })
        }
    }
}

/// Sends a hello and reads the first answer.
pub(super) async fn say_hello(
    mut stream: Link,
    url: &str,
    hello: &pb::Hello,
    wait: Duration,
) -> Result<(Link, BytesMut, pb::answer::Answer), DialError> {
    let failed = |error: io::Error| DialError::Io { url: url.to_owned(), error };
    let silent = || DialError::Silent { url: url.to_owned() };
    let mut arrived = BytesMut::new();
    let answer = timeout(wait, async {
        socket::prepare(stream.tcp(), wait)?;
        socket::write_frame(&mut stream, hello, wait).await?;
        let answer = socket::read_answer(&mut stream, &mut arrived).await?;
        answer.ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "it closes without a word"))
    });
    let answer = answer.await.map_err(|_| silent())?.map_err(failed)?;
    Ok((stream, arrived, answer))
}

pub(super) async fn connect(tls: Option<&Tls>, url: &str, wait: Duration) -> Result<Link, DialError> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::TimedOut => DialError::Silent { url: url.to_owned() },
        _ => DialError::Io { url: url.to_owned(), error },
    };
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let rest = rest.trim_end_matches('/');
    let host = match (scheme, rest.rsplit_once(':')) {
        ("http", Some(_)) => None,
        // The colons of an IPv6 address stand within brackets.
        ("https", Some((host, _))) => Some(Arc::from(host.trim_matches(['[', ']']))),
        _ => return Err(DialError::Url(url.to_owned())),
    };
    // IP addresses need no lookup. Lookups have no timeout here: after it, the next attempt would only start another lookup, and the system
    // has its own timeout.
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host(rest).await.map_err(failed)?.collect();
    let mut result = Err(failed(io::Error::new(io::ErrorKind::NotFound, "the host name has no address")));
    for (i, address) in addresses.into_iter().enumerate() {
        let tried = PeerAddress { address, host: host.clone() }.connect(tls, wait).await.map_err(failed);
        // The error is "refused" only if all addresses refuse.
        if tried.is_ok() || i == 0 || tried.as_ref().is_err_and(|error| !error.is_refused()) {
            result = tried;
        }
        if result.is_ok() {
            break;
        }
    }
    result
}

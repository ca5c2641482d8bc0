//! Accepts connections from other members: checks who connects, and receives messages.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use prost::Message as _;
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_replica::message::{MESSAGE_BYTES_MAX, Message};
use tenure_state::ids::MemberId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::frame::Pieces;
use super::hello::{HELLO_BYTES_MAX, refuse};
use super::link::{Link, PeerAddress};
use super::roster::{Admitted, INBOX_BYTES_MAX, Roster};
use super::{PeerListener, snapshot, socket};
use crate::compat::etcd_lines;
use crate::driver::to_loop::ToLoop;
use crate::telemetry::metrics::peer::label;
use crate::tls::Tls;
use crate::tls::pending_handshakes::PendingHandshakes;

/// Maximum time until a caller has sent its hello.
const HELLO_WAIT: Duration = Duration::from_secs(3);
/// Maximum number of connections without a hello. If there are more, the oldest is closed. Members send their hello at once.
const PENDING_HANDSHAKES_MAX: usize = 16;
/// How long a refused caller has to read the reason.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);
/// After this much at once, more may be waiting, and this thread may run turn after turn for it. Queued heartbeats go first.
const YIELD_BYTES: usize = 2 << 10;

/// Accepts connections until it is dropped.
pub(super) async fn listen(roster: Rc<Roster>, listener: PeerListener) {
    let PeerListener { listener, tls } = listener;
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot listen on the peer URL"),
    };
    let pending_handshakes = PendingHandshakes::default();
    loop {
        match listener.accept().await {
            Ok((stream, caller)) => {
                pending_handshakes.close_oldest(|_| PENDING_HANDSHAKES_MAX - 1);
                let must_close = pending_handshakes.add();
                tokio::task::spawn_local(handshake_and_answer(
                    Rc::clone(&roster),
                    tls.clone(),
                    stream,
                    caller,
                    must_close,
                ));
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                roster.metrics.accept_errors.inc();
                tracing::warn!(%error, "cannot accept a peer connection; retrying");
                sleep(PAUSE).await;
            }
        }
    }
}

/// Performs the handshake of TLS, if the URL has it, and answers the caller.
async fn handshake_and_answer(
    roster: Rc<Roster>,
    tls: Option<Arc<Tls>>,
    stream: TcpStream,
    caller: SocketAddr,
    mut must_close: oneshot::Receiver<()>,
) {
    let accepted = tokio::select! {
        accepted = timeout(HELLO_WAIT, Link::accept(tls.as_deref(), stream)) => accepted,
        Ok(()) = &mut must_close => return,
    };
    match accepted {
        Ok(Ok(link)) => answer(roster, link, caller, must_close).await,
        // As without TLS, a port check is not worth a line.
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Ok(Err(error)) => roster.log_refused(caller, &error.to_string()),
        Err(_) => roster.log_refused(caller, "it does not say who it is"),
    }
}

async fn answer(roster: Rc<Roster>, mut stream: Link, caller: SocketAddr, must_close: oneshot::Receiver<()>) {
    let mut arrived = BytesMut::new();
    let hello = tokio::select! {
        hello = timeout(HELLO_WAIT, hello(&roster, &mut stream, &mut arrived)) => hello,
        Ok(()) = must_close => return,
    };
    let hello = match hello {
        Ok(Ok(Some(hello))) => hello,
        // The connection was closed without a hello, for example by a port check.
        Ok(Ok(None)) => return,
        Ok(Err(error)) => return roster.log_refused(caller, &error.to_string()),
        Err(_) => return roster.log_refused(caller, "it does not say who it is"),
    };
    let refusal = match roster.me.validate(&hello) {
        Ok(pb::Purpose::Messages) => match roster.admit(&hello) {
            Ok((admitted, answers)) => {
                let why = receive(&roster, &hello, &admitted, answers, &mut stream, arrived).await;
                roster.hung_up(&admitted);
                match why {
                    None => return,
                    Some(refusal) => refusal,
                }
            }
            Err(refusal) => refusal,
        },
        // This refusal is not logged, because members ask regularly to measure round trips.
        Ok(pb::Purpose::Members) => {
            let answer = match roster.known() {
                Some(members) => pb::answer::Answer::Members(members),
                None => pb::answer::Answer::Refusal(refuse("this member does not know its cluster yet")),
            };
            return answer_and_drain(&roster, stream, answer).await;
        }
        Ok(pb::Purpose::Snapshot) => match snapshot::receive(&roster, &hello, &mut stream, arrived).await {
            Ok(()) => {
                return answer_and_drain(&roster, stream, pb::answer::Answer::Taken(pb::Taken {})).await;
            }
            Err(refusal) => refusal,
        },
        // The other end waits for this member's hello, so it gets no answer.
        Ok(pb::Purpose::CallBack) => return roster.called_back(&hello, stream),
        Ok(pb::Purpose::Unknown) => refuse("it requests something that this version does not support"),
        Err(why) => pb::Refusal { other_cluster: roster.me.is_of_other_cluster(&hello), ..refuse(&why) },
    };
    roster.log_refused(caller, &refusal.why);
    if hello.cluster == roster.me.cluster && ![0, roster.me.member.0].contains(&hello.to) {
        roster.log_mismatch(MemberId(hello.to));
    }
    answer_and_drain(&roster, stream, pb::answer::Answer::Refusal(refusal)).await;
}

/// Opens a connection to a member that cannot dial this one and has asked for it. After that, it is used as if the other member had dialed.
pub(super) async fn call_back(roster: Rc<Roster>, member: MemberId, peer_address: PeerAddress, number: u64) {
    let wait = roster.me.election_timeout;
    let mut stream = match peer_address.connect(roster.me.tls.as_deref(), wait).await {
        Ok(stream) => stream,
        Err(error) => {
            return tracing::warn!(%member, "neither this member nor the other one can connect: {error}");
        }
    };
    let hello = roster.me.hello(member, number, pb::Purpose::CallBack);
    if let Err(error) = socket::write_frame(&mut stream, &hello, wait).await {
        return tracing::warn!(%member, %error, "lost a connection that a member had requested");
    }
    // The connection does not count as one without a hello, so nothing tells it to close.
    let (_, must_close) = oneshot::channel();
    answer(roster, stream, peer_address.address, must_close).await;
}

async fn hello(roster: &Roster, stream: &mut Link, arrived: &mut BytesMut) -> io::Result<Option<pb::Hello>> {
    socket::prepare(stream.tcp(), roster.me.election_timeout)?;
    let Some(body) = socket::read_frame(stream, arrived, HELLO_BYTES_MAX).await? else { return Ok(None) };
    pb::Hello::decode(body)
        .map(Some)
        .map_err(|error| socket::invalid(format!("its first message is not from a member: {error}")))
}

/// Sends a last answer, then reads the rest of what the other end sends for a short time. If a socket is closed with unread data, the other
/// end may lose the answer.
async fn answer_and_drain(roster: &Roster, mut stream: Link, answer: pb::answer::Answer) {
    let answer = pb::Answer { answer: Some(answer) };
    let wait = roster.me.election_timeout;
    let said = async {
        socket::write_frame(&mut stream, &answer, wait).await?;
        stream.shutdown().await?;
        let mut unread = [0; 4096];
        while stream.read(&mut unread).await? > 0 {}
        io::Result::Ok(())
    };
    // It does not matter if the other end does not read the answer.
    let _ = timeout(DRAIN_TIMEOUT, said).await;
}

/// Passes on a member's messages until the connection ends. Returns the reason if this end closes the connection.
async fn receive(
    roster: &Roster,
    hello: &pb::Hello,
    admitted: &Admitted,
    answers: mpsc::UnboundedReceiver<pb::answer::Answer>,
    stream: &mut Link,
    arrived: BytesMut,
) -> Option<pb::Refusal> {
    let (mut read, mut write) = tokio::io::split(stream);
    let broken = tokio::select! {
        biased;
        said = send_answers(roster, hello, admitted, answers, &mut write) => match said {
            Ok(refusal) => return Some(refusal),
            Err(error) => Err(error),
        },
        flow = forward_to_loop(roster, admitted, &mut read, arrived) => flow,
    };
    match broken {
        Ok(()) => tracing::info!(member = %admitted.member, "a member closed its connection"),
        Err(error) => {
            tracing::warn!(member = %admitted.member, %error, "lost the connection of a member");
            let label = label(admitted.member);
            roster.metrics.peers.received_failures.with_label_values(&[&label]).inc();
            if error.kind() == io::ErrorKind::InvalidData {
                return Some(refuse(&error.to_string()));
            }
        }
    }
    None
}

/// Answers the hello, and then sends all further answers. Returns when one of them is a refusal, which ends the connection.
async fn send_answers(
    roster: &Roster,
    hello: &pb::Hello,
    admitted: &Admitted,
    mut answers: mpsc::UnboundedReceiver<pb::answer::Answer>,
    stream: &mut (impl AsyncWrite + Unpin),
) -> io::Result<pb::Refusal> {
    let wait = roster.me.election_timeout;
    let me = roster.me.hello(admitted.member, hello.epoch, pb::Purpose::Messages);
    let mut next = Some(pb::answer::Answer::Hello(me));
    tracing::info!(member = %admitted.member, "a member connected");
    etcd_lines::established(roster.me.member, admitted.member);
    while let Some(answer) = next {
        if let pb::answer::Answer::Refusal(refusal) = answer {
            return Ok(refusal);
        }
        socket::write_frame(stream, &pb::Answer { answer: Some(answer) }, wait).await?;
        next = answers.recv().await;
    }
    std::future::pending().await
}

async fn forward_to_loop(
    roster: &Roster,
    admitted: &Admitted,
    stream: &mut (impl AsyncRead + Unpin),
    mut arrived: BytesMut,
) -> io::Result<()> {
    let label = label(admitted.member);
    let received = roster.metrics.peers.received_bytes.with_label_values(&[&label]);
    // Messages that have only arrived in part, and the bytes received since the last complete one.
    let mut pieces = Pieces::default();
    let mut bytes = 0;
    loop {
        let (inputs, taken) = decode(admitted.member, &mut pieces, &mut arrived)?;
        received.inc_by(taken as u64);
        bytes += taken;
        if !inputs.is_empty() {
            // If the loop falls behind, this connection stops reading, and the queue at the other end fills up.
            let room = u32::try_from(bytes.min(INBOX_BYTES_MAX)).expect("the inbox is small");
            admitted.is_read.set(false);
            let held = Arc::clone(&admitted.inbox).acquire_many_owned(room).await.expect("nobody closes it");
            admitted.is_read.set(true);
            // There is no `await` between this check and sending to the loop, and all connections share one thread. So the check still
            // holds.
            if !roster.is_newest(admitted) {
                return Ok(());
            }
            roster.tell(ToLoop::FromPeer { from: admitted.member, inputs, held });
            if std::mem::take(&mut bytes) >= YIELD_BYTES {
                tokio::task::yield_now().await;
            }
        }
        if socket::read_some(stream, &mut arrived).await? == 0 {
            return Ok(());
        }
    }
}

/// Returns all complete messages that have arrived, and their size.
pub(super) fn decode(
    from: MemberId,
    pieces: &mut Pieces,
    arrived: &mut BytesMut,
) -> io::Result<(Vec<Input>, usize)> {
    let before = arrived.len();
    let mut inputs = Vec::new();
    while let Some(body) = pieces.take(arrived, MESSAGE_BYTES_MAX).map_err(socket::invalid)? {
        let message = Message::decode(body).map_err(socket::invalid)?;
        inputs.push(Input::Peer { from, message });
    }
    Ok((inputs, before - arrived.len()))
}

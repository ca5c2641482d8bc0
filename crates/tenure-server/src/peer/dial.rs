//! Keeps a connection to each member: connects, sends the loop's messages, and reconnects when the connection is lost.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_state::ids::MemberId;
use tokio::io::AsyncRead;
use tokio::sync::{Mutex, mpsc};
use tokio::time::sleep;

use super::connect::{DialError, reach};
use super::lanes::{Lanes, WRITE_BYTES};
use super::link::{Link, PeerAddress};
use super::roster::{Roster, Target};
use super::{accept, round_trip, socket};
use crate::driver::outgoing::{Queued, Wire, queue};
use crate::driver::to_loop::ToLoop;
use crate::telemetry::metrics::peer::label;

const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Delay before another attempt if a connection was accepted but closed without an answer. This happens for a moment while a process exits,
/// because it closes its sockets one by one.
const RETRY_DELAY: Duration = Duration::from_millis(5);
const RETRIES_MAX: u32 = 4;

/// How a connection ended.
enum End {
    /// The other end closed it. Its process may have ended.
    Closed(io::Error),
    /// The other end does not read, or the link is dead.
    Silent(io::Error),
    Refused(pb::Refusal),
    /// There are no more messages to send.
    Finished,
}

/// Starts to dial each new target.
pub(super) async fn dial_targets(roster: Rc<Roster>, mut targets: mpsc::UnboundedReceiver<Rc<Target>>) {
    while let Some(target) = targets.recv().await {
        let task = tokio::task::spawn_local(keep_connected(Rc::clone(&roster), Rc::clone(&target)));
        roster.dialing(&target, task);
    }
}

/// Keeps a connection to a member until it is removed.
async fn keep_connected(roster: Rc<Roster>, target: Rc<Target>) {
    let to = target.member;
    let pause_max = roster.me.election_timeout.max(PAUSE_MIN);
    let mut pause = PAUSE_MIN;
    // Whether a connection was lost and the loop has not been told yet.
    let mut lost = false;
    let mut again = 0;
    let mut said = String::new();
    loop {
        let hello = roster.me.hello(to, 0, pb::Purpose::Messages);
        match reach(&roster, to, &hello).await {
            Ok((stream, arrived, found)) => {
                roster.let_in();
                if std::mem::take(&mut lost) {
                    roster.tell(ToLoop::Tell(Input::PeerLost { member: to, refused: false }));
                }
                pause = PAUSE_MIN;
                again = 0;
                said.clear();
                let end = send(&roster, &target, stream, arrived, &found).await;
                match end {
                    End::Finished => return,
                    End::Refused(refusal) if roster.is_final(to, &refusal) => return,
                    End::Refused(refusal) => {
                        tracing::warn!(member = %to, "a member closed the connection: {}", refusal.why);
                        roster.tell(ToLoop::Tell(Input::PeerLost { member: to, refused: false }));
                    }
                    End::Silent(error) => {
                        tracing::warn!(member = %to, %error, "lost the connection to a member");
                        roster.tell(ToLoop::Tell(Input::PeerLost { member: to, refused: false }));
                    }
                    // The next attempt to connect shows whether the process has ended.
                    End::Closed(error) => {
                        tracing::warn!(member = %to, %error, "lost the connection to a member");
                        lost = true;
                        continue;
                    }
                }
            }
            Err(DialError::Refused { refusal, .. }) if roster.is_final(to, &refusal) => return,
            Err(error) if lost && error.is_cut_short() && again < RETRIES_MAX => {
                again += 1;
                sleep(RETRY_DELAY).await;
                continue;
            }
            Err(error) => {
                if std::mem::take(&mut lost) {
                    let refused = error.is_refused();
                    roster.tell(ToLoop::Tell(Input::PeerLost { member: to, refused }));
                }
                let text = error.to_string();
                if said != text {
                    tracing::warn!(member = %to, "cannot connect to a member: {text}");
                    if error.is_of_other_cluster() {
                        crate::compat::etcd_lines::cluster_mismatch(roster.me.member, to);
                    }
                    said = text;
                }
            }
        }
        let jitter = rand::random_range(0.5..=1.0);
        tokio::select! {
            () = sleep(pause.mul_f64(jitter)) => {}
            () = target.moved.notified() => {}
        }
        pause = (pause * 2).min(pause_max);
    }
}

/// Sends the loop's messages until the connection ends.
async fn send(
    roster: &Rc<Roster>,
    target: &Target,
    stream: Link,
    arrived: BytesMut,
    found: &pb::Hello,
) -> End {
    let to = target.member;
    let label = label(to);
    let metrics = &roster.metrics.peers;
    // Otherwise urgent messages would overtake others only here, and then wait in the kernel's buffer.
    let peer_address =
        socket::limit_unsent(stream.tcp(), WRITE_BYTES as u32).and_then(|()| stream.peer_address());
    let (read, write) = tokio::io::split(stream);
    let wire = Wire::new(write, metrics.sent_bytes.with_label_values(&[&label]));
    let (outgoing, waiting) = queue(metrics.queue_bytes.with_label_values(&[&label]), Arc::downgrade(&wire));
    let _connected = target.connect(roster);
    tracing::info!(member = %to, "connected to a member");
    let pb::Hello { entry_format, holds_formats, .. } = *found;
    roster.tell(ToLoop::PeerConnected { member: to, entry_format, holds_formats, outgoing });
    let peer_address = match peer_address {
        Ok(peer_address) => peer_address,
        Err(error) => return ended(error),
    };
    let too_large = |bytes| {
        tracing::error!(member = label, bytes, "a message is too large to send");
        metrics.sent_failures.with_label_values(&[&label]).inc();
    };
    tokio::select! {
        end = listen(roster, to, peer_address, read, arrived) => end,
        written = write_out(&wire, waiting, roster.me.election_timeout, too_large) => {
            written.map_or_else(ended, |()| End::Finished)
        }
        never = round_trip::measure(roster, to) => match never {},
    }
}

/// The other end only sends the reason why it closes the connection, or a request to open another one.
async fn listen(
    roster: &Rc<Roster>,
    to: MemberId,
    peer_address: PeerAddress,
    mut stream: impl AsyncRead + Unpin,
    mut arrived: BytesMut,
) -> End {
    loop {
        match socket::read_answer(&mut stream, &mut arrived).await {
            // There are at most as many as the other end waits for: one for messages, and one for a snapshot.
            Ok(Some(pb::answer::Answer::CallBack(asked))) => {
                tokio::task::spawn_local(accept::call_back(
                    Rc::clone(roster),
                    to,
                    peer_address.clone(),
                    asked.number,
                ));
            }
            Ok(Some(pb::answer::Answer::Refusal(refusal))) => return End::Refused(refusal),
            Ok(Some(_)) => return End::Closed(socket::invalid("it sent an unexpected answer")),
            Ok(None) => {
                return End::Closed(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the member closed the connection",
                ));
            }
            Err(error) => return ended(error),
        }
    }
}

/// Writes all waiting messages together, so that many small ones need only one system call.
async fn write_out(
    wire: &Mutex<Wire>,
    mut waiting: mpsc::UnboundedReceiver<Queued>,
    stall_max: Duration,
    too_large: impl Fn(usize),
) -> io::Result<()> {
    let needs_task = Arc::clone(&wire.lock().await.needs_task);
    let mut lanes = Lanes::default();
    loop {
        tokio::select! {
            biased;
            () = needs_task.notified() => {}
            first = waiting.recv() => match first {
                Some(first) => lanes.push(first),
                None => return Ok(()),
            },
        }
        let Wire { stream, unsent, unfinished, sent_bytes, .. } = &mut *wire.lock().await;
        // If this task fails or is cancelled, the loop must not write after half a message.
        let mut has_rest = unfinished.replace(Ok(())).transpose()?.is_some();
        while std::mem::take(&mut has_rest) || !lanes.is_empty() {
            // Urgent messages may have arrived during the last write.
            while let Ok(next) = waiting.try_recv() {
                lanes.push(next);
            }
            let filled = lanes.fill(unsent);
            if let Some(bytes) = filled.too_large {
                too_large(bytes);
            }
            socket::write_all(stream, unsent, stall_max).await?;
            sent_bytes.inc_by(unsent.len() as u64);
            unsent.clear();
        }
        *unfinished = None;
        unsent.shrink_to(WRITE_BYTES);
    }
}

fn ended(error: io::Error) -> End {
    match error.kind() {
        io::ErrorKind::TimedOut => End::Silent(error),
        _ => End::Closed(error),
    }
}

#[cfg(test)]
mod tests {
    use prometheus::{IntCounter, IntGauge};
    use tenure_replica::message::Message;
    use tokio::io::{AsyncReadExt as _, DuplexStream};

    use super::*;
    use crate::driver::outgoing::Outgoing;
    use crate::peer::{frame, pass_on};

    /// A connection whose socket takes this much at once, its task, and its other end.
    fn connection(bytes: usize) -> (Outgoing, impl Future<Output = io::Result<()>>, DuplexStream) {
        let (near, far) = tokio::io::duplex(bytes);
        let wire = Wire::new(near, IntCounter::new("c", "c").unwrap());
        let (outgoing, waiting) = queue(IntGauge::new("g", "g").unwrap(), Arc::downgrade(&wire));
        (
            outgoing,
            async move { write_out(&wire, waiting, Duration::from_secs(60), |_| panic!("it fits")).await },
            far,
        )
    }

    /// Sends messages of these sizes, and returns what must arrive.
    fn turn(outgoing: &mut Outgoing, sizes: &[usize]) -> Vec<u8> {
        let mut expected = Vec::new();
        for size in sizes {
            let message = Message::Forward { entries: vec![vec![7; *size].into()] };
            frame::put(&mut expected, &message.clone().encode());
            pass_on(outgoing, message, 1);
        }
        outgoing.flush();
        expected
    }

    #[tokio::test]
    async fn short_messages_need_no_task() {
        let (mut outgoing, task, mut far) = connection(1000);
        let expected = turn(&mut outgoing, &[10, 20]);
        drop(task);
        let mut arrived = Vec::new();
        far.read_to_end(&mut arrived).await.unwrap();
        assert_eq!(arrived, expected);
    }

    #[tokio::test]
    async fn the_task_continues_a_write_and_keeps_the_order() {
        for turns in [&[&[300][..]][..], &[&[300], &[1]], &[&[1, 40_000, 2], &[3]]] {
            let (mut outgoing, task, mut far) = connection(100);
            let expected: Vec<u8> = turns.iter().flat_map(|sizes| turn(&mut outgoing, sizes)).collect();
            drop(outgoing);
            let mut arrived = Vec::new();
            tokio::try_join!(task, far.read_to_end(&mut arrived)).unwrap();
            assert_eq!(arrived, expected, "{turns:?}");
        }
    }

    #[tokio::test]
    async fn the_task_reports_the_error_of_a_direct_write() {
        let (mut outgoing, task, _) = connection(100);
        turn(&mut outgoing, &[1]);
        assert_eq!(task.await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}

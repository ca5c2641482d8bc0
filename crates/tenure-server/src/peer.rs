//! The connections between members.
//!
//! Each member dials all others, and sends only on the connections that it dialed. It receives on the connections that it accepted. So
//! there is one ordered stream in each direction, and only the sender decides when to reconnect. A member that cannot be dialed is asked to
//! open the connection itself, which is then used as if it had been dialed. All of this runs on a separate thread, so client load does not
//! delay it. Snapshots have their own connections.
//!
//! The loop gets the sending half of a new connection with the message that announces the connection ([`ToLoop::PeerConnected`]). So no
//! message that was meant for an earlier connection can be the first on a new one.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tenure_mailbox::Sender;
use tenure_replica::message::{Message, RaftKind};
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_storage::Incoming;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::driver::outgoing::{Offered, Outgoing};
use crate::driver::to_loop::ToLoop;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::metrics::peer::label;
use crate::tls::Tls;

mod accept;
pub(crate) mod ask;
mod connect;
mod dial;
mod discovery;
mod frame;
pub(crate) mod fuzzed;
mod hello;
mod incoming_snapshot;
pub(crate) mod join;
mod lanes;
mod link;
mod roster;
mod round_trip;
mod snapshot;
mod socket;

pub(crate) use hello::Me;
pub(crate) use round_trip::ROUND_TRIP_EVERY;
pub(crate) use snapshot::{SNAPSHOT_STALL_MAX, Source, source};

use roster::{Roster, Target};

/// Maximum time for sending the last messages when this member stops.
const FLUSH_MAX: Duration = Duration::from_millis(200);

/// The loop's access to the connections: it sets the members and sends messages. Only `stop` waits.
pub(crate) struct Peers {
    commands: mpsc::UnboundedSender<Command>,
    thread: JoinHandle<()>,
    metrics: Arc<Metrics>,
    /// Queues of the newest connection to each member.
    outgoing: BTreeMap<MemberId, Outgoing>,
}

/// A socket on which other members connect.
pub(crate) struct PeerListener {
    pub(crate) listener: TcpListener,
    /// `None` for plain connections.
    pub(crate) tls: Option<Arc<Tls>>,
}

/// The queue of commands needs no limit. There is one for each membership change, one for each member that needs a snapshot, one for each
/// batch of messages from a removed member until it is turned away, and one to stop.
enum Command {
    Members(Vec<Member>),
    RejectRemoved(MemberId),
    SendSnapshot(MemberId, Source),
    Stop,
}

impl Peers {
    /// Starts to listen. [`Peers::members`] sets the members to dial.
    pub(crate) fn start(
        me: Me,
        listeners: Vec<PeerListener>,
        to_loop: Sender<ToLoop>,
        incoming: Arc<Incoming>,
        metrics: Arc<Metrics>,
    ) -> io::Result<Peers> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (commands, arriving) = mpsc::unbounded_channel();
        let shown = Arc::clone(&metrics);
        let thread = thread::Builder::new().name("peers".into()).spawn(move || {
            let (to_dial, targets) = mpsc::unbounded_channel();
            let roster = Rc::new(Roster::new(me, to_loop, to_dial, incoming, shown));
            LocalSet::new().block_on(&runtime, run(roster, targets, listeners, arriving));
            // Does not wait for pending name lookups.
            runtime.shutdown_background();
        })?;
        Ok(Peers { commands, thread, metrics, outgoing: BTreeMap::new() })
    }

    /// Sets all members.
    pub(crate) fn members(&self, members: Vec<Member>) {
        // If the thread has panicked, other members notice that this one is silent.
        let _ = self.commands.send(Command::Members(members));
    }

    /// Turns away a member that was removed before this process started, but does not know it.
    pub(crate) fn reject_removed(&self, removed: MemberId) {
        let _ = self.commands.send(Command::RejectRemoved(removed));
    }

    /// The result arrives as [`tenure_replica::Input::SnapshotSent`].
    pub(crate) fn send_snapshot(&self, to: MemberId, source: Source) {
        let _ = self.commands.send(Command::SendSnapshot(to, source));
    }

    /// Sets the queue for messages to `member`. Must be called before the effects of the turn that learns of the connection are carried
    /// out.
    pub(crate) fn connected(&mut self, member: MemberId, outgoing: Outgoing) {
        self.outgoing.insert(member, outgoing);
    }

    /// Sends a message by the next [`Peers::flush`]. Drops it if there is no connection or if its queue is full.
    pub(crate) fn send(&mut self, to: MemberId, message: Message) {
        let is_heartbeat = matches!(&message, Message::Raft(raft) if raft.kind() == RaftKind::Heartbeat);
        let members = self.outgoing.len();
        let offered = match self.outgoing.get_mut(&to) {
            Some(outgoing) => pass_on(outgoing, message, members),
            None => Offered::Gone,
        };
        if offered == Offered::Taken {
            return;
        }
        let metrics = &self.metrics.peers;
        let label = label(to);
        metrics.sent_failures.with_label_values(&[&label]).inc();
        if is_heartbeat {
            metrics.heartbeat_failures.inc();
        }
        match offered {
            Offered::Full => metrics.queue_full.with_label_values(&[&label]).inc(),
            _ => drop(self.outgoing.remove(&to)),
        }
    }

    pub(crate) fn flush(&mut self) {
        self.outgoing.values_mut().for_each(Outgoing::flush);
    }

    /// Stops listening, sends the queued messages for a short time, and closes all connections.
    pub(crate) fn stop(self) {
        let Peers { commands, thread, outgoing, .. } = self;
        // Without a sender, a queue ends once all of its messages are sent.
        drop(outgoing);
        let _ = commands.send(Command::Stop);
        if thread.join().is_err() {
            tracing::error!("the thread for peer connections panicked");
        }
    }
}

fn pass_on(outgoing: &mut Outgoing, message: Message, members: usize) -> Offered {
    let Some(buffer) = outgoing.direct(&message) else { return outgoing.offer(message, members) };
    frame::put(buffer, &message.encode());
    Offered::Taken
}

async fn run(
    roster: Rc<Roster>,
    targets: mpsc::UnboundedReceiver<Rc<Target>>,
    listeners: Vec<PeerListener>,
    mut commands: mpsc::UnboundedReceiver<Command>,
) {
    let accepting: Vec<_> = listeners
        .into_iter()
        .map(|listener| tokio::task::spawn_local(accept::listen(Rc::clone(&roster), listener)))
        .collect();
    tokio::task::spawn_local(dial::dial_targets(Rc::clone(&roster), targets));
    tokio::task::spawn_local(ask::still_belongs(Rc::clone(&roster)));
    while let Some(command) = commands.recv().await {
        match command {
            Command::Members(members) => roster.set_members(members),
            Command::RejectRemoved(removed) => roster.reject_removed(removed),
            Command::SendSnapshot(to, source) => snapshot::begin(&roster, to, source),
            Command::Stop => break,
        }
    }
    // The listeners close first. A member whose connection closes dials again at once, and must find that nothing listens any more.
    for listener in accepting {
        listener.abort();
        let _ = listener.await;
    }
    let _ = tokio::time::timeout(FLUSH_MAX, roster.finish()).await;
}

#[cfg(test)]
mod tests;

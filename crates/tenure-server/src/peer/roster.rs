//! The table of connections to other members: who the members are, which of them to dial, and the newest connection from each. Only the
//! thread `peers` uses it.
//!
//! A *guest* is a caller from this cluster that is not yet in this member's list of members, for example because it has just joined.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_mailbox::Sender;
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_storage::Incoming;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::hello::{self, Me, Timing, member_to_pb};
use super::incoming_snapshot::IncomingSnapshot;
use super::link::Link;
use super::socket;
use crate::driver::to_loop::{ToLoop, post};
use crate::telemetry::log_limiter::LogLimiter;
use crate::telemetry::metrics::Metrics;

/// Maximum size of one member's messages in the loop's queue. Beyond it, this end stops reading from that member.
pub(super) const INBOX_BYTES_MAX: usize = 16 << 20;
/// Maximum number of callers from this cluster that this member does not know yet. It is larger than the number of members that join at the
/// same time.
const GUESTS_MAX: usize = 8;

pub(super) struct Roster {
    pub(super) me: Me,
    pub(super) metrics: Arc<Metrics>,
    pub(super) incoming: Arc<Incoming>,
    to_loop: Sender<ToLoop>,
    /// Needs no limit, because there are only as many targets as members and guests.
    to_dial: mpsc::UnboundedSender<Rc<Target>>,
    epoch: Cell<u64>,
    /// Whether another member has accepted a connection of this process.
    is_let_in: Cell<bool>,
    /// The members, as last reported by the loop. Empty while this member does not know its cluster.
    members: RefCell<Vec<Member>>,
    /// Former members. Their IDs are never used again.
    removed: RefCell<BTreeSet<MemberId>>,
    targets: RefCell<BTreeMap<MemberId, Dialed>>,
    callers: RefCell<BTreeMap<MemberId, Caller>>,
    /// Members that are currently being sent a snapshot.
    pub(super) snapshots: RefCell<BTreeSet<MemberId>>,
    /// The snapshot that this member is receiving.
    pub(super) coming: RefCell<Option<Rc<IncomingSnapshot>>>,
    refusal_log: LogLimiter,
    /// Connections that other members were asked to open, by number.
    expected: RefCell<BTreeMap<u64, Expected>>,
}

/// A connection that was requested from this process of a member.
struct Expected {
    member: MemberId,
    incarnation: u64,
    life: u64,
    give: oneshot::Sender<Link>,
}

/// A member to dial, and its URLs.
pub(super) struct Target {
    pub(super) member: MemberId,
    pub(super) urls: RefCell<Vec<String>>,
    /// Wakes the task that dials: the URLs have changed, or the member has connected to this one.
    pub(super) moved: Notify,
    connected: Cell<bool>,
}

struct Dialed {
    target: Rc<Target>,
    /// `None` until the task has started.
    task: Option<JoinHandle<()>>,
    /// Whether it is not a known member. Such a peer is dialed only while it is connected to this one.
    is_guest: bool,
}

/// The newest connection from a member.
struct Caller {
    incarnation: u64,
    /// Identifies the process, together with the incarnation.
    life: u64,
    timing: Timing,
    epoch: u64,
    /// Answers to send to it. A refusal ends the connection.
    words: Option<mpsc::UnboundedSender<pb::answer::Answer>>,
    /// Shared by all connections of the member, so that they have one limit together.
    inbox: Arc<Semaphore>,
    /// See [`Admitted::is_read`].
    is_read: Rc<Cell<bool>>,
    /// Another process of this member that was told to wait until this one has ended, and since when.
    rival: Option<(u64, Instant)>,
}

/// An accepted connection. It counts as long as there is no newer one.
pub(super) struct Admitted {
    pub(super) member: MemberId,
    incarnation: u64,
    epoch: u64,
    pub(super) inbox: Arc<Semaphore>,
    /// Whether this member would notice the end of the connection. It does not while it waits for a slow loop instead of reading.
    pub(super) is_read: Rc<Cell<bool>>,
}

impl Caller {
    fn is_connected(&self) -> bool {
        self.words.as_ref().is_some_and(|words| !words.is_closed())
    }

    fn end(&mut self, refusal: pb::Refusal) {
        if let Some(words) = self.words.take() {
            // If the receiver is gone, the connection has already ended.
            let _ = words.send(pb::answer::Answer::Refusal(refusal));
        }
    }

    /// Refuses a process from a later start of the same member while this one is connected. This one may have crashed, with a connection
    /// that has not timed out yet. Then the other one gets in after the timeout. Otherwise the other one runs on a copy of the directory
    /// and must stop, while this one continues.
    fn refuse_duplicate(&mut self, hello: &pb::Hello, seems_alive_max: Duration) -> pb::Refusal {
        let now = Instant::now();
        let waits = self.rival.filter(|(life, _)| *life == hello.life && self.is_read.get());
        let (_, since) = *self.rival.insert(waits.unwrap_or((hello.life, now)));
        let member = MemberId(hello.from);
        let later = hello.incarnation;
        let own = self.incarnation;
        if now.duration_since(since) < seems_alive_max {
            let why = format!(
                "another process of member {member} (start {own} of its directory) is still connected; this one \
                 (start {later}) has to wait until it has ended"
            );
            return pb::Refusal { why, ..pb::Refusal::default() };
        }
        let why = format!(
            "this process of member {member} (start {later} of its directory) was started on a copy of the directory: \
             another one (start {own}) is connected. To use this copy instead, stop the other process first"
        );
        pb::Refusal { why, for_good: true, unless_led: false, other_cluster: false }
    }
}

impl Roster {
    pub(super) fn new(
        me: Me,
        to_loop: Sender<ToLoop>,
        to_dial: mpsc::UnboundedSender<Rc<Target>>,
        incoming: Arc<Incoming>,
        metrics: Arc<Metrics>,
    ) -> Roster {
        Roster {
            me,
            metrics,
            incoming,
            to_loop,
            to_dial,
            epoch: Cell::new(0),
            is_let_in: Cell::new(false),
            members: RefCell::default(),
            removed: RefCell::default(),
            targets: RefCell::default(),
            callers: RefCell::default(),
            snapshots: RefCell::default(),
            coming: RefCell::default(),
            refusal_log: LogLimiter::per_minute(),
            expected: RefCell::default(),
        }
    }

    pub(super) fn tell(&self, message: ToLoop) {
        // If the loop has ended, the message is not needed.
        let _ = post(&self.to_loop, message);
    }

    /// Whether another member's refusal means that this member must stop. If so, tells the loop. Refusals from guests do not count.
    pub(super) fn is_final(&self, by: MemberId, refusal: &pb::Refusal) -> bool {
        let pb::Refusal { why, for_good, unless_led, .. } = refusal;
        if !for_good || !self.is_known(by) {
            return false;
        }
        self.halt(format!("member {by} reports: {why}"), *unless_led);
        // If `unless_led`, the other member is asked again, until this one has no leader or the refusal is withdrawn.
        !unless_led
    }

    /// Tells the loop that this member must stop; if `unless_led`, only if it has no leader.
    pub(super) fn halt(&self, why: String, unless_led: bool) {
        let is_counted = unless_led || self.is_let_in.get();
        self.tell(ToLoop::Halt { why, unless_led, is_counted });
    }

    fn is_known(&self, member: MemberId) -> bool {
        self.members.borrow().iter().any(|known| known.id == member)
    }

    pub(super) fn let_in(&self) {
        self.is_let_in.set(true);
    }

    pub(super) fn next_epoch(&self) -> u64 {
        self.epoch.update(|epoch| epoch + 1);
        self.epoch.get()
    }

    /// Sets all members. Dials new ones and drops the connections to removed ones.
    pub(super) fn set_members(&self, members: Vec<Member>) {
        // A member without state does not know any members, and reports an empty list.
        if members.is_empty() {
            return;
        }
        let now: BTreeSet<MemberId> = members.iter().map(|member| member.id).collect();
        for gone in self.members.borrow().iter().map(|member| member.id).filter(|id| !now.contains(id)) {
            // This member does not tell others that it was removed itself.
            if gone == self.me.member {
                continue;
            }
            tracing::info!(member = %gone, "a member was removed from the cluster");
            self.reject_removed(gone);
        }
        // Guests that were dialed only to learn the members.
        let is_idle = |id: &MemberId| !self.callers.borrow().get(id).is_some_and(Caller::is_connected);
        let idle: Vec<MemberId> = {
            let targets = self.targets.borrow();
            let guests = targets.iter().filter(|(_, dialed)| dialed.is_guest).map(|(id, _)| *id);
            guests.filter(|id| !now.contains(id) && is_idle(id)).collect()
        };
        idle.into_iter().for_each(|guest| self.stop_dialing(guest));
        for member in members.iter().filter(|member| member.id != self.me.member) {
            self.metrics.peers.know(self.me.member, member.id);
            self.dial(member.id, &member.peer_urls, false);
        }
        *self.members.borrow_mut() = members;
    }

    /// Tells a removed member to stop, now and whenever it connects again.
    pub(super) fn reject_removed(&self, removed: MemberId) {
        self.removed.borrow_mut().insert(removed);
        self.metrics.peers.forget(self.me.member, removed);
        self.stop_dialing(removed);
        let caller = self.callers.borrow_mut().remove(&removed);
        if let Some(mut caller) = caller {
            caller.end(self.refusal_of_removed(removed));
        }
    }

    /// The peer URLs of a member; empty if it is unknown.
    pub(super) fn urls_of(&self, member: MemberId) -> Vec<String> {
        self.targets.borrow().get(&member).map_or_else(Vec::new, |dialed| dialed.target.urls.borrow().clone())
    }

    /// Refuses removed members.
    pub(super) fn check_removed(&self, member: MemberId) -> Result<(), pb::Refusal> {
        if self.removed.borrow().contains(&member) { Err(self.refusal_of_removed(member)) } else { Ok(()) }
    }

    pub(super) fn dial(&self, member: MemberId, urls: &[String], is_guest: bool) {
        let mut targets = self.targets.borrow_mut();
        if let Some(dialed) = targets.get_mut(&member) {
            dialed.is_guest &= is_guest;
            if *dialed.target.urls.borrow() != urls {
                *dialed.target.urls.borrow_mut() = urls.to_vec();
                dialed.target.moved.notify_one();
            }
            return;
        }
        let target = Rc::new(Target {
            member,
            urls: RefCell::new(urls.to_vec()),
            moved: Notify::new(),
            connected: Cell::new(false),
        });
        // If the receiver is gone, the thread is ending, and there is nothing to dial.
        let _ = self.to_dial.send(Rc::clone(&target));
        targets.insert(member, Dialed { target, task: None, is_guest });
    }

    /// Sets the task that dials the target.
    pub(super) fn dialing(&self, target: &Rc<Target>, task: JoinHandle<()>) {
        match self.targets.borrow_mut().get_mut(&target.member) {
            Some(dialed) if Rc::ptr_eq(&dialed.target, target) => dialed.task = Some(task),
            // The target was removed in the meantime.
            _ => task.abort(),
        }
    }

    fn stop_dialing(&self, member: MemberId) {
        let dialed = self.targets.borrow_mut().remove(&member);
        if let Some(dialed) = dialed {
            if let Some(task) = dialed.task {
                task.abort();
            }
            if dialed.target.connected.take() {
                self.tell(ToLoop::Tell(Input::PeerLost { member, refused: false }));
            }
        }
    }

    /// Accepts or refuses a connection for messages from a caller of this cluster. An accepted connection replaces earlier ones of the same
    /// member.
    ///
    /// Unknown callers are accepted, too, because this member may be behind, and the caller may be the leader that has the log with the new
    /// members. Only removed members are refused.
    ///
    /// The returned receiver has the answers for the caller, and finally the reason why the connection no longer counts.
    pub(super) fn admit(
        &self,
        hello: &pb::Hello,
    ) -> Result<(Admitted, mpsc::UnboundedReceiver<pb::answer::Answer>), pb::Refusal> {
        let member = MemberId(hello.from);
        let for_now = |why: String| pb::Refusal { why, ..pb::Refusal::default() };
        self.check_removed(member)?;
        let is_known = self.is_known(member);
        if !is_known {
            let guests = self.targets.borrow().values().filter(|dialed| dialed.is_guest).count();
            if guests >= GUESTS_MAX && !self.targets.borrow().contains_key(&member) {
                return Err(for_now(format!(
                    "there are already {GUESTS_MAX} connections from unknown members"
                )));
            }
        }
        // Needs no limit, because this member waits for at most two connections from the caller: one for messages, and one for a snapshot.
        let (words, said) = mpsc::unbounded_channel();
        let incarnation = hello.incarnation;
        let life = hello.life;
        let epoch = hello.epoch;
        let timing = hello::timing_of(hello);
        let is_read = Rc::new(Cell::new(true));
        let inbox = {
            let mut callers = self.callers.borrow_mut();
            let inbox = match callers.get_mut(&member) {
                Some(caller) if (caller.incarnation, caller.life) == (incarnation, life) => {
                    if caller.epoch >= epoch {
                        return Err(for_now(format!(
                            "member {member} has a newer connection: this is number {epoch}, that is number {}",
                            caller.epoch
                        )));
                    }
                    caller.end(for_now("this member has a newer connection".to_owned()));
                    Arc::clone(&caller.inbox)
                }
                Some(caller) if incarnation <= caller.incarnation => {
                    return Err(superseded(member, incarnation, caller.incarnation));
                }
                Some(caller) if caller.is_connected() => {
                    let seems_alive_max = socket::seems_alive_max(self.me.election_timeout);
                    return Err(caller.refuse_duplicate(hello, seems_alive_max));
                }
                Some(caller) => Arc::clone(&caller.inbox),
                None => Arc::new(Semaphore::new(INBOX_BYTES_MAX)),
            };
            let caller = Caller {
                incarnation,
                life,
                timing,
                epoch,
                words: Some(words),
                inbox: Arc::clone(&inbox),
                is_read: Rc::clone(&is_read),
                rival: None,
            };
            let before = callers.insert(member, caller);
            // Logged once, and again if the intervals change.
            if before.is_none_or(|before| before.timing != timing)
                && let Some(what) = self.me.differs_from(timing)
            {
                tracing::warn!(%member, "{what}");
            }
            inbox
        };
        if !is_known {
            self.dial(member, &hello.peer_urls, true);
        }
        if let Some(dialed) = self.targets.borrow().get(&member)
            && !dialed.target.connected.get()
        {
            // The member is running, so it is dialed at once. If that fails, it can be asked to open the connection.
            dialed.target.moved.notify_one();
        }
        Ok((Admitted { member, incarnation, epoch, inbox, is_read }, said))
    }

    /// Whether the member can be asked to open connections.
    pub(super) fn can_call_back(&self, member: MemberId) -> bool {
        self.callers.borrow().get(&member).is_some_and(Caller::is_connected)
    }

    /// Asks a connected member to open another connection, and waits for it.
    pub(super) async fn called_back_by(&self, member: MemberId) -> Option<Link> {
        if !self.can_call_back(member) {
            return None;
        }
        let number = self.next_epoch();
        let (give, given) = oneshot::channel();
        let words = {
            let callers = self.callers.borrow();
            let Caller { incarnation, life, words, .. } = callers.get(&member)?;
            let mut expected = self.expected.borrow_mut();
            // Removes requests that are no longer waited for.
            expected.retain(|_, other| !other.give.is_closed());
            expected.insert(number, Expected { member, incarnation: *incarnation, life: *life, give });
            words.clone()?
        };
        words.send(pb::answer::Answer::CallBack(pb::CallBack { number })).ok()?;
        tokio::select! {
            stream = given => stream.ok(),
            // If the connection closes, the process may have ended. The caller must learn this without a delay.
            () = words.closed() => None,
            () = sleep(self.me.election_timeout) => None,
        }
    }

    /// Passes on a connection that this member had asked for.
    pub(super) fn called_back(&self, hello: &pb::Hello, stream: Link) {
        let Some(expected) = self.expected.borrow_mut().remove(&hello.epoch) else { return };
        let Expected { member, incarnation, life, give } = expected;
        if (member.0, incarnation, life) == (hello.from, hello.incarnation, hello.life) {
            // If the receiver is gone, the task has another connection or will ask again.
            let _ = give.send(stream);
        }
    }

    /// Whether messages from this connection still count.
    pub(super) fn is_newest(&self, admitted: &Admitted) -> bool {
        self.callers.borrow().get(&admitted.member).is_some_and(|caller| {
            (caller.incarnation, caller.epoch) == (admitted.incarnation, admitted.epoch)
        })
    }

    /// Called when a connection has ended. Guests are only dialed while they are connected.
    pub(super) fn hung_up(&self, admitted: &Admitted) {
        let is_guest = self.targets.borrow().get(&admitted.member).is_some_and(|dialed| dialed.is_guest);
        if is_guest && self.is_newest(admitted) {
            // Nothing is kept about unknown members.
            self.callers.borrow_mut().remove(&admitted.member);
            self.metrics.peers.forget(self.me.member, admitted.member);
            self.stop_dialing(admitted.member);
        }
    }

    fn refusal_of_removed(&self, member: MemberId) -> pb::Refusal {
        let why = format!(
            "member {member} was removed from cluster {:016x}; if it was added again, start it with an empty \
             directory and --initial-cluster-state=existing",
            self.me.cluster
        );
        pb::Refusal { why, for_good: true, unless_led: true, other_cluster: false }
    }

    /// All members; `None` while this member does not know them.
    pub(super) fn known(&self) -> Option<pb::Members> {
        let members: Vec<_> = self.members.borrow().iter().map(member_to_pb).collect();
        (!members.is_empty()).then_some(pb::Members { cluster: self.me.cluster, members })
    }

    /// Logs that a caller was refused, unless this was logged recently.
    pub(super) fn log_refused(&self, caller: std::net::SocketAddr, why: &str) {
        let text = format!("{}: {why}", caller.ip());
        if let Some(left_out) = self.refusal_log.should_log(&text) {
            tracing::warn!(left_out, "refused a connection to the peer URL, from {text}");
        }
    }

    /// Adds etcd's line for a caller that expects another member here, unless it was logged recently.
    pub(super) fn log_mismatch(&self, expected: MemberId) {
        if self.refusal_log.should_log("ID mismatch").is_some() {
            crate::compat::etcd_lines::member_mismatch(self.me.member, expected);
        }
    }

    /// Waits until all queued messages are sent. Members without a connection are skipped.
    pub(super) async fn finish(&self) {
        let targets = std::mem::take(&mut *self.targets.borrow_mut());
        for (_, dialed) in targets {
            let Some(task) = dialed.task else { continue };
            if dialed.target.connected.get() {
                let _ = task.await;
            } else {
                task.abort();
            }
        }
    }
}

/// The target counts as connected while this value exists.
pub(super) struct Connected<'a>(&'a Target, &'a Roster);

impl Target {
    pub(super) fn connect<'a>(&'a self, roster: &'a Roster) -> Connected<'a> {
        self.connected.set(true);
        roster.metrics.peers.connected(roster.me.member, self.member);
        Connected(self, roster)
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        // Otherwise the member was removed, and has no metrics any more.
        if !self.0.connected.take() {
            return;
        }
        self.1.metrics.peers.lost(self.1.me.member, self.0.member);
    }
}

/// Refuses a process whose start is not newer than one that was seen before. A directory counts its starts and is locked while a process
/// uses it, so the two processes use different copies of the directory.
fn superseded(member: MemberId, incarnation: u64, newer: u64) -> pb::Refusal {
    let why = format!(
        "this process of member {member} (start {incarnation} of its directory) is out of date: another one (start \
         {newer}) was connected. The directory was lost and began empty, or was restored from an old copy, or two \
         processes used copies of it. Use the directory of the other process. If it is lost, remove the member and \
         add it again"
    );
    pb::Refusal { why, for_good: true, unless_led: false, other_cluster: false }
}

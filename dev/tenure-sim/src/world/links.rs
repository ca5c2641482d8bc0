//! Connections between members. Each member has one to each other member, on which it sends its messages. Messages arrive in order. If the
//! connection breaks, all messages on their way are lost.

use std::collections::VecDeque;

use tenure_replica::message::Message;

use super::*;

/// The network of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Network {
    /// The typical delay of a message.
    pub delay: u64,
}

pub(crate) struct Links {
    network: Network,
    all: BTreeMap<LinkId, Link>,
    /// Messages currently take so many times as long.
    pub(super) slowness: u64,
    /// Until then, slow messages from an earlier fault may still arrive.
    late_until: u64,
    /// Members to which nobody can connect, and until when.
    undialed: BTreeMap<u64, u64>,
}

pub(super) struct Link {
    /// Increased for each new connection. Events of earlier ones are ignored.
    epoch: u64,
    state: LinkState,
    /// The sender has not yet learned that the connection is broken.
    believed: bool,
    /// Messages with their arrival times.
    queue: VecDeque<(u64, Message)>,
    /// No messages arrive before this time.
    pub(super) blocked_until: u64,
    pause: u64,
    /// The receiver connected to this member, which does not know it as a member. A member that has not caught up must answer anyway.
    to_unknown_member: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    /// No connection is needed.
    Closed,
    Dialing,
    Up,
    /// The connection is broken, and the sender does not know it yet. It learns this from the other end, or because there is no response.
    Broken,
    Silent,
}

const PAUSE_MIN: u64 = 50 * MS;
/// The longest delay. Longer ones would break the connection, which is a separate fault. It also limits how long slow messages arrive after
/// the fault.
const DELAY_MAX: u64 = SEC;

impl Links {
    pub(super) fn new(network: Network) -> Links {
        Links { network, all: BTreeMap::new(), slowness: 1, late_until: 0, undialed: BTreeMap::new() }
    }

    pub(super) fn be_swift(&mut self, h: u64) {
        if self.slowness > 1 {
            self.slowness = 1;
            self.late_until = h + DELAY_MAX;
        }
    }

    pub(super) fn are_swift(&self, h: u64) -> bool {
        self.slowness == 1 && h >= self.late_until
    }

    fn delay(&self, rng: &mut Rng) -> u64 {
        rng.latency(self.network.delay * self.slowness).min(DELAY_MAX)
    }

    pub(super) fn is_blocked(&self, h: u64, from: u64, to: u64) -> bool {
        self.all.get(&(from, to)).is_some_and(|link| h < link.blocked_until)
    }

    fn is_undialed(&self, h: u64, member: u64) -> bool {
        self.undialed.get(&member).is_some_and(|until| h < *until)
    }

    /// Whether messages arrive in both directions.
    pub(super) fn both_ways(&self, h: u64, a: u64, b: u64) -> bool {
        let is_up = |id: LinkId| {
            self.all.get(&id).is_some_and(|link| link.state == LinkState::Up && h >= link.blocked_until)
        };
        is_up((a, b)) && is_up((b, a))
    }

    /// A description for `World::explain`.
    pub(super) fn describe(&self, h: u64, from: u64, to: u64) -> String {
        match self.all.get(&(from, to)) {
            None => "never".to_owned(),
            Some(link) if h < link.blocked_until => {
                format!("{:?}, blocked until {}", link.state, link.blocked_until)
            }
            Some(link) => format!("{:?}", link.state),
        }
    }

    fn link(&mut self, id: LinkId) -> &mut Link {
        self.all.entry(id).or_insert(Link {
            epoch: 0,
            state: LinkState::Closed,
            believed: false,
            queue: VecDeque::new(),
            blocked_until: 0,
            pause: PAUSE_MIN,
            to_unknown_member: false,
        })
    }
}

impl World {
    /// A new process has no connections. If it joins a cluster, it knows the addresses of the other members.
    pub(super) fn links_at_start(&mut self, id: u64) {
        let known = self.member(id).joins.clone();
        for (_, link) in self.links.all.range_mut((id, 0)..=(id, u64::MAX)) {
            link.epoch += 1;
            link.state = LinkState::Closed;
            link.believed = false;
            link.queue.clear();
        }
        self.link_to(id, known);
    }

    /// Connects to exactly these members.
    pub(super) fn link_to(&mut self, id: u64, others: Vec<u64>) {
        if others.is_empty() && !self.member(id).joins.is_empty() {
            return;
        }
        let ids: Vec<LinkId> =
            self.links.all.range((id, 0)..=(id, u64::MAX)).map(|(link, _)| *link).collect();
        for link_id in ids.into_iter().filter(|(_, to)| !others.contains(to)) {
            let removed = self.removed_for(id, link_id.1);
            let link = self.links.link(link_id);
            if link.to_unknown_member && !removed {
                continue;
            }
            link.epoch += 1;
            link.state = LinkState::Closed;
            link.believed = false;
            link.queue.clear();
            // A removed member's connection is closed too. The member learns of its removal when it connects again.
            let noticed = self.h + self.links.delay(&mut self.rng);
            self.break_link((link_id.1, id), noticed, false);
        }
        for to in others {
            self.links.link((id, to)).to_unknown_member = false;
            if self.links.link((id, to)).state == LinkState::Closed {
                self.dial((id, to), 0);
            }
        }
    }

    fn dial(&mut self, id: LinkId, pause: u64) {
        let h = self.h;
        let delay = 2 * self.links.delay(&mut self.rng);
        let timeout = self.history.election_timeout;
        let (from, to) = id;
        let blocked =
            self.links.is_blocked(h + pause, from, to) || self.links.is_blocked(h + pause, to, from);
        let silent = self.members.get(&to).is_none_or(|member| {
            member.process.is_none() && member.off
                || member.process.is_some() && h + pause < member.paused_until
        });
        let link = self.links.link(id);
        link.epoch += 1;
        link.state = LinkState::Dialing;
        let epoch = link.epoch;
        let at = h + pause + if blocked || silent { timeout } else { delay };
        self.push(at, Event::Dialed(id, epoch));
    }

    /// An attempt to connect ends.
    pub(super) fn dialed(&mut self, id: LinkId, epoch: u64) {
        let h = self.h;
        let (from, to) = id;
        if self.links.link(id).epoch != epoch || self.member(from).process.is_none() {
            return;
        }
        if h < self.member(from).paused_until {
            let Member { paused_until, socket_lag, .. } = *self.member(from);
            return self.push(paused_until + socket_lag, Event::Dialed(id, epoch));
        }
        let blocked = self.links.is_blocked(h, from, to) || self.links.is_blocked(h, to, from);
        let there = self.members.get(&to).is_some_and(|member| member.process.is_some());
        let awake = self.members.get(&to).is_some_and(|member| h >= member.paused_until);
        let off = self.members.get(&to).is_none_or(|member| member.off);
        let knows_removed = there && self.removed_for(to, from);
        let link = self.links.link(id);
        let believed = std::mem::take(&mut link.believed);
        let undialed = self.links.is_undialed(h, to);
        // If the receiver has a connection to the sender, the sender asks it there to call back.
        let reached = !undialed || self.links.link((to, from)).state == LinkState::Up;
        let connected = !blocked && there && awake && reached;
        let refused = !blocked && !there && !off && !undialed;
        if knows_removed && connected {
            return self.halted(from, Halt::Removed);
        }
        if believed {
            self.tell_network(from, Input::PeerLost { member: MemberId(to), refused });
        }
        let link = self.links.link(id);
        if connected {
            link.epoch += 1;
            link.state = LinkState::Up;
            link.believed = true;
            link.pause = PAUSE_MIN;
            link.queue.clear();
            let (entry_format, holds_formats) = self.announcement(to);
            self.tell_network(
                from,
                Input::PeerConnected { member: MemberId(to), entry_format, holds_formats },
            );
            let back = self.links.link((to, from));
            if back.state == LinkState::Closed {
                back.to_unknown_member = true;
                self.dial((to, from), 0);
            } else if back.state == LinkState::Dialing && self.links.is_undialed(h, from) {
                self.dial((to, from), 0);
            }
        } else {
            let pause = link.pause;
            link.pause = (2 * pause).min(self.history.election_timeout.max(PAUSE_MIN));
            let pause = pause / 2 + self.rng.below(pause / 2 + 1);
            self.dial(id, pause);
        }
    }

    /// Whether member `at` knows that `member` was removed.
    fn removed_for(&self, at: u64, member: u64) -> bool {
        let Some(process) = self.members.get(&at).and_then(|member| member.process.as_ref()) else {
            return false;
        };
        process.replica.state().was_removed(MemberId(member))
    }

    /// Sends an input from the network to the main loop.
    pub(super) fn tell_network(&mut self, id: u64, input: Input) {
        self.push_inside(id, self.h, Inside::Input(Box::new(input)));
    }

    pub(super) fn send_message(&mut self, from: u64, to: u64, message: Message) {
        let at = self.h + self.links.delay(&mut self.rng);
        let message = Message::decode(message.encode()).expect("what a member sends can be read");
        let link = self.links.link((from, to));
        if link.state != LinkState::Up {
            return;
        }
        let at = at.max(link.blocked_until).max(link.queue.back().map_or(0, |(last, _)| *last));
        link.queue.push_back((at, message));
        let epoch = link.epoch;
        self.push(at, Event::Deliver((from, to), epoch));
    }

    pub(super) fn deliver(&mut self, id: LinkId, epoch: u64) {
        let h = self.h;
        let (from, to) = id;
        let Member { paused_until, socket_lag, .. } = *self.member(to);
        let link = self.links.link(id);
        if link.epoch != epoch || link.state != LinkState::Up {
            return;
        }
        let held_until = if h < paused_until {
            paused_until + (from.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ paused_until) % socket_lag
        } else {
            link.blocked_until
        };
        if h < held_until {
            return self.push(held_until, Event::Deliver(id, epoch));
        }
        let Some((_, message)) = link.queue.pop_front() else { return };
        if self.removed_for(to, from) {
            return;
        }
        self.input(to, Input::Peer { from: MemberId(from), message });
    }

    /// Breaks all connections to a member. Nobody can connect to it until `until`.
    pub(super) fn undial(&mut self, id: u64, until: u64) {
        self.links.undialed.insert(id, until);
        for from in self.living().into_iter().filter(|from| *from != id) {
            let noticed = self.h + self.links.delay(&mut self.rng);
            self.break_link((from, id), noticed, false);
        }
    }

    /// Breaks a connection. Its messages are lost at once. The sender notices it later.
    pub(super) fn break_link(&mut self, id: LinkId, noticed: u64, silent: bool) {
        let link = self.links.link(id);
        if link.state != LinkState::Up {
            return;
        }
        link.epoch += 1;
        link.state = if silent { LinkState::Silent } else { LinkState::Broken };
        link.queue.clear();
        let epoch = link.epoch;
        self.push(noticed, Event::Noticed(id, epoch));
    }

    pub(super) fn noticed(&mut self, id: LinkId, epoch: u64) {
        let link = self.links.link(id);
        if link.epoch != epoch {
            return;
        }
        if link.state == LinkState::Silent {
            link.believed = false;
            self.tell_network(id.0, Input::PeerLost { member: MemberId(id.1), refused: false });
            let pause = PAUSE_MIN / 2 + self.rng.below(PAUSE_MIN / 2);
            self.dial(id, pause);
        } else {
            // A new attempt to connect shows whether the other process is down.
            self.dial(id, 0);
        }
    }

    /// The process of a member has ended. `off`: its machine has no power.
    pub(super) fn links_at_end(&mut self, id: u64, off: bool) {
        let h = self.h;
        let ids: Vec<LinkId> = self.links.all.keys().copied().collect();
        for (from, to) in ids {
            if from == id {
                let link = self.links.link((from, to));
                link.epoch += 1;
                link.state = LinkState::Closed;
                link.believed = false;
                link.queue.clear();
            } else if to == id {
                let noticed =
                    if off { self.history.election_timeout } else { self.links.delay(&mut self.rng) };
                self.break_link((from, to), h + noticed, off);
            }
        }
    }

    /// Blocks messages from one member to another. Connections break if they are blocked for too long.
    pub(super) fn block(&mut self, from: u64, to: u64, until: u64) {
        let h = self.h;
        let timeout = self.history.election_timeout;
        let link = self.links.link((from, to));
        link.blocked_until = link.blocked_until.max(until);
        if until > h + timeout {
            // Messages on their way wait until the end, or are lost with the connection. Messages in the other direction arrive, but their
            // acknowledgements do not.
            self.break_link((from, to), h + timeout, true);
            let still_up = self.links.link((to, from)).epoch;
            self.push(h + timeout, Event::Unanswered((to, from), still_up));
        }
    }

    /// Breaks a connection on which nothing was acknowledged for too long.
    pub(super) fn unanswered(&mut self, id: LinkId, epoch: u64) {
        if self.links.link(id).epoch == epoch {
            self.break_link(id, self.h, true);
        }
    }
}

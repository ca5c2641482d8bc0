//! Connections between clients and members.

use tenure_replica::input::Pace;
use tenure_state::ids::Revision;

use super::*;
use crate::history::renewal_id;

impl World {
    pub(super) fn disconnect(&mut self, client: usize) {
        if !self.clients[client].connected {
            return;
        }
        let connection = self.clients[client].connection;
        let member = self.clients[client].member;
        self.clients[client].connected = false;
        self.clients[client].connection = self.draw_connection();
        // For a moment, requests on their way still arrive. Responses do not.
        let cut = self.h + self.rng.below(2 * MS);
        self.clients[client].cut = (connection, cut);
        let noticed = self.h + self.rng.latency(5 * MS);
        self.push(noticed, Event::Broken(client, connection));
        // The server notices it too and closes the streams of the connection.
        let streams: Vec<StreamId> = self
            .streams
            .iter()
            .filter(|(_, (reader, over, _))| *reader == client && *over == connection)
            .map(|(stream, _)| *stream)
            .collect();
        for stream in streams {
            self.streams.remove(&stream);
            self.push_inside(member, cut, Inside::Close(stream));
        }
    }

    pub(super) fn broken(&mut self, client: usize, connection: u64) {
        let h = self.h;
        let open: Vec<usize> = self.clients[client].open_ops.clone();
        for op in open {
            let op_ref = &mut self.history.ops[op];
            if op_ref.connection == connection && op_ref.recv.is_none() {
                op_ref.recv = Some(h);
                op_ref.abandoned = true;
                workload::answered(self, client, op);
            }
        }
        workload::broken(self, client);
        let back = h + self.rng.latency(30 * MS);
        self.push(back, Event::Reconnect(client));
    }

    pub(super) fn reconnect(&mut self, client: usize) {
        let cut_off_until = self.clients[client].cut_off_until;
        if self.h < cut_off_until {
            return self.push(cut_off_until, Event::Reconnect(client));
        }
        if !self.clients[client].pinned && self.rng.chance(600) {
            self.clients[client].member = self.draw_member();
        }
        self.clients[client].connected = true;
        workload::reconnected(self, client);
    }

    /// If a response is missing, or says that the member has no leader or timed out, some clients connect to another member.
    pub(super) fn try_another(&mut self, client: usize, op: usize) {
        use Failure::{LeaderChanged, NoLeader, Stopped, TimedOut};
        let told = self.history.ops[op].answer.as_ref().map(|(_, answer)| answer.as_ref().err());
        let unhelpful = match told {
            None => true,
            Some(failure) => matches!(failure, Some(NoLeader | LeaderChanged | TimedOut | Stopped)),
        };
        let connection = self.history.ops[op].connection;
        if unhelpful
            && self.history.is_cluster
            && !self.clients[client].pinned
            && self.clients[client].connection == connection
            && self.rng.chance(600)
        {
            self.disconnect(client);
        }
    }

    /// Sends a message on the client's connection. Messages arrive in order.
    pub(super) fn send(&mut self, client: usize, input: Input) {
        let input = match &input {
            // Like the server, which looks for this one.
            Input::Watch { request: WatchInput::Close, .. } => input,
            _ => Input::of(self.history.user_of(client).map(Into::into), input),
        };
        let span = self.rng.latency(200_000);
        let from = &mut self.clients[client];
        let at = (self.h + span).max(from.sent_until + 1);
        from.sent_until = at;
        let connection = from.connection;
        let member = from.member;
        self.push(at, Event::Arrive(Box::new(Arriving { client, member, connection, input })));
    }

    pub(super) fn arrive(&mut self, arriving: Arriving) {
        let client = &self.clients[arriving.client];
        let (over, cut) = client.cut;
        if arriving.connection == over && self.h >= cut {
            return;
        }
        if arriving.connection != client.connection && arriving.connection != over {
            return;
        }
        let h = self.h;
        let member = self.member(arriving.member);
        if h < member.paused_until {
            // All messages of a client have the same delay, so they stay in order.
            let lag = (arriving.connection.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ member.paused_until)
                % member.socket_lag;
            let at = member.paused_until + lag;
            self.push(at, Event::Arrive(Box::new(arriving)));
        } else if member.process.is_some() && !member.lost {
            self.input(arriving.member, arriving.input);
        } else {
            let client = arriving.client;
            self.disconnect(client);
        }
    }

    pub(super) fn answer(&mut self, ticket: Ticket, header: Header, mut answer: Result<Answer, Failure>) {
        let op = ticket.0 as usize;
        if let Ok(Answer::Renewed(renewed)) = &mut answer {
            // Like the server, which hides renewal IDs.
            for renewed in
                renewed.iter_mut().filter(|renewed| self.holder_only.contains(&renewal_id(renewed.id)))
            {
                renewed.id = renewal_id(renewed.id);
            }
        }
        self.trace.event(self.h, "answer", ticket.0);
        self.trace.number(header.revision.0 as u64);
        self.trace.number(u64::from(answer.is_ok()));
        let client = self.history.ops[op].client;
        let connection = self.history.ops[op].connection;
        self.send_back(client, connection, Told::Answer(op, header, answer));
    }

    pub(super) fn watch_output(&mut self, stream: StreamId, output: WatchOutput) {
        self.trace.event(self.h, "watch", stream.0);
        if let Some((client, connection, watch)) = self.streams.get(&stream).copied() {
            self.send_back(client, connection, Told::Watch(watch, output));
        }
    }

    pub(super) fn send_back(&mut self, client: usize, connection: u64, told: Told) {
        if self.clients[client].connection != connection || !self.clients[client].connected {
            return;
        }
        let span = self.rng.latency(200_000);
        let to = &mut self.clients[client];
        let at = (self.h + span).max(to.told_until + 1);
        to.told_until = at;
        self.push(at, Event::Tell(client, connection, Box::new(told)));
    }

    pub(super) fn tell(&mut self, client: usize, connection: u64, told: Told) {
        if self.clients[client].connection != connection || !self.clients[client].connected {
            return;
        }
        match told {
            Told::Answer(op, header, answer) => {
                if self.history.ops[op].recv.is_some() {
                    return;
                }
                self.last_header = self.last_header.max(header.revision.0);
                self.history.ops[op].recv = Some(self.h);
                self.history.ops[op].answer = Some((header, answer));
                workload::answered(self, client, op);
                self.try_another(client, op);
            }
            // The client ignores messages for watches that it has cancelled.
            Told::Watch(watch, _) if self.history.watches[watch].over.is_some() => {}
            Told::Watch(watch, output) => {
                let seen = match &output {
                    WatchOutput::Created { revision, .. } => Seen::Created { revision: revision.0 },
                    WatchOutput::Refused { .. } => Seen::Refused,
                    WatchOutput::Cancelled { .. } => Seen::Cancelled,
                    WatchOutput::Forbidden { .. } => Seen::Forbidden,
                    WatchOutput::Compacted { compacted, .. } => Seen::Compacted { revision: compacted.0 },
                    WatchOutput::Events { revision, batch, .. } => {
                        Seen::Events { revision: revision.0, events: batch.events.clone() }
                    }
                    WatchOutput::Progress { id, revision } => {
                        Seen::Progress { revision: revision.0, whole_stream: *id < 0 }
                    }
                };
                self.history.watches[watch].seen.push((self.h, seen));
                workload::watched(self, client, watch, output);
            }
        }
    }

    /// Sends a request. `None` if there is no connection.
    pub(crate) fn ask(&mut self, client: usize, ask: Ask, nth: u32, timeout: u64) -> Option<usize> {
        if !self.clients[client].connected {
            return None;
        }
        let op = self.history.ops.len();
        let ticket = Ticket(op as u64);
        let pace = Pace::arbitrary(if self.has_stated_delays { ticket.0 } else { ticket.0 % 6 });
        let renew = |ids| Input::Renew { ticket, ids, pace, only_exceptions: false };
        let input = match ask.clone() {
            Ask::Write(write) => Input::Write { ticket, write },
            Ask::Read(read, consistency) => Input::Read { ticket, read, consistency },
            Ask::Renew(ids) => {
                let is_holder_only = |id| self.holder_only.contains(&id);
                renew(
                    ids.into_iter().map(|id| if is_holder_only(id) { renewal_id(id) } else { id }).collect(),
                )
            }
            Ask::RenewWithoutSecret(id) => renew(vec![id]),
            Ask::Confirm(id, revision) => {
                Input::Confirm { ticket, renewal_id: renewal_id(id), revision: Revision(revision) }
            }
            Ask::MoveLeader(to) => Input::MoveLeader { ticket, to },
        };
        let connection = self.clients[client].connection;
        self.history.ops.push(Op {
            client,
            member: self.clients[client].member,
            connection,
            ask,
            nth,
            send: self.h,
            recv: None,
            answer: None,
            abandoned: false,
        });
        self.clients[client].open_ops.push(op);
        self.send(client, input);
        self.push(self.h + timeout, Event::Timeout(client, op));
        Some(op)
    }

    /// Opens a stream with one watch. `None` if there is no connection.
    pub(crate) fn watch(&mut self, client: usize, watch: crate::history::Watch) -> Option<(StreamId, usize)> {
        if !self.clients[client].connected {
            return None;
        }
        let stream = StreamId(self.next_stream);
        self.next_stream += 1;
        let index = self.history.watches.len();
        let create = watch.create.clone();
        self.history.watches.push(watch);
        let connection = self.clients[client].connection;
        self.streams.insert(stream, (client, connection, index));
        self.send(client, Input::Watch { stream, request: WatchInput::Create(create) });
        Some((stream, index))
    }

    pub(crate) fn watch_request(&mut self, client: usize, stream: StreamId, request: WatchInput) {
        if self.clients[client].connected && self.streams.contains_key(&stream) {
            if matches!(request, WatchInput::Close) {
                self.streams.remove(&stream);
            }
            self.send(client, Input::Watch { stream, request });
        }
    }
}

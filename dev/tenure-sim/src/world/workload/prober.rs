//! Checks after all faults that a watch, a put, a grant and an expiry happen in time, one after the other.

use bytes::Bytes;
use tenure_replica::effect::WatchOutput;
use tenure_replica::ids::StreamId;
use tenure_replica::input::{WatchCreate, WatchInput};
use tenure_state::command::{Put, PutLease, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::{Cx, RETRY};
use crate::clock::{MS, SEC};
use crate::history::{Ask, Finding, Watch};

/// The time for a start and replaying the log.
const SETTLED: u64 = 4 * SEC;
const ANSWERED: u64 = 2 * SEC;
/// The time for the TTL, the next lease step and its commit.
const EXPIRED: u64 = 3 * SEC;

#[derive(Default)]
pub struct Prober {
    step: usize,
    since: u64,
    waiting: Option<usize>,
    /// The number of attempts. A failed grant may have been executed, and its lease may have expired.
    grants: i64,
    stream: Option<StreamId>,
    seen: Vec<bool>,
    done: bool,
}

const STEPS: [(&str, u64); 5] = [
    ("the member settles", SETTLED),
    ("a grant is answered", ANSWERED),
    ("a put is answered", ANSWERED),
    ("a watch sees the put", ANSWERED),
    ("the lease ends, and the watch sees it", EXPIRED),
];

/// The key of this prober.
fn key(cx: &Cx<'_>) -> Bytes {
    format!("probe{}", cx.client).into()
}

impl Prober {
    fn pass(&mut self, cx: &mut Cx<'_>) {
        self.step += 1;
        self.since = cx.world.h;
        self.done = self.step == STEPS.len();
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if self.done || cx.world.is_removed(cx.member()) {
            return;
        }
        if self.since == 0 {
            self.since = cx.world.h;
        }
        let (what, limit) = STEPS[self.step];
        if self.step > 0 && cx.world.h > self.since + limit {
            self.done = true;
            let what = format!("{what}, through member {:x}", cx.member());
            if cx.world.trace.verbose {
                cx.world.explain(cx.client);
            }
            cx.world.history.findings.push(Finding::Stuck { what });
            return;
        }
        if self.stream.is_none() {
            let range = KeyRange::One(key(cx));
            let create = WatchCreate {
                id: 0,
                range,
                start: 0,
                puts: true,
                deletes: true,
                prev: false,
                progress: false,
            };
            let watch = Watch {
                client: cx.client,
                create,
                sent: cx.world.h,
                seen: Vec::new(),
                resumes: None,
                keeps_up: true,
                over: None,
            };
            self.stream = cx.world.watch(cx.client, watch).map(|(stream, _)| stream);
        }
        if self.step == 0 && cx.world.h > self.since + SETTLED {
            self.pass(cx);
        }
        if self.waiting.is_none() && self.stream.is_some() {
            let id = |nth| LeaseId(0x7072_6f62_6500_0000 + ((cx.client as i64) << 12) + nth);
            match self.step {
                1 => {
                    self.grants += 1;
                    let id = id(self.grants);
                    let grant = Write::grant(id, Nanos(SEC));
                    self.waiting = cx.ask_for(Ask::Write(grant), 1);
                }
                2 => {
                    let id = id(self.grants);
                    let value = Some(cx.value());
                    let put = Put { key: key(cx), value, lease: PutLease::Set(id), prev: false };
                    self.waiting = cx.ask(Ask::Write(Write::put(put)));
                }
                3 if self.seen.first() == Some(&true) => self.pass(cx),
                4 if self.seen.get(1) == Some(&false) => self.pass(cx),
                _ => {}
            }
        }
        cx.sleep(RETRY + MS);
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take() == Some(op) && cx.op(op).ok().is_some() {
            self.pass(cx);
        }
    }

    pub fn broken(&mut self, cx: &mut Cx<'_>) {
        self.stream = None;
        let open = cx.world.history.watches.iter_mut().filter(|watch| watch.client == cx.client);
        open.for_each(|watch| {
            watch.over.get_or_insert(cx.world.h);
        });
    }

    pub fn watched(&mut self, cx: &mut Cx<'_>, output: WatchOutput) {
        // A member that has not caught up may receive a snapshot, which cancels the watch.
        if matches!(output, WatchOutput::Compacted { .. }) {
            return self.broken(cx);
        }
        if let WatchOutput::Events { id, batch, bytes, .. } = output {
            if let Some(stream) = self.stream {
                cx.world.watch_request(cx.client, stream, WatchInput::Credit { id, bytes });
            }
            self.seen.extend(batch.events.iter().map(|event| !event.record.is_tombstone()));
        }
    }
}

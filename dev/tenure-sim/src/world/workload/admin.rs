//! A client that gives users permissions and takes them away, and clients that read and write with and without them.

use bytes::Bytes;
use tenure_replica::effect::{Answer, Failure, WatchOutput};
use tenure_replica::ids::StreamId;
use tenure_replica::input::{Consistency, Read, WatchCreate, WatchInput};
use tenure_state::applied::Reply;
use tenure_state::command::{
    Access, AuthChange, LeaseDetails, LeaseTerms, NewLease, Op, Put, PutLease, Range, Renewal, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::{Cx, RETRY};
use crate::clock::{MS, SEC};
use crate::history::{Ask, Right, Watch};

/// The users who need permissions.
pub const USERS: [&str; 2] = ["ann", "bob"];

/// How many of the last permissions, and how many reserved leases, users try to use.
const TRIED: usize = 4;

/// How many requests of an author can be open. Otherwise, slow disks would fall further and further behind, and still be busy long after all
/// faults.
const OPEN_MAX: usize = 8;

/// Each permission has a role and keys of its own. If the outcome of a request is unknown, it is repeated until it is known.
#[derive(Default)]
pub struct Admin {
    /// How many requests for the last permission are done. 0: the next one is for a new permission.
    step: usize,
    waiting: Option<usize>,
    /// The outcome of a request for this permission was unknown. The request may still be executed at any time.
    is_unsure: bool,
}

impl Admin {
    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if self.waiting.is_some() || cx.is_over() {
            return;
        }
        let h = cx.world.h;
        if self.step == 0 {
            let user = *cx.rng().pick(&USERS);
            let number = cx.world.history.rights.len();
            let start = format!("p{number}/").into();
            let end = format!("p{number}0").into();
            let range = KeyRange::Span { start, end };
            cx.world.history.rights.push(Right {
                user,
                range,
                from: None,
                given: None,
                ending: None,
                until: None,
            });
            self.step = 1;
        }
        let number = cx.world.history.rights.len() - 1;
        let right = cx.world.history.rights.last_mut().expect("one was just added");
        let role = format!("r{number}");
        let change = match self.step {
            1 => AuthChange::AddRole { name: role },
            2 => AuthChange::GrantPermission { role, range: right.range.clone(), access: Access::ReadWrite },
            3 => {
                right.from.get_or_insert(h);
                AuthChange::GrantRole { user: right.user.to_owned(), role }
            }
            _ => {
                right.ending.get_or_insert(h);
                AuthChange::DeleteRole { name: role }
            }
        };
        self.waiting = cx.ask(Ask::Write(Write::Auth(change)));
        if self.waiting.is_none() {
            cx.sleep(RETRY);
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        let h = cx.world.h;
        let revision = match &cx.op(op).answer {
            Some((_, Ok(Answer::Applied(Reply::Auth { revision })))) => Some(revision.0),
            // An earlier request did it.
            Some((_, Err(Failure::Refused(Refusal::RoleExists | Refusal::RoleNotFound)))) => None,
            _ => {
                self.is_unsure |= cx.op(op).is_unknown();
                return cx.sleep(RETRY);
            }
        };
        let right = cx.world.history.rights.last_mut().expect("the request was about one");
        let pause = match self.step {
            3 => {
                right.given = Some(h);
                cx.world.rng.between(20 * MS, 900 * MS)
            }
            4 => {
                right.until = revision.filter(|_| !self.is_unsure);
                *self = Admin::default();
                return cx.sleep(MS);
            }
            _ => MS,
        };
        self.step += 1;
        cx.sleep(pause);
    }
}

/// A user who writes, reads and watches keys of the last permissions, and renews and revokes reserved leases, whoever they belong to.
pub struct Author {
    /// The time between two requests.
    pace: u64,
    watch: Option<(StreamId, usize)>,
}

impl Author {
    pub fn new(pace: u64) -> Author {
        Author { pace, watch: None }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if cx.is_over() {
            return;
        }
        let open = cx.world.clients[cx.client].open_ops.len();
        if open < OPEN_MAX
            && let Some(ask) = draw(cx)
        {
            // The ID of a lease is granted only once.
            cx.ask_for(ask, 1);
        }
        if self.watch.is_none() && cx.rng().chance(100) {
            self.watch = open_watch(cx);
        }
        let pace = cx.world.rng.wait(self.pace).max(MS);
        cx.sleep(pace);
    }

    pub fn broken(&mut self, cx: &mut Cx<'_>) {
        if let Some((_, watch)) = self.watch.take() {
            cx.world.history.watches[watch].over.get_or_insert(cx.world.h);
        }
    }

    pub fn watched(&mut self, cx: &mut Cx<'_>, watch: usize, output: WatchOutput) {
        let Some((stream, _)) = self.watch.filter(|(_, open)| *open == watch) else { return };
        match output {
            WatchOutput::Events { id, bytes, .. } => {
                cx.world.watch_request(cx.client, stream, WatchInput::Credit { id, bytes });
            }
            WatchOutput::Refused { .. } | WatchOutput::Forbidden { .. } => {
                cx.world.watch_request(cx.client, stream, WatchInput::Close);
                self.broken(cx);
            }
            _ => {}
        }
    }
}

/// One of the keys of the last permissions.
fn some_key(cx: &mut Cx<'_>) -> Option<Bytes> {
    let count = cx.world.history.rights.len();
    let number = count.checked_sub(1 + cx.rng().below(TRIED as u64) as usize)?;
    Some(format!("p{number}/{}", cx.rng().below(3)).into())
}

fn open_watch(cx: &mut Cx<'_>) -> Option<(StreamId, usize)> {
    let create = WatchCreate {
        id: 0,
        range: KeyRange::One(some_key(cx)?),
        start: cx.rng().below(2) as i64,
        puts: true,
        deletes: true,
        prev: false,
        progress: false,
    };
    let client = cx.client;
    let sent = cx.world.h;
    let watch = Watch { client, create, sent, seen: Vec::new(), resumes: None, keeps_up: true, over: None };
    cx.world.watch(client, watch)
}

/// Grants a reserved lease, or renews or revokes one of any user.
fn draw_for_reserved(cx: &mut Cx<'_>) -> Write {
    let leases = cx.world.history.leases.iter();
    let living: Vec<LeaseId> = leases
        .filter(|(_, lease)| lease.details.reserved && lease.end.is_none())
        .map(|(life, _)| life.id)
        .collect();
    let rng = cx.rng();
    let ttl = Nanos(rng.between(200 * MS, 2 * SEC));
    if living.len() < TRIED {
        let terms = LeaseTerms::new(LeaseId((rng.next() >> 1).max(1) as i64), ttl);
        let details = LeaseDetails { reserved: true, ..LeaseDetails::default() };
        return Write::grant_all(vec![NewLease::new(terms.with(details))]);
    }
    let ids = vec![*rng.pick(&living)];
    if rng.chance(300) {
        Write::RevokeAll { ids, reason: String::new() }
    } else {
        Write::renew(Renewal { ids, ttl: Some(ttl), at_least: Nanos::ZERO })
    }
}

fn draw(cx: &mut Cx<'_>) -> Option<Ask> {
    if cx.rng().chance(50) {
        return Some(Ask::Write(draw_for_reserved(cx)));
    }
    let key = some_key(cx)?;
    if cx.rng().chance(300) {
        let range = Range::plain(KeyRange::One(key));
        let consistency =
            if cx.rng().chance(500) { Consistency::Linearizable } else { Consistency::Serializable };
        return Some(Ask::Read(Read::Range(range), consistency));
    }
    let put = Put { key, value: Some(cx.value()), lease: PutLease::Set(LeaseId::NONE), prev: false };
    Some(Ask::Write(if cx.rng().chance(500) {
        Write::put(put)
    } else {
        Write::txn(Txn { success: vec![Op::Put(put)], ..Txn::default() })
    }))
}

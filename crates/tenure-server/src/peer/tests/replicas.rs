//! Three replicas that communicate over real sockets. These tests check that connections and replicas work together. The disks are
//! simulated and never fail.

use tenure_replica::effect::Status;
use tenure_replica::ids::Ticket;
use tenure_replica::input::Consistency;
use tenure_replica::{Config, Effect, Replica, Start};
use tenure_state::command::{Put, PutLease, Range};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::*;
use crate::clock::Monotonic;
use crate::driver::handle::Handle;

struct Running {
    id: u64,
    handle: Handle,
    to_loop: Sender<ToLoop>,
    thread: JoinHandle<()>,
}

impl Running {
    fn start(id: u64, listener: TcpListener, members: Vec<Member>, incarnation: u64) -> Running {
        listener.set_nonblocking(true).unwrap();
        let url = members[id as usize - 1].peer_urls[0].clone();
        let me = Me { incarnation, ..me(id, &url) };
        let request_timeout = Nanos(TEST_TIMEOUT.as_nanos() as u64);
        let config = Config { request_timeout, grace: Nanos(0), ..Config::of(me.member, incarnation) };
        let (to_loop, mut inbox) = mailbox();
        let metrics = Arc::new(Metrics::new(me.member, 0, false));
        let peers =
            Peers::start(me, vec![PeerListener { listener, tls: None }], to_loop.clone(), nowhere(), metrics)
                .unwrap();
        let clock = Monotonic::start();
        let replica = Replica::new(config, Start::fresh(members), clock.now());
        let thread = thread::spawn(move || turn(replica, peers, clock, &mut inbox));
        Running { id, handle: Handle::new(to_loop.clone()), to_loop, thread }
    }

    fn stop(self) {
        self.to_loop.send(ToLoop::Stop).unwrap();
        self.thread.join().unwrap();
    }
}

/// A small version of the main loop.
fn turn(mut replica: Replica, mut peers: Peers, clock: Monotonic, inbox: &mut Receiver<ToLoop>) {
    let mut waiting = BTreeMap::new();
    let mut inputs = Vec::new();
    loop {
        let wait = if inputs.is_empty() {
            clock.instant(replica.next_deadline(clock.now())) - clock.instant(clock.now())
        } else {
            Duration::ZERO
        };
        match inbox.recv_timeout(wait) {
            Ok(ToLoop::Ask { ticket: Ticket(ticket), input, answer, .. }) => {
                waiting.insert(ticket, answer);
                inputs.push(input);
            }
            Ok(ToLoop::Tell(input)) => inputs.push(input),
            Ok(ToLoop::FromPeer { inputs: more, .. }) => inputs.extend(more),
            Ok(ToLoop::PeerConnected { member, entry_format, holds_formats, outgoing }) => {
                peers.connected(member, outgoing);
                inputs.push(Input::PeerConnected { member, entry_format, holds_formats });
            }
            Ok(ToLoop::Halt { why, .. }) => panic!("{why}"),
            Ok(ToLoop::Stop) => return peers.stop(),
            Ok(ToLoop::OpenWatch { .. } | ToLoop::Credit { .. }) => unreachable!("nobody watches"),
            Err(_) => {}
        }
        for effect in replica.step(clock.now(), std::mem::take(&mut inputs)) {
            match effect {
                Effect::Append(append) => inputs.push(Input::Appended { batch: append.batch }),
                Effect::Send { to, message } => {
                    peers.send(to, message);
                    peers.flush();
                }
                Effect::Members(members) => peers.members(members),
                Effect::Answer { ticket: Ticket(ticket), header, answer } => {
                    if let Some(waiting) = waiting.remove(&ticket) {
                        let _ = waiting.send(answer.map(|answer| (header, answer)).into());
                    }
                }
                Effect::Halt(why) => panic!("{why}"),
                _ => {}
            }
        }
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, future).await.expect("in time") })
}

fn status(member: &Running) -> Box<Status> {
    block_on(member.handle.status()).expect("a status").1
}

/// The index of the leader that all members agree on.
fn leader(members: &[Running]) -> usize {
    let until = Instant::now() + TEST_TIMEOUT;
    loop {
        let leaders: Vec<u64> = members.iter().map(|member| status(member).leader).collect();
        if leaders[0] != 0
            && leaders.iter().all(|leader| *leader == leaders[0])
            && let Some(place) = members.iter().position(|member| member.id == leaders[0])
        {
            return place;
        }
        assert!(Instant::now() < until, "no leader: {leaders:?}");
        thread::sleep(Duration::from_millis(5));
    }
}

fn put(member: &Running, key: &'static str) {
    let put = Put {
        key: Bytes::from_static(key.as_bytes()),
        value: Some(Bytes::new()),
        lease: PutLease::Set(LeaseId::NONE),
        prev: false,
    };
    let until = Instant::now() + TEST_TIMEOUT;
    // While the leader changes, the outcome of a write may be unknown.
    while let Err(failure) = block_on(member.handle.put(put.clone().validate().unwrap())) {
        assert!(Instant::now() < until, "{failure}");
    }
}

fn sees(member: &Running, key: &'static str) -> bool {
    let range = Range::plain(KeyRange::new(Bytes::from_static(key.as_bytes()), Bytes::new()));
    block_on(async {
        let mut pages = member.handle.range(range, Consistency::Linearizable);
        let (_, page) = pages.next().await.expect("a page");
        assert!(page.count.is_some(), "one key fits into one page");
        page.records.len() == 1
    })
}

#[test]
fn a_replica_that_nobody_can_dial_takes_part() {
    let (listeners, urls): (Vec<_>, Vec<_>) = (0..3).map(|_| listener()).unzip();
    let known = [&*urls[0], &*urls[1], nobody()];
    let voter =
        |id| Member { is_learner: false, client_urls: Vec::new(), ..member(id, known[id as usize - 1]) };
    let members: Vec<Member> = (1..=3).map(voter).collect();
    let running: Vec<_> = listeners
        .into_iter()
        .zip(1..)
        .map(|(listener, id)| Running::start(id, listener, members.clone(), 1))
        .collect();
    leader(&running);
    put(&running[2], "through it");
    assert!(sees(&running[0], "through it") && sees(&running[2], "through it"));
    running.into_iter().for_each(Running::stop);
}

#[test]
fn three_replicas_elect_forward_and_go_on_without_their_leader() {
    let (listeners, urls): (Vec<_>, Vec<_>) = (0..3).map(|_| listener()).unzip();
    let members: Vec<Member> = (1..=3)
        .map(|id| Member { is_learner: false, client_urls: Vec::new(), ..member(id, &urls[id as usize - 1]) })
        .collect();
    let mut running: Vec<_> = listeners
        .into_iter()
        .zip(1..)
        .map(|(listener, id)| Running::start(id, listener, members.clone(), 1))
        .collect();
    let leads = leader(&running);
    let one = (leads + 1) % 3;
    let other = (leads + 2) % 3;
    put(&running[one], "forwarded");
    assert!(sees(&running[other], "forwarded") && sees(&running[leads], "forwarded"));

    let gone = running.remove(leads);
    let gone_id = gone.id;
    gone.stop();
    let stopped = Instant::now();
    let leads = loop {
        let leads = leader(&running);
        if running[leads].id != gone_id {
            break leads;
        }
    };
    println!("another leader after {:?}", stopped.elapsed());
    put(&running[1 - leads], "without it");
    assert!(sees(&running[0], "without it") && sees(&running[1], "forwarded"));
    for member in running {
        member.stop();
    }
}

//! `bench keepalive`: renewals as fast as the server answers. As with real clients, the streams stay open over all
//! rounds. Each has its share of the concurrent renewals. With `--stream-per-renewal`, each renewal replaces its stream.

use std::{cell::RefCell, collections::VecDeque, rc::Rc, time::Duration};

use anyhow::{Result, bail};
use tenure_client::ClientChannel;
use tenure_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, lease_client::LeaseClient};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{
    args, clock,
    progress::Progress,
    report::Figures,
    rounds::{Round, Tally, in_rounds},
    target::Target,
    unary::{Call, fill},
};

/// Grants and revocations are not measured, so they need not be slow if few renewals are in flight.
const GRANTS_IN_FLIGHT_MIN: u32 = 64;

/// One stream of renewals.
pub struct Stream {
    pub requests: mpsc::Sender<LeaseKeepAliveRequest>,
    pub answers: Streaming<LeaseKeepAliveResponse>,
}

impl Stream {
    /// Opens a stream by renewing `first`, because etcd sends nothing, not even headers, before the first response. The
    /// caller still has to read that response. `queue_len_max` limits the number of renewals that are not sent yet.
    pub async fn open(
        client: &mut LeaseClient<ClientChannel>,
        first: i64,
        queue_len_max: usize,
    ) -> Result<Stream> {
        let (requests, receiver) = mpsc::channel(queue_len_max.max(1));
        requests.send(LeaseKeepAliveRequest { id: first }).await?;
        let answers = client.lease_keep_alive(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(Stream { requests, answers })
    }
}

/// A stream that renews its leases in turn, again and again.
struct Renewer {
    client: LeaseClient<ClientChannel>,
    stream_per_renewal: bool,
    stream: Stream,
    leases: std::ops::Range<i64>,
    next: i64,
    window: usize,
    /// Renewals without a response, each with the time when it was sent.
    in_flight: VecDeque<(i64, u64)>,
}

impl Renewer {
    async fn open(
        mut client: LeaseClient<ClientChannel>,
        stream_per_renewal: bool,
        leases: std::ops::Range<i64>,
        window: usize,
    ) -> Result<Renewer> {
        let stream = Stream::open(&mut client, leases.start, window).await?;
        let in_flight = VecDeque::from([(leases.start, clock::now_ns())]);
        let next = leases.start;
        let mut renewer = Renewer { client, stream_per_renewal, stream, leases, next, window, in_flight };
        renewer.answer(&mut Tally::new()).await?;
        Ok(renewer)
    }

    async fn send(&mut self) -> Result<()> {
        let id = self.next;
        self.next = if id + 1 < self.leases.end { id + 1 } else { self.leases.start };
        self.in_flight.push_back((id, clock::now_ns()));
        if self.stream_per_renewal {
            self.stream = Stream::open(&mut self.client, id, 1).await?;
        } else {
            self.stream.requests.send(LeaseKeepAliveRequest { id }).await?;
        }
        Ok(())
    }

    async fn answer(&mut self, tally: &mut Tally) -> Result<()> {
        let Some(answer) = self.stream.answers.message().await? else { bail!("the server ended a stream") };
        let at = self.in_flight.iter().position(|(id, _)| *id == answer.id);
        let Some((_, sent)) = at.and_then(|at| self.in_flight.remove(at)) else {
            bail!("unexpected answer for lease {:x}", answer.id)
        };
        if answer.ttl > 0 {
            tally.done(clock::now_ns() - sent);
        } else {
            tally.failed("a lease was lost");
        }
        Ok(())
    }

    async fn run_round(&mut self, count: u64, until_ns: u64, progress: &Progress) -> Result<Tally> {
        let mut tally = Tally::new();
        let mut sent = 0;
        loop {
            while self.in_flight.len() < self.window && sent < count && clock::now_ns() < until_ns {
                self.send().await?;
                sent += 1;
            }
            if self.in_flight.is_empty() {
                return Ok(tally);
            }
            self.answer(&mut tally).await?;
            progress.add(1);
        }
    }
}

pub async fn run(
    bench: &args::KeepAlive,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let load = &bench.load;
    let streams = if bench.stream_per_renewal { u64::from(load.in_flight) } else { u64::from(bench.streams) };
    let leases = u64::from(bench.leases).max(streams);
    // The TTL is long enough for the rounds of the other server, and short enough that the leases expire soon if this
    // program is killed.
    let grant = Call::Grant { ttl: load.duration * 4 + Duration::from_secs(300) };
    let mut renewers = Vec::new();
    for target in targets {
        progress.say(format!("granting {leases} leases on {}", target.name));
        fill(target, progress, &grant, 0, leases, load.in_flight.max(GRANTS_IN_FLIGHT_MIN)).await?;
        let mut of_target = Vec::new();
        for number in 0..streams {
            let ids = |number: u64| target.first_lease + (leases * number / streams) as i64;
            let window = (load.in_flight as usize / streams as usize).max(1);
            let client = target.lease(number as usize);
            let leases = ids(number)..ids(number + 1);
            let renewer = Renewer::open(client, bench.stream_per_renewal, leases, window).await?;
            of_target.push(Some(renewer));
        }
        renewers.push(RefCell::new(of_target));
    }
    let count = load.total.map_or(u64::MAX, |total| total.div_ceil(u64::from(load.rounds)));
    let round = Round { duration: load.duration / load.rounds, count };
    let measured = in_rounds(
        targets,
        progress,
        load.rounds,
        round,
        async |_, _| Ok(()),
        async |side, round: Round| {
            let until_ns = clock::now_ns() + clock::nanos(round.duration);
            let mut tasks = JoinSet::new();
            for (number, slot) in renewers[side].borrow_mut().iter_mut().enumerate() {
                let mut renewer = slot.take().expect("it was put back after the last round");
                let progress = Rc::clone(progress);
                let count = round.count.div_ceil(streams);
                tasks.spawn_local(async move {
                    let tally = renewer.run_round(count, until_ns, &progress).await;
                    (number, renewer, tally)
                });
            }
            let mut all = Tally::new();
            while let Some(ended) = tasks.join_next().await {
                let (number, renewer, tally) = ended?;
                renewers[side].borrow_mut()[number] = Some(renewer);
                all.add(tally?);
            }
            Ok(all)
        },
    )
    .await?;
    drop(renewers);
    let mut all = Vec::new();
    for (target, measured) in targets.iter().zip(&measured) {
        let mut figures = measured.figures(target)?;
        figures.set("leases", leases as f64);
        all.push(figures);
    }
    if !load.shared.keep {
        for target in targets {
            progress.say(format!("revoking the leases on {}", target.name));
            fill(target, progress, &Call::Revoke, 0, leases, load.in_flight.max(GRANTS_IN_FLIGHT_MIN))
                .await?;
        }
    }
    Ok(all)
}

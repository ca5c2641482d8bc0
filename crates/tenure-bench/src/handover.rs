//! `bench lock --waiters`: many clients wait for the same lock, and each releases it at once. Measures the time from a release until the next
//! one has the lock.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use tenure_client::ClientChannel;
use tenure_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use tenure_proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use tokio::task::JoinSet;
use tonic::Status;

use crate::{
    args, clock,
    progress::Progress,
    report::Figures,
    rounds::{Round, Tally, in_rounds},
    target::Target,
    unary::{Call, fill},
};

const FAMILY: &str = "handed";

/// The lease of each waiter must outlive the run.
const TTL: Duration = Duration::from_secs(3600);

/// What the waiters of one round share.
struct Shared {
    /// When the last holder released the lock.
    released_ns: Cell<u64>,
    tally: RefCell<Tally>,
    progress: Rc<Progress>,
}

impl Shared {
    /// Waits for the lock again and again.
    async fn contend(
        &self,
        mut locks: LockClient<ClientChannel>,
        request: LockRequest,
    ) -> Result<(), Status> {
        loop {
            let key = locks.lock(request.clone()).await?.into_inner().key;
            let now = clock::now_ns();
            self.tally.borrow_mut().done(now - self.released_ns.replace(now));
            self.progress.add(1);
            locks.unlock(UnlockRequest { key }).await?;
        }
    }
}

/// Clients that all wait, because another lease holds the lock.
struct Queue {
    shared: Rc<Shared>,
    /// Dropping them cancels their requests, so that they leave the queue.
    tasks: JoinSet<Result<(), Status>>,
    /// The key of the holder.
    held: Bytes,
}

impl Queue {
    async fn start(target: &Target, progress: &Rc<Progress>, waiters: u32) -> Result<Queue> {
        let lock = |number: u32| LockRequest {
            name: target.key(FAMILY, 0),
            lease: target.first_lease + i64::from(number),
        };
        let (key, range_end) = target.family(FAMILY);
        // The holder of the last round may not have released the lock.
        let all = DeleteRangeRequest { key: key.clone(), range_end: range_end.clone(), prev_kv: false };
        target.kv(0).delete_range(all).await?;
        let held = target.locks(0).lock(lock(0)).await?.into_inner().key;
        let shared = Rc::new(Shared {
            released_ns: Cell::new(0),
            tally: RefCell::new(Tally::new()),
            progress: Rc::clone(progress),
        });
        let mut tasks = JoinSet::new();
        for number in 1..=waiters {
            let shared = Rc::clone(&shared);
            let locks = target.locks(number as usize);
            let request = lock(number);
            tasks.spawn_local(async move { shared.contend(locks, request).await });
        }
        let queue = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
        while target.kv(0).range(queue.clone()).await?.into_inner().count <= i64::from(waiters) {
            if let Some(ended) = tasks.try_join_next() {
                ended??;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(Queue { shared, tasks, held })
    }

    async fn hand_over(mut self, target: &Target, round: Round) -> Result<Tally> {
        let begun = clock::now_ns();
        self.shared.released_ns.set(begun);
        target.locks(0).unlock(UnlockRequest { key: self.held }).await?;
        let end = begun.saturating_add(clock::nanos(round.duration));
        while self.shared.tally.borrow().ops < round.count && clock::now_ns() < end {
            if let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(self.shared.tally.replace(Tally::new()))
    }
}

pub async fn run(
    bench: &args::Lock,
    waiters: u32,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let load = &bench.load;
    let leases = u64::from(waiters) + 1;
    let queues: Vec<RefCell<Option<Queue>>> = targets.iter().map(|_| RefCell::default()).collect();
    for target in targets {
        progress.say(format!("{}: granting leases to {waiters} clients", target.name));
        fill(target, progress, &Call::Grant { ttl: TTL }, 0, leases, load.in_flight).await?;
    }
    let count = load.total.map_or(u64::MAX, |total| total.div_ceil(u64::from(load.rounds)));
    let round = Round { duration: load.duration / load.rounds, count };
    let measured = in_rounds(
        targets,
        progress,
        load.rounds,
        round,
        async |side, _| {
            let queue = Queue::start(&targets[side], progress, waiters).await?;
            queues[side].replace(Some(queue));
            Ok(())
        },
        async |side, round| {
            let queue = queues[side].take().expect("it was prepared");
            queue.hand_over(&targets[side], round).await
        },
    )
    .await?;
    let mut all = Vec::new();
    for (target, measured) in targets.iter().zip(&measured) {
        all.push(measured.figures(target)?);
        if !load.shared.keep {
            fill(target, progress, &Call::Revoke, 0, leases, load.in_flight).await?;
        }
    }
    Ok(all)
}

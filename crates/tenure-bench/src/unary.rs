//! The workloads that send unary gRPC requests, such as `bench put` and `bench get`. A constant number is in flight: each answered
//! request is replaced at once. With `--rate`, each request waits until it is due.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use bytes::Bytes;
use tenure_client::{ClientChannel, whole_seconds};
use tenure_proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    kv_client::KvClient,
    lease_client::LeaseClient,
    request_op::Request,
};
use tenure_proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use tokio::task::JoinSet;
use tonic::Status;

use crate::{
    args::{Bench, Data, Get, Load, Put},
    clock,
    progress::Progress,
    report::Figures,
    rounds::{COOL_DOWN, Measured, Round, Tally, in_rounds, together},
    target::Target,
};

/// The family of keys that these workloads use.
const FAMILY: &str = "keys";

/// The size of the values of keys with and without leases, so that both take the same memory.
pub const VALUE_BYTES: u32 = 16;

/// The run fails after this many consecutive errors.
const ERRORS_IN_A_ROW_MAX: u64 = 1_000;

/// Each round revokes leases that were granted before it, so its number of operations is limited.
const REVOKED_PER_ROUND: u64 = 4_000;

/// The type of the requests. The number of a request determines its content.
#[derive(Debug, Clone)]
pub enum Call {
    Put {
        keys: u64,
        value: Bytes,
    },
    /// Reads `span` of `keys` existing keys per request.
    Read {
        keys: u64,
        span: u64,
        serializable: bool,
    },
    Txn {
        keys: u64,
        value: Bytes,
    },
    Grant {
        ttl: Duration,
    },
    Revoke,
    /// Acquires and releases a lock for the first lease.
    Lock,
    /// Connects and logs in.
    LogIn,
    /// Puts the same keys as `hold`, but without leases. Their numbers start at `from`.
    PutPlain {
        from: u64,
    },
    /// Puts separate keys for each granted lease.
    Attach {
        keys_per_lease: u64,
    },
}

/// The clients for one of the concurrent requests.
struct Caller {
    target: Rc<Target>,
    /// Chooses the connection.
    number: usize,
    kv: KvClient<ClientChannel>,
    lease: LeaseClient<ClientChannel>,
    locks: LockClient<ClientChannel>,
    call: Rc<Call>,
}

impl Caller {
    async fn call(&mut self, number: u64) -> Result<()> {
        let key = |number| self.target.key(FAMILY, number);
        match (self.target.pick_library(self.number), &*self.call) {
            (Some(library), Call::Put { keys, value }) => {
                library.put(key(number % keys), value.clone()).await
            }
            (Some(library), Call::Read { keys, span: 1, serializable }) => {
                let count = library.get(key(scattered(number) % keys), *serializable).await?;
                ensure!(count == 1, "the key was not returned");
                Ok(())
            }
            (Some(library), Call::Txn { keys, value }) => {
                library.compare_and_put(key(number % keys), value.clone()).await
            }
            // Boxed, because this large future would slow down the other workloads.
            (Some(library), Call::Lock) => Box::pin(library.lock_and_unlock(key(number))).await,
            _ => self.call_etcd_api(number).await.map_err(|status| anyhow!("{}", status.message())),
        }
    }

    async fn call_etcd_api(&mut self, number: u64) -> Result<(), Status> {
        let target = &self.target;
        match &*self.call {
            Call::Put { keys, value } => {
                let key = target.key(FAMILY, number % keys);
                self.kv.put(PutRequest { key, value: value.clone(), ..PutRequest::default() }).await?;
            }
            Call::Read { keys, span, serializable } => {
                let first = scattered(number) % (keys - span + 1);
                let range_end = if *span == 1 { Bytes::new() } else { target.key(FAMILY, first + span) };
                let key = target.key(FAMILY, first);
                let request =
                    RangeRequest { key, range_end, serializable: *serializable, ..RangeRequest::default() };
                let answer = self.kv.range(request).await?.into_inner();
                if answer.kvs.len() as u64 != *span {
                    return Err(Status::data_loss(format!(
                        "only {} of {span} keys were returned",
                        answer.kvs.len()
                    )));
                }
            }
            Call::Txn { keys, value } => {
                let key = target.key(FAMILY, number % keys);
                let compare = Compare {
                    result: CompareResult::Greater.into(),
                    target: CompareTarget::Create.into(),
                    key: key.clone(),
                    target_union: Some(TargetUnion::CreateRevision(0)),
                    ..Compare::default()
                };
                let put = PutRequest { key, value: value.clone(), ..PutRequest::default() };
                // The put is in both branches, because the workload measures a comparison and a put.
                let put = RequestOp { request: Some(Request::RequestPut(put)) };
                let request =
                    TxnRequest { compare: vec![compare], success: vec![put.clone()], failure: vec![put] };
                self.kv.txn(request).await?;
            }
            Call::Grant { ttl } => {
                let id = target.first_lease + number as i64;
                self.lease.lease_grant(LeaseGrantRequest { ttl: whole_seconds(*ttl), id }).await?;
            }
            Call::Revoke => {
                let id = target.first_lease + number as i64;
                self.lease.lease_revoke(LeaseRevokeRequest { id }).await?;
            }
            Call::Lock => {
                let request = LockRequest { name: target.key(FAMILY, number), lease: target.first_lease };
                let key = self.locks.lock(request).await?.into_inner().key;
                self.locks.unlock(UnlockRequest { key }).await?;
            }
            Call::LogIn => target.log_in().await?,
            Call::PutPlain { from } => {
                let (key, value) = plain_key(target, from + number);
                self.kv.put(PutRequest { key, value, ..PutRequest::default() }).await?;
            }
            Call::Attach { keys_per_lease } => {
                let lease = target.first_lease + (number / keys_per_lease) as i64;
                let key = target.key(FAMILY, number);
                self.kv.put(PutRequest { key, lease, ..PutRequest::default() }).await?;
            }
        }
        Ok(())
    }
}

/// When requests are sent.
#[derive(Debug, Clone, Copy)]
struct Pace {
    in_flight: u32,
    first_ns: u64,
    /// 0 means as soon as possible.
    interval_ns: u64,
}

/// The requests of one round, which all workers share.
struct Queue {
    pace: Pace,
    from: u64,
    next: Cell<u64>,
    end: u64,
    until_ns: u64,
    tally: RefCell<Tally>,
    errors_in_a_row: Cell<u64>,
    progress: Rc<Progress>,
}

/// Sends requests with numbers from `from` on until the round ends. Returns the first unused number.
pub async fn call_all(
    target: &Rc<Target>,
    progress: &Rc<Progress>,
    call: &Call,
    from: u64,
    in_flight: u32,
    round: Round,
) -> Result<(Tally, u64)> {
    call_at(target, progress, call, from, Pace { in_flight, first_ns: 0, interval_ns: 0 }, round).await
}

async fn call_at(
    target: &Rc<Target>,
    progress: &Rc<Progress>,
    call: &Call,
    from: u64,
    pace: Pace,
    round: Round,
) -> Result<(Tally, u64)> {
    let queue = Rc::new(Queue {
        pace,
        from,
        next: Cell::new(from),
        end: from.saturating_add(round.count),
        until_ns: clock::now_ns().saturating_add(clock::nanos(round.duration)),
        tally: RefCell::new(Tally::new()),
        errors_in_a_row: Cell::new(0),
        progress: Rc::clone(progress),
    });
    let call = Rc::new(call.clone());
    let mut workers = JoinSet::new();
    for number in 0..pace.in_flight as usize {
        let caller = Caller {
            target: Rc::clone(target),
            number,
            kv: target.kv(number),
            lease: target.lease(number),
            locks: target.locks(number),
            call: Rc::clone(&call),
        };
        workers.spawn_local(work(caller, Rc::clone(&queue)));
    }
    while let Some(ended) = workers.join_next().await {
        ended?;
    }
    let next = queue.next.get();
    let tally = queue.tally.replace(Tally::new());
    if queue.errors_in_a_row.get() >= ERRORS_IN_A_ROW_MAX {
        bail!("{} at {}: {}", target.name, target.endpoint, tally.first_error.unwrap_or_default());
    }
    Ok((tally, next))
}

async fn work(mut caller: Caller, queue: Rc<Queue>) {
    let mut begun = clock::now_ns();
    while queue.next.get() < queue.end
        && begun < queue.until_ns
        && queue.errors_in_a_row.get() < ERRORS_IN_A_ROW_MAX
    {
        let number = queue.next.get();
        let due_ns = queue.pace.first_ns + (number - queue.from) * queue.pace.interval_ns;
        if due_ns >= queue.until_ns {
            break;
        }
        queue.next.set(number + 1);
        if due_ns > begun {
            clock::sleep_until(due_ns).await;
            // Timers fire up to a millisecond late, which is not the latency of the server.
            begun = clock::now_ns();
        }
        let result = caller.call(number).await;
        let now = clock::now_ns();
        match result {
            Ok(()) => {
                queue.tally.borrow_mut().done(now - begun);
                queue.errors_in_a_row.set(0);
            }
            Err(error) => {
                queue.tally.borrow_mut().failed(error);
                queue.errors_in_a_row.set(queue.errors_in_a_row.get() + 1);
            }
        }
        queue.progress.add(1);
        begun = now;
    }
}

/// Spreads numbers over all 64 bits. The result is always the same.
pub fn scattered(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The bytes differ, because a server that compresses data would otherwise have an advantage.
pub fn value(size: u32) -> Bytes {
    (0..u64::from(size)).map(|at| b'!' + (scattered(at) % 90) as u8).collect::<Vec<u8>>().into()
}

/// A key and value like those of leases, but without a lease.
fn plain_key(target: &Target, number: u64) -> (Bytes, Bytes) {
    (target.key("plain", number), value(VALUE_BYTES))
}

fn what(bench: &Bench) -> Option<(&Load, Option<&Data>, Call)> {
    Some(match bench {
        Bench::Put(it) => {
            let call = Call::Put { keys: it.data.keys, value: value(it.data.value_size) };
            (&it.load, None, call)
        }
        Bench::Get(it) => {
            let call = Call::Read { keys: it.data.keys, span: 1, serializable: it.serializable };
            (&it.load, Some(&it.data), call)
        }
        Bench::Range(it) => {
            let keys = it.data.keys.max(it.span);
            let span = it.span;
            let call = Call::Read { keys, span, serializable: it.serializable };
            (&it.load, Some(&it.data), call)
        }
        Bench::Txn(it) => {
            let call = Call::Txn { keys: it.data.keys, value: value(it.data.value_size) };
            (&it.load, None, call)
        }
        Bench::Grant(it) => (&it.load, None, Call::Grant { ttl: it.ttl }),
        Bench::Revoke(it) => (&it.load, None, Call::Revoke),
        Bench::Lock(it) => (&it.load, None, Call::Lock),
        Bench::Login(it) => (&it.load, None, Call::LogIn),
        _ => return None,
    })
}

/// Runs a workload of single requests.
pub async fn run(bench: &Bench, targets: &[Rc<Target>], progress: &Rc<Progress>) -> Result<Vec<Figures>> {
    let Some((load, filled, call)) = what(bench) else { bail!("not a workload of single requests") };
    if let (Some(data), Call::Read { keys, .. }) = (filled, &call) {
        for target in targets {
            progress.say(format!("writing {keys} keys to {}", target.name));
            let put = Call::Put { keys: *keys, value: value(data.value_size) };
            fill(target, progress, &put, 0, *keys, load.in_flight).await?;
        }
    }
    if matches!(call, Call::Lock) {
        for target in targets {
            fill(target, progress, &Call::Grant { ttl: Duration::from_secs(3600) }, 0, 1, 1).await?;
        }
    }
    if let Bench::Put(Put { pace, .. }) | Bench::Get(Get { pace, .. }) = bench
        && let Some(rate) = pace.rate
    {
        return figures(targets, &at_rate(targets, progress, &call, load, rate).await?);
    }
    let mut count = load.total.map_or(u64::MAX, |total| total.div_ceil(u64::from(load.rounds)));
    if matches!(call, Call::Revoke) {
        count = count.min(REVOKED_PER_ROUND);
    }
    let round = Round { duration: load.duration / load.rounds, count };
    let next: Vec<Cell<u64>> = targets.iter().map(|_| Cell::new(0)).collect();
    let measured = in_rounds(
        targets,
        progress,
        load.rounds,
        round,
        async |side, round: Round| {
            let Bench::Revoke(revoke) = bench else { return Ok(()) };
            let target = &targets[side];
            let from = next[side].get();
            let grant = Call::Grant { ttl: Duration::from_secs(600) };
            fill(target, progress, &grant, from, round.count, load.in_flight).await?;
            let keys_per_lease = u64::from(revoke.attached_keys);
            let attach = Call::Attach { keys_per_lease };
            fill(
                target,
                progress,
                &attach,
                from * keys_per_lease,
                round.count * keys_per_lease,
                load.in_flight,
            )
            .await
        },
        async |side, round| {
            let from = next[side].get();
            let (tally, end) = call_all(&targets[side], progress, &call, from, load.in_flight, round).await?;
            // Leases that this round did not revoke are not used again, because the next round grants its own.
            let end = if matches!(call, Call::Revoke) { from + round.count } else { end };
            next[side].set(end);
            Ok(tally)
        },
    )
    .await?;
    let all = figures(targets, &measured)?;
    for (side, target) in targets.iter().enumerate() {
        let leases = match call {
            Call::Grant { .. } => next[side].get(),
            Call::Lock => 1,
            _ => 0,
        };
        if leases > 0 && !load.shared.keep {
            progress.say(format!("revoking the leases on {}", target.name));
            fill(target, progress, &Call::Revoke, 0, leases, load.in_flight).await?;
        }
    }
    Ok(all)
}

fn figures(targets: &[Rc<Target>], measured: &[Measured]) -> Result<Vec<Figures>> {
    let of_target = |(target, measured): (&Rc<Target>, &Measured)| {
        measured.tally.warn_of_errors(target);
        measured.figures(target)
    };
    targets.iter().zip(measured).map(of_target).collect()
}

/// Sends `rate` requests per second to each server.
async fn at_rate(
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
    call: &Call,
    load: &Load,
    rate: u32,
) -> Result<Vec<Measured>> {
    let interval_ns = 1_000_000_000 / u64::from(rate);
    let send = async |from: u64, round: Round| {
        let begun = clock::now_ns();
        let mut sides = JoinSet::new();
        for (side, target) in targets.iter().enumerate() {
            // The servers get their requests alternately, so that they do not wait for each other's CPU or disk.
            let first_ns =
                begun + interval_ns.min(clock::nanos(round.duration)) * side as u64 / targets.len() as u64;
            let pace = Pace { in_flight: load.in_flight, first_ns, interval_ns };
            let target = Rc::clone(target);
            let progress = Rc::clone(progress);
            let call = call.clone();
            sides.spawn_local(
                async move { (side, call_at(&target, &progress, &call, from, pace, round).await) },
            );
        }
        let mut tallies: Vec<Tally> = targets.iter().map(|_| Tally::new()).collect();
        while let Some(ended) = sides.join_next().await {
            let (side, sent) = ended?;
            tallies[side] = sent?.0;
        }
        // The interval after the last request belongs to the measurement too.
        let planned_ns = clock::nanos(round.duration).min(interval_ns.saturating_mul(round.count));
        clock::sleep_until(begun + planned_ns).await;
        anyhow::Ok(tallies)
    };
    let lasting = |duration: Duration| {
        let count = clock::nanos(duration).div_ceil(interval_ns);
        Round { duration, count: count.min(load.total.unwrap_or(u64::MAX)) }
    };
    progress.say("warming up".to_owned());
    let warm_up = send(0, lasting(load.duration.min(COOL_DOWN))).await?;
    targets.iter().zip(&warm_up).try_for_each(|(target, tally)| tally.ensure_answered(target))?;
    progress.say(format!("sending {rate} requests per second"));
    together(targets, send(warm_up[0].ops, lasting(load.duration))).await
}

/// Sends exactly these requests, without a time limit.
pub async fn fill(
    target: &Rc<Target>,
    progress: &Rc<Progress>,
    call: &Call,
    from: u64,
    count: u64,
    in_flight: u32,
) -> Result<()> {
    let round = Round { duration: Duration::from_secs(24 * 3600), count };
    let (tally, _) = call_all(target, progress, call, from, in_flight, round).await?;
    match tally.first_error {
        Some(why) => bail!("{} at {}: {} requests failed: {why}", target.name, target.endpoint, tally.errors),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_size_that_was_asked_for() {
        assert_eq!(value(0).len(), 0);
        assert_eq!(value(256).len(), 256);
        assert!(value(256).iter().any(|&byte| byte != value(256)[0]));
    }

    #[test]
    fn reads_are_spread() {
        let mut seen: Vec<u64> = (0..1_000).map(|number| scattered(number) % 100).collect();
        seen.sort_unstable();
        seen.dedup();
        assert!(seen.len() > 95, "{}", seen.len());
    }
}

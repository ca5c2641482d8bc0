//! Ten processes compete for a lock and increment a counter, while they are paused, cut off and killed, and leaders are
//! killed.

use std::time::{Duration, Instant};

use tenure_client::{
    Get, Txn,
    etcdserverpb::{
        range_request::{SortOrder, SortTarget},
        response_op::Response,
    },
};

use super::{
    holders::{ADDED, COUNT, Holders, Increment, Rate, Report, number},
    in_full,
    overlaps::{self, Run},
};
use crate::harness::{Cluster, Endpoints, QUICK, Random, Weight, block_on, reserve, say};

const HOLDERS: usize = 10;

/// These holders get all answers late. If their deadlines counted from the answer to a renewal, they would be too late.
const LATE: [usize; 2] = [0, 6];
const ANSWER_DELAY: Duration = Duration::from_millis(150);

/// How fast the clocks of the holders run, in turn. The client allows for an error of 1 %.
const RATES: [f64; 2] = [0.992, 1.008];

#[test]
fn no_two_hold_a_lock_and_no_increment_is_lost() {
    compete(Duration::from_secs(2), None);
}

/// `just long clocks` runs this. libfaketime changes only clocks that are read through libc, so the test needs the feature `rustix/use-libc`.
/// `TENURE_FAKETIME` is the path of libfaketime.
#[test]
#[ignore = "`just long clocks` runs it"]
fn clocks_of_holders_run_at_different_rates() {
    let faketime = std::env::var("TENURE_FAKETIME").expect("TENURE_FAKETIME is the path of libfaketime");
    // With this TTL, the rates make a difference of 120 ms.
    compete(Duration::from_secs(15), Some(&faketime));
}

fn compete(ttl: Duration, faketime: Option<&str>) {
    reserve(Weight::Heavy);
    let seed = std::env::var("TENURE_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| if in_full() { u64::from(std::process::id()) } else { 1 });
    say(&format!("TENURE_SEED={seed}"));
    let began = Instant::now();
    let mut cluster = Cluster::start_durable(3, &QUICK);
    let mut holders = Holders::new();
    let mut rates = Vec::new();
    for number in 0..HOLDERS {
        let rate = if faketime.is_some() { RATES[number % RATES.len()] } else { 1.0 };
        let delay = if LATE.contains(&number) { ANSWER_DELAY } else { Duration::ZERO };
        let clock = faketime.filter(|_| rate != 1.0).map(|faketime| Rate { rate, faketime });
        holders.start(&cluster, ttl, delay, clock);
        rates.push(rate);
    }
    // Those with slow clocks could rely on the lock for too long.
    let victims: Vec<usize> = (0..HOLDERS).filter(|holder| rates[*holder] <= 1.0).collect();
    harm(&mut cluster, &mut holders, &victims, Random(seed));
    holders.all_have_worked();
    let reports = holders.end();
    let (applied, count) = outcome(&cluster);
    let run = Run { reports, rates, applied, count };
    let checked = overlaps::check(&run);
    say(&format!(
        "{} increments, {} refused, {} unknown, {} terms, {} ended by a loss; least slack: {:.1?}; {:.1} s",
        run.count,
        checked.refused,
        checked.unknown,
        checked.terms,
        checked.lost,
        checked.least_slack.unwrap_or_default(),
        began.elapsed().as_secs_f64(),
    ));
    for (holder, wanted) in run.rates.iter().enumerate() {
        let rate = overlaps::rate(&run.reports, holder);
        let is_wrong = *wanted < rate.start() - 0.001 || *wanted > rate.end() + 0.001;
        assert!(!is_wrong, "the clock of holder {holder} ran at {rate:?}, not {wanted}");
    }
    let complaints = checked.complaints;
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

/// Causes each kind of fault at least once. Each fault lasts until its effect shows, and not for a fixed time.
fn harm(cluster: &mut Cluster, holders: &mut Holders, victims: &[usize], mut random: Random) {
    const FAULTS: u64 = 4;
    let began = Instant::now();
    let least = Duration::from_secs(if in_full() { 90 } else { 0 });
    for round in 0.. {
        if round >= FAULTS && began.elapsed() >= least {
            return;
        }
        holders.work(2);
        let (holder, token) = holders.next(if round % FAULTS == 1 { &LATE } else { victims });
        match if round < FAULTS { round } else { random.below(FAULTS) } {
            0 => pause_until_a_write_is_late(holders, victims, holder, token),
            1 => {
                holders.cut_off(holder, true);
                holders.after(token);
                holders.cut_off(holder, false);
            }
            2 => {
                let leader = cluster.leader();
                cluster.kill(leader);
                holders.restart(holder);
                holders.after(token);
                cluster.restart(leader);
            }
            // The leader is killed while the holder is cut off and others are paused.
            _ => {
                let paused: Vec<usize> = (0..HOLDERS).filter(|_| random.below(3) == 0).collect();
                holders.cut_off(holder, true);
                paused.iter().for_each(|other| holders.pause(*other));
                let leader = cluster.leader();
                cluster.kill(leader);
                holders.after(token);
                cluster.restart(leader);
                paused.iter().for_each(|other| holders.resume(*other));
                holders.cut_off(holder, false);
            }
        }
    }
}

/// Pauses a holder in the middle of its work until another one has the lock. Its next write must be refused. If it has no next write, because
/// it was just releasing the lock, another holder is paused.
fn pause_until_a_write_is_late(holders: &Holders, victims: &[usize], mut holder: usize, mut token: i64) {
    for _ in 0..50 {
        holders.pause(holder);
        holders.after(token);
        let reported = holders.reported();
        holders.resume(holder);
        let next = holders.wait_for("what a paused holder does next", reported, |reports| {
            let is_next =
                |(of, report): &&(usize, Report)| *of == holder && !matches!(report, Report::Holds { .. });
            reports.iter().find(is_next).map(|(_, report)| report.clone())
        });
        if matches!(next, Report::Refused(increment) if increment.token == token) {
            return;
        }
        (holder, token) = holders.next(victims);
    }
    panic!("no write of a paused holder was refused");
}

/// The increments that were applied, in order, and the counter.
fn outcome(cluster: &Cluster) -> (Vec<(Increment, u64)>, u64) {
    let client = cluster.members[cluster.leader()].client();
    let added = Get::prefix(ADDED).sort(SortTarget::Create, SortOrder::Ascend);
    let read = block_on(client.txn(Txn::new().then(added).then(Get::key(COUNT)))).expect("an answer");
    let kvs: Vec<_> = read
        .responses
        .into_iter()
        .map(|operation| match operation.response {
            Some(Response::ResponseRange(range)) => range.kvs,
            other => panic!("not a range: {other:?}"),
        })
        .collect();
    let applied = kvs[0].iter().map(|kv| {
        let mut numbers = kv.key[ADDED.len()..].split(|byte| *byte == b'/').map(number);
        let mut next = || numbers.next().expect("a token and a number");
        (Increment { token: next() as i64, nth: next() }, number(&kv.value))
    });
    (applied.collect(), kvs[1].first().map_or(0, |kv| number(&kv.value)))
}

//! No request makes a member panic, or exceed a hard memory limit. The requests are generated from the descriptors, so a new method needs
//! no code here.
//!
//! A seed fixes the choices, but not the timing, nor the IDs that the server draws. So a failure also prints the last requests.

mod call;
mod fixture;
mod generator;
mod message;
mod schema;

use std::{
    collections::VecDeque,
    env, thread,
    time::{Duration, Instant},
};

use tokio::{task::JoinHandle, time::timeout};

use self::{
    call::{Call, Tally},
    fixture::Fixture,
    generator::{Generator, Style},
    schema::{Method, SCHEMA},
};
use crate::harness::{Random, Weight, block_on, in_time, reserve, say};

/// Streams and waits for locks stay open while later requests change what they wait for.
const OPEN_CALLS_MAX: usize = 32;
const SHOWN_CALLS_MAX: usize = 40;

/// A round abandons its open calls. Without this wait, a slow method might never answer, and so not count as covered.
const FIRST_ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);

/// The number of calls after which the fixture checks the cluster anyway. An alarm lasts until then.
const CALLS_PER_REPAIR: usize = 8;

/// The rounds without authentication, and again with it. Each calls all methods through gRPC and JSON.
const SHORT: [Style; 4] = [Style::Empty, Style::Hollow, Style::Plausible, Style::Mixed];
const LONG: [Style; 12] = [Style::Mixed; 12];

#[test]
fn no_request_makes_a_member_panic() {
    let tally = Tally::default();
    run(Seed { number: 1, is_fixed: true }, 1, &SHORT, &tally);
    tally.check_coverage();
}

/// Runs new seeds for `REQUESTS_MINUTES`, or only `TENURE_SEED`. Every other seed has three members.
#[test]
#[ignore = "it takes an hour; `just search requests` runs it"]
fn new_seeds() {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let end = Instant::now() + Duration::from_secs(60 * number("REQUESTS_MINUTES").unwrap_or(60));
    let (given, tally) = (number("TENURE_SEED"), Tally::default());
    for number in given.unwrap_or_else(|| rand::random::<u32>().into()).. {
        run(Seed { number, is_fixed: false }, if number % 2 == 0 { 3 } else { 1 }, &LONG, &tally);
        say(&format!("{tally} after the seed {number}"));
        if given.is_some() || Instant::now() >= end {
            break;
        }
    }
    tally.check_coverage();
}

struct Seed {
    number: u64,
    is_fixed: bool,
}

/// Prints how a failure came about.
struct FailureReport {
    seed: Seed,
    calls: VecDeque<String>,
}

impl Drop for FailureReport {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("the last requests:\n{}", self.calls.make_contiguous().join("\n"));
            if !self.seed.is_fixed {
                eprintln!("repeat it: TENURE_SEED={} .ci/run long requests", self.seed.number);
            }
        }
    }
}

fn run(seed: Seed, size: usize, rounds: &[Style], tally: &Tally) {
    reserve(Weight::Heavy);
    let mut random = Random(seed.number);
    let mut failure_report = FailureReport { seed, calls: VecDeque::new() };
    let mut fixture = Fixture::start(size);
    for has_auth in [false, true] {
        fixture.wants_auth = has_auth;
        for style in rounds {
            block_on(round(&mut fixture, *style, &mut random, &mut failure_report, tally));
        }
    }
    fixture.finish();
}

async fn round(
    fixture: &mut Fixture,
    style: Style,
    random: &mut Random,
    failure_report: &mut FailureReport,
    tally: &Tally,
) {
    fixture.connect();
    fixture.repair().await;
    let mut open = VecDeque::<JoinHandle<()>>::new();
    let mut left: Vec<(&Method, bool)> = SCHEMA.ways().collect();
    while !left.is_empty() {
        let (method, is_json) = left.swap_remove(random.below(left.len() as u64) as usize);
        // Each call has its own numbers, so that a difference in the state does not change all later ones.
        let generator = Generator::new(random.below(u64::MAX), style, &fixture.known);
        let call = Call::new(method, is_json, generator, &fixture.known);
        failure_report.calls.push_back(call.to_string());
        if failure_report.calls.len() > SHOWN_CALLS_MAX {
            failure_report.calls.pop_front();
        }
        let mut task = tokio::spawn(call.send(tally.clone()));
        if method.can_lock_out() {
            in_time("the call ends", task).await.expect("no panic");
        } else {
            let given_time = async {
                let _ = timeout(FIRST_ANSWER_WAIT_MAX, tally.first_answer(method, is_json)).await;
                fixture.give_time().await;
            };
            tokio::select! {
                ended = &mut task => ended.expect("no panic"),
                () = given_time => open.push_back(task),
            }
        }
        if open.len() > OPEN_CALLS_MAX {
            open.pop_front().inspect(JoinHandle::abort);
        }
        if method.can_lock_out() || left.len().is_multiple_of(CALLS_PER_REPAIR) {
            fixture.repair().await;
        }
    }
}

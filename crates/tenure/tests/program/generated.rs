//! No request makes a member panic, or exceed a hard memory limit. The requests are generated from the descriptors, so a new method needs
//! no code here.
//!
//! A seed fixes the choices, but not the timing, nor the IDs that the server draws. So a failure also prints the last requests.

mod call;
mod generator;
mod keeper;
mod message;
mod schema;

use std::{
    collections::VecDeque,
    env, thread,
    time::{Duration, Instant},
};

use tokio::task::JoinHandle;

use self::{
    call::{Call, Tally},
    generator::{Generator, Style},
    keeper::Keeper,
    schema::{Method, SCHEMA},
};
use crate::harness::{Random, Weight, block_on, in_time, reserve, say};

/// Streams and waits for locks stay open while later requests change what they wait for.
const OPEN_CALLS_MAX: usize = 32;
const SHOWN_CALLS_MAX: usize = 40;

/// The number of calls after which the keeper looks at the cluster anyway. An alarm lasts until then.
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
struct Trail {
    seed: Seed,
    calls: VecDeque<String>,
}

impl Drop for Trail {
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
    let mut trail = Trail { seed, calls: VecDeque::new() };
    let mut keeper = Keeper::start(size);
    for has_auth in [false, true] {
        keeper.wants_auth = has_auth;
        for style in rounds {
            block_on(round(&mut keeper, *style, &mut random, &mut trail, tally));
        }
    }
    keeper.finish();
}

async fn round(keeper: &mut Keeper, style: Style, random: &mut Random, trail: &mut Trail, tally: &Tally) {
    keeper.connect();
    keeper.repair().await;
    let mut open = VecDeque::<JoinHandle<()>>::new();
    let mut left: Vec<(&Method, bool)> = SCHEMA.ways().collect();
    while !left.is_empty() {
        let (method, is_json) = left.swap_remove(random.below(left.len() as u64) as usize);
        // Each call has its own numbers, so that a difference in the state does not change all later ones.
        let generator = Generator::new(random.below(u64::MAX), style, &keeper.known);
        let call = Call::new(method, is_json, generator, &keeper.known);
        trail.calls.push_back(call.to_string());
        if trail.calls.len() > SHOWN_CALLS_MAX {
            trail.calls.pop_front();
        }
        let mut task = tokio::spawn(call.send(tally.clone()));
        if method.can_lock_out() {
            in_time("the call ends", task).await.expect("no panic");
        } else {
            tokio::select! {
                ended = &mut task => ended.expect("no panic"),
                () = keeper.give_time() => open.push_back(task),
            }
        }
        if open.len() > OPEN_CALLS_MAX {
            open.pop_front().inspect(JoinHandle::abort);
        }
        if method.can_lock_out() || left.len().is_multiple_of(CALLS_PER_REPAIR) {
            keeper.repair().await;
        }
    }
}

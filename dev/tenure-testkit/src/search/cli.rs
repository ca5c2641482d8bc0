//! The command line of the search. It runs each seed in a child process.

use std::num::NonZero;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use futures_util::FutureExt;

use super::{RecipeName, Sabotage};
use crate::simulation;

/// Runs the real client and agent under random faults, on simulated time
#[derive(Parser)]
#[command(name = "tenure-testkit")]
struct Args {
    /// Run one seed, and print its log; TENURE_LOG=info,tenure_client=debug shows more
    #[arg(long, conflicts_with_all = ["from", "seeds", "seconds", "recipe"])]
    seed: Option<u64>,
    /// The first seed [default: random]
    #[arg(long)]
    from: Option<u32>,
    /// Stop after this many seeds
    #[arg(long, required_unless_present_any = ["seed", "seconds"])]
    seeds: Option<NonZero<usize>>,
    /// Start no seed after this time
    #[arg(long)]
    seconds: Option<NonZero<u64>>,
    /// Run only the seeds of this recipe
    #[arg(long)]
    recipe: Option<RecipeName>,
    /// How many seeds run at once [default: the number of cores]
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
    /// Add a fault that the checks must find
    #[arg(long)]
    sabotage: Option<Sabotage>,
    /// Run the seed in this process
    #[arg(long, hide = true, requires = "seed")]
    child: bool,
}

/// Fails if a seed fails.
pub fn main() -> ExitCode {
    let args = Args::parse();
    let has_passed = match args.seed {
        Some(seed) if args.child => simulation::run_and_exit(
            seed,
            Box::new(move || RecipeName::of(seed).run(args.sabotage).boxed_local()),
        ),
        Some(seed) => {
            let result = args.run_seed(seed);
            let (Ok(log) | Err(log)) = &result;
            // The reader may be `head`.
            let _ = std::io::Write::write_all(&mut std::io::stdout(), log.as_bytes());
            result.is_ok()
        }
        None => args.search(),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Args {
    fn search(&self) -> bool {
        let first = u64::from(self.from.unwrap_or_else(rand::random));
        let started = Instant::now();
        let budget = self.seconds.map_or(Duration::MAX, |seconds| Duration::from_secs(seconds.get()));
        let seeds = (first..)
            .filter(|seed| self.recipe.is_none_or(|recipe| recipe == RecipeName::of(*seed)))
            .take(self.seeds.map_or(usize::MAX, NonZero::get))
            .take_while(|_| started.elapsed() < budget);
        let seeds = Mutex::new(seeds);
        let next_seed = || seeds.lock().expect("choosing a seed does not panic").next();
        let passed = AtomicU64::new(0);
        let failed = AtomicU64::new(0);
        let work = || {
            while let Some(seed) = next_seed() {
                let result = self.run_seed(seed).inspect_err(|log| self.report(seed, log));
                let count = if result.is_ok() { &passed } else { &failed };
                count.fetch_add(1, Ordering::Relaxed);
            }
        };
        let jobs = self.jobs.or(thread::available_parallelism().ok()).map_or(1, NonZero::get);
        thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));

        let failed = failed.into_inner();
        println!(
            "seeds from {first}, in {:.0?}: {} passed, {failed} failed",
            started.elapsed(),
            passed.into_inner()
        );
        failed == 0
    }

    fn run_seed(&self, seed: u64) -> Result<String, String> {
        simulation::run_child(simulation::this_program().args(self.flags_of(seed)).arg("--child"))
    }

    fn flags_of(&self, seed: u64) -> Vec<String> {
        let sabotage = self.sabotage.and_then(|sabotage| sabotage.to_possible_value());
        let sabotage = sabotage.map(|value| format!("--sabotage={}", value.get_name()));
        [format!("--seed={seed}")].into_iter().chain(sabotage).collect()
    }

    fn report(&self, seed: u64, log: &str) {
        let failure = &log[log.rfind(&format!("seed {seed} failed")).unwrap_or(0)..];
        println!("{failure}repeat it: cargo run -p tenure-testkit -- {}\n", self.flags_of(seed).join(" "));
    }
}

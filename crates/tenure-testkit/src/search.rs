//! The random search. A seed chooses a recipe, a cluster and a series of faults. Each recipe checks its safety all the time, and its
//! progress whenever the faults stand still while a quorum works.

mod caches;
mod cli;
mod consul;
mod elections;
mod faults;
mod holders;
mod locks;
mod registrations;
mod world;

use clap::ValueEnum;

pub use self::cli::main;
use self::faults::Faults;
use self::world::{Recipe, World};
use crate::os;

/// How often the faults change in a run.
const STEP_COUNT: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RecipeName {
    Locks,
    Elections,
    Caches,
    Registrations,
    Consul,
}

/// A fault that no recipe can tolerate. The checks must find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Sabotage {
    /// The clock of the clients is ten times too slow, so they rely on leases that have expired
    SlowClock,
    /// A client is cut off, but counts as healthy
    HiddenPartition,
}

impl RecipeName {
    fn of(seed: u64) -> RecipeName {
        let all = RecipeName::value_variants();
        all[(seed % all.len() as u64) as usize]
    }

    async fn run(self, sabotage: Option<Sabotage>) {
        tracing::info!("the recipe is {self:?}");
        match self {
            RecipeName::Locks => run::<locks::Locks>(sabotage).await,
            RecipeName::Elections => run::<elections::Elections>(sabotage).await,
            RecipeName::Caches => run::<caches::Caches>(sabotage).await,
            RecipeName::Registrations => run::<registrations::Registrations>(sabotage).await,
            RecipeName::Consul => run::<consul::Consul>(sabotage).await,
        }
    }
}

async fn run<R: Recipe>(sabotage: Option<Sabotage>) {
    if sabotage == Some(Sabotage::SlowClock) {
        os::slow_down_boot_clock(10);
    }
    let world = World::start(R::keys()).await;
    let recipe = R::start(&world).await;
    if sabotage == Some(Sabotage::HiddenPartition) {
        world.cluster.partition(world.hosts[0]);
    }
    recipe.check_progress(&world, world.hosts).await;

    let mut faults = Faults::choose(&world);
    for _ in 0..STEP_COUNT {
        faults.step().await;
        if let Some(healthy) = faults.healthy_hosts().filter(|_| rand::random_bool(0.5)) {
            recipe.check_progress(&world, &healthy).await;
        }
    }
    faults.end_all();
    recipe.check_progress(&world, world.hosts).await;
}

//! Searches for bugs with random faults. A seed chooses a recipe (such as locks), a cluster and a series of faults. Each recipe checks its
//! safety all the time. It checks its progress between changes of the faults, if a quorum works.

mod caches;
mod cli;
mod consul;
mod elections;
mod faults;
mod holders;
mod locks;
mod pools;
mod registrations;
mod sabotage;
mod world;
mod writes;

use clap::ValueEnum;

pub use self::cli::main;
use self::faults::Faults;
use self::sabotage::Sabotage;
use self::world::{Recipe, Shape, World, pick};
use crate::network::grpc_proxy::MultiplexRoute;

/// How often the faults change in a run.
const STEP_COUNT: usize = 12;

const MULTIPLEX_ROUTES: [MultiplexRoute; 3] =
    [MultiplexRoute::Passes, MultiplexRoute::Missing, MultiplexRoute::Silent];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RecipeName {
    Locks,
    Elections,
    Caches,
    Registrations,
    Consul,
    Writes,
    Pools,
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
            RecipeName::Pools => run::<pools::Pools>(sabotage).await,
            RecipeName::Writes => run::<writes::Writes>(sabotage).await,
        }
    }
}

async fn run<R: Recipe>(sabotage: Option<Sabotage>) {
    if let Some(sabotage) = sabotage {
        return sabotage.run::<R>().await;
    }
    let mut world = World::start(Shape::random(), R::keys()).await;
    if R::TOLERATES_PROXY && rand::random_bool(0.3) {
        world.use_proxy(&[], pick(&MULTIPLEX_ROUTES));
    }
    let recipe = R::start(&world).await;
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

//! Runs that must fail. They show that the checks can find a violation.

use std::time::Duration;

use clap::ValueEnum;
use tokio::time::sleep;

use super::world::{Recipe, Shape, World, sleep_ms};
use crate::cluster::TestCluster;
use crate::network::grpc_proxy::MultiplexRoute;
use crate::os;

/// A fault must strike while the host holds something.
const ATTEMPT_COUNT: usize = 50;

/// A fault that no recipe can tolerate. The checks must find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Sabotage {
    /// The clock of the clients is ten times too slow, so they rely on leases that have expired
    SlowClock,
    /// A client is cut off, but counts as healthy
    HiddenPartition,
    /// A proxy drops the IDs of writes, although it reports that the cluster supports them
    DroppedIds,
    /// Semaphores have one permit too many
    ExtraPermit,
}

impl Sabotage {
    pub(super) async fn run<R: Recipe>(self) {
        if self == Sabotage::SlowClock {
            os::slow_down_boot_clock(10);
        }
        let mut world = World::start(Shape::SMALL, R::keys()).await;
        if self == Sabotage::DroppedIds {
            world.use_proxy(&["tenure-write-id"], MultiplexRoute::Missing);
        }
        world.extra_permits = usize::from(self == Sabotage::ExtraPermit);
        let recipe = R::start(&world).await;
        let host = world.hosts[0];
        if self == Sabotage::HiddenPartition {
            world.cluster.partition(host);
            return recipe.check_progress(&world, world.hosts).await;
        }
        if self == Sabotage::DroppedIds {
            world.cluster.delay(host, Duration::from_millis(1500));
            return recipe.check_progress(&world, world.hosts).await;
        }
        for fault in [TestCluster::pause, TestCluster::partition].iter().cycle().take(ATTEMPT_COUNT) {
            sleep_ms(100..2000).await;
            fault(&world.cluster, host);
            // With its slow clock, the other host first loses its own session, and notices that late.
            sleep(6 * world.ttl).await;
            world.cluster.resume(host);
            world.cluster.heal(host);
        }
    }
}

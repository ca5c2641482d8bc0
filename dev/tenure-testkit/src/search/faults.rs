//! Chooses the faults of a run, and tracks which hosts are healthy.

use std::collections::BTreeMap;

use rand::seq::{IndexedRandom, IteratorRandom};

use super::world::{Host, World, pick, random_ms, sleep_ms};
use crate::cluster::admin::compact;
use crate::network::links::Firewall;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
    Partition,
    Refuse,
    /// Cuts a member off from one other host.
    CutLink,
    HangDisk,
    SlowDisk,
    // The faults below end within the call of `step` that begins them.
    Disconnect,
    Delay,
    /// The stream stays silent, but its host counts as healthy again.
    SilenceStream,
    /// A stream of calls goes silent, and is then cut.
    CutCalls,
    ForgetConnections,
    Compact,
}

const ALL: [Fault; 13] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Partition,
    Fault::Refuse,
    Fault::CutLink,
    Fault::HangDisk,
    Fault::SlowDisk,
    Fault::Disconnect,
    Fault::Delay,
    Fault::SilenceStream,
    Fault::CutCalls,
    Fault::ForgetConnections,
    Fault::Compact,
];

pub(super) struct Faults<'a> {
    world: &'a World,
    /// A run has only some kinds, so that they meet each other often.
    kinds: Vec<Fault>,
    /// A host has at most one fault.
    active: BTreeMap<Host, Fault>,
}

impl Faults<'_> {
    pub(super) fn choose(world: &World) -> Faults<'_> {
        let kinds = ALL.sample(&mut rand::rng(), rand::random_range(2..=6)).copied().collect();
        Faults { world, kinds, active: BTreeMap::new() }
    }

    /// Begins or ends a fault, and lets some time pass.
    pub(super) async fn step(&mut self) {
        if rand::random_bool(0.05) {
            return self.restart_all(pick(&[self.world.hosts, self.world.cluster.members()])).await;
        }
        let fault = pick(&self.kinds);
        let host = match self.active.keys().choose(&mut rand::rng()) {
            Some(host) if rand::random_bool(0.4) => host,
            _ => self.victim(fault),
        };
        if self.active.contains_key(host) {
            self.end(host)
        } else {
            self.begin(host, fault)
        }
        sleep_ms(0..pick(&[20, 1000, 5000, 15_000])).await;
        if let Some(
            Fault::Disconnect
            | Fault::Delay
            | Fault::SilenceStream
            | Fault::CutCalls
            | Fault::ForgetConnections
            | Fault::Compact,
        ) = self.active.get(host)
        {
            self.end(host);
        }
    }

    /// The clients and agents without a fault. `None` unless most members have none.
    pub(super) fn healthy_hosts(&self) -> Option<Vec<Host>> {
        let healthy = |hosts: &[Host]| -> Vec<Host> {
            hosts.iter().copied().filter(|host| !self.active.contains_key(host)).collect()
        };
        let members = self.world.cluster.members();
        (healthy(members).len() > members.len() / 2).then(|| healthy(self.world.hosts))
    }

    pub(super) fn end_all(&mut self) {
        while let Some(host) = self.active.keys().next() {
            self.end(host);
        }
    }

    /// Single faults rarely stop all members or all agents together.
    async fn restart_all(&mut self, hosts: &[Host]) {
        self.end_all();
        for host in hosts {
            self.begin(host, Fault::Kill);
        }
        sleep_ms(0..20_000).await;
        self.end_all();
    }

    fn victim(&self, fault: Fault) -> Host {
        match fault {
            Fault::CutLink | Fault::HangDisk | Fault::SlowDisk => pick(self.world.cluster.members()),
            Fault::SilenceStream | Fault::CutCalls | Fault::ForgetConnections => pick(self.world.hosts),
            _ => self.any_host(),
        }
    }

    fn any_host(&self) -> Host {
        pick(pick(&[self.world.cluster.members(), self.world.hosts]))
    }

    fn begin(&mut self, host: Host, fault: Fault) {
        let cluster = &self.world.cluster;
        self.active.insert(host, fault);
        match fault {
            Fault::Kill => cluster.kill(host),
            Fault::Pause => cluster.pause(host),
            Fault::Partition => cluster.partition(host),
            Fault::Refuse => cluster.refuse(host),
            Fault::CutLink => cluster.partition_from(host, self.any_host()),
            Fault::HangDisk => cluster.hang_disk(host),
            Fault::SlowDisk => cluster.slow_disk(host, random_ms(10..pick(&[200, 10_000]))),
            Fault::Disconnect => cluster.disconnect(host),
            Fault::Delay => cluster.delay(host, random_ms(10..3000)),
            Fault::SilenceStream => {
                _ = cluster.silence_stream(host, pick(&["Watch", "KeepAlive", "Confirm", "Multiplex"]))
            }
            Fault::CutCalls => _ = cluster.silence_stream(host, "Multiplex"),
            Fault::ForgetConnections => {
                cluster.forget_connections(host, pick(&[Firewall::Drops, Firewall::Resets]))
            }
            Fault::Compact => {
                tracing::info!("compact");
                let admin = cluster.admin();
                cluster.spawn("admin", async move { compact(&admin).await });
            }
        }
    }

    fn end(&mut self, host: Host) {
        let cluster = &self.world.cluster;
        match self.active.remove(host).expect("the host has a fault") {
            Fault::Kill => cluster.restart(host),
            Fault::Pause => cluster.resume(host),
            Fault::Partition | Fault::Refuse | Fault::CutLink | Fault::Delay => cluster.heal(host),
            Fault::HangDisk | Fault::SlowDisk => cluster.repair_disk(host),
            Fault::CutCalls => _ = cluster.cut_streams(host, "Multiplex"),
            Fault::Disconnect | Fault::SilenceStream | Fault::ForgetConnections | Fault::Compact => {}
        }
    }
}

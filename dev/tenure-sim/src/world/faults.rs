//! The kinds of faults, and the choice for each run. Each run has only some of them, because too many can hide a bug.

use crate::clock::{MS, SEC};
use crate::rng::Rng;
use crate::world::links::Network;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed. Everything that it wrote remains.
    Kill,
    /// The process is killed repeatedly, soon after each start.
    CrashLoop,
    /// The machine loses power. Unsynced data may be lost.
    PowerLoss,
    /// A sync fails, and the process exits.
    SyncError,
    /// The process is paused.
    Pause,
    /// No disk operation finishes for some time.
    DiskStall,
    /// Disk operations are slower for some time.
    SlowDisk,
    FullDisk,
    /// The connection of a client breaks.
    Disconnect,
    /// The connections of all clients break.
    DisconnectAll,
    /// The next three affect all members at once.
    KillAll,
    PowerLossAll,
    PauseAll,
    /// Some members go down. When they return, the others go down.
    TakeTurns,
    /// A member loses its disk.
    LoseDisk,
    /// Some connections between members break.
    BreakLinks,
    /// Messages from one member to another do not arrive. The other direction works.
    Cut,
    /// One member is disconnected from all others.
    Isolate,
    /// The members are split into two groups that are disconnected from each other.
    Partition,
    SlowNetwork,
    /// No member can connect to this one. It can connect to the others, and they ask it to call back.
    Undialed,
    /// The leadership is transferred, once or repeatedly.
    Transfer,
    TransferStorm,
    /// A client cannot reach any member.
    CutOffClient,
    /// The process of a client is paused.
    PauseClient,
    /// The process has used up its CPU limit, and runs for only 10 to 40 ms in every 100.
    CpuLimit,
}

const ALONE: [Fault; 10] = [
    Fault::Kill,
    Fault::CrashLoop,
    Fault::PowerLoss,
    Fault::SyncError,
    Fault::Pause,
    Fault::DiskStall,
    Fault::SlowDisk,
    Fault::FullDisk,
    Fault::Disconnect,
    Fault::DisconnectAll,
];

const AMONG_SEVERAL: [Fault; 12] = [
    Fault::KillAll,
    Fault::PowerLossAll,
    Fault::PauseAll,
    Fault::TakeTurns,
    Fault::LoseDisk,
    Fault::BreakLinks,
    Fault::Cut,
    Fault::Isolate,
    Fault::Partition,
    Fault::SlowNetwork,
    Fault::Transfer,
    Fault::TransferStorm,
];

const OF_MANY: [Fault; 3] = [Fault::TakeTurns, Fault::KillAll, Fault::PowerLossAll];

/// The faults that only the holders of locks have.
pub const OF_CLIENTS: [Fault; 2] = [Fault::CutOffClient, Fault::PauseClient];

/// All kinds that a cluster or a single member can have.
pub fn all(cluster: bool) -> Vec<Fault> {
    let several = AMONG_SEVERAL.into_iter().chain([Fault::Undialed]).filter(|_| cluster);
    [Fault::CpuLimit].into_iter().chain(ALONE).chain(OF_CLIENTS).chain(several).collect()
}

#[derive(Clone, Debug)]
pub struct Faults {
    /// Each kind with its mean interval.
    pub kinds: Vec<(Fault, u64)>,
    /// Whether there are several members, or others may join.
    pub cluster: bool,
    pub network: Network,
    /// The two kinds strike together, instead of each at its own interval.
    pub pair: Option<[Fault; 2]>,
}

impl Faults {
    /// One run in eight has no faults. The others have some.
    pub fn choose(rng: &mut Rng, cluster: bool, changing: bool) -> Faults {
        let mut faults = Faults::none(rng, cluster);
        if rng.chance(125) {
            return faults;
        }
        if cluster && rng.chance(100) {
            // Leases must expire even then.
            faults.kinds.push((Fault::TransferStorm, rng.between(SEC, 5 * SEC)));
            return faults;
        }
        if changing && rng.chance(400) {
            // Members change without faults for some time, and then many go down at once. This finds members that forgot a change.
            for fault in [Fault::TakeTurns, *rng.pick(&OF_MANY)] {
                faults.kinds.push((fault, rng.between(6 * SEC, 20 * SEC)));
            }
            return faults;
        }
        let chance = if cluster { 250 } else { 450 };
        let several = AMONG_SEVERAL.into_iter().filter(|_| cluster);
        for fault in ALONE.into_iter().chain(several) {
            let chosen = rng.chance(chance);
            let mean = rng.between(1500 * MS, 20 * SEC);
            if chosen {
                faults.kinds.push((fault, mean));
            }
        }
        // Uses a separate generator, so that runs without these faults stay the same.
        let mut beside = rng.clone().fork();
        if cluster && beside.chance(100) {
            faults.kinds.push((Fault::Undialed, beside.between(1500 * MS, 20 * SEC)));
        }
        if beside.chance(250) {
            faults.kinds.push((Fault::CpuLimit, beside.between(4 * SEC, 20 * SEC)));
        }
        faults
    }

    pub fn of_pair(rng: &mut Rng, pair: [Fault; 2], cluster: bool) -> Faults {
        let kinds = pair.map(|fault| (fault, 0)).into();
        Faults { kinds, pair: Some(pair), ..Faults::none(rng, cluster) }
    }

    fn none(rng: &mut Rng, cluster: bool) -> Faults {
        let network = Network { delay: *rng.pick(&[100_000, MS, 4 * MS]) };
        Faults { kinds: Vec::new(), cluster, network, pair: None }
    }

    /// Adds faults of clients.
    pub fn of_clients(&mut self, rng: &mut Rng) {
        for fault in OF_CLIENTS {
            if rng.chance(700) {
                self.kinds.push((fault, rng.between(200 * MS, 4 * SEC)));
            }
        }
    }
}

impl Fault {
    /// How long the fault lasts. 0 if it has no duration.
    pub fn duration(self, rng: &mut Rng) -> u64 {
        match self {
            Fault::Kill | Fault::KillAll | Fault::CrashLoop | Fault::SyncError => {
                rng.between(5 * MS, 800 * MS)
            }
            Fault::PowerLoss | Fault::PowerLossAll | Fault::TakeTurns | Fault::LoseDisk => {
                rng.between(50 * MS, 3 * SEC)
            }
            Fault::Pause | Fault::PauseAll | Fault::PauseClient => match rng.below(3) {
                0 => rng.between(MS, 100 * MS),
                1 => rng.between(100 * MS, 2 * SEC),
                _ => rng.between(2 * SEC, 12 * SEC),
            },
            Fault::DiskStall
            | Fault::Cut
            | Fault::Isolate
            | Fault::Partition
            | Fault::Undialed
            | Fault::CutOffClient => match rng.below(3) {
                0 => rng.between(20 * MS, 400 * MS),
                1 => rng.between(400 * MS, 3 * SEC),
                _ => rng.between(3 * SEC, 9 * SEC),
            },
            Fault::SlowDisk | Fault::SlowNetwork => rng.between(SEC, 10 * SEC),
            Fault::FullDisk | Fault::CpuLimit => rng.between(SEC, 15 * SEC),
            Fault::TransferStorm => rng.between(SEC, 20 * SEC),
            Fault::Disconnect | Fault::DisconnectAll | Fault::BreakLinks | Fault::Transfer => 0,
        }
    }
}

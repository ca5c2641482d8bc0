//! The parts that keep a cluster safe and available. They detect silent, stalled and damaged members, move the leadership, and
//! check changes of the membership.

pub(crate) mod catch_up;
pub(crate) mod disk_lag;
pub(crate) mod divergence;
pub(crate) mod early_election;
pub(crate) mod formation;
pub(crate) mod histories;
pub(crate) mod leadership_transfer;
pub(crate) mod liveness;
pub(crate) mod log_loss;
pub(crate) mod membership_acks;
pub(crate) mod membership_checks;
pub(crate) mod outages;
pub(crate) mod pauses;
pub(crate) mod stalls;

//! The parts that keep the data within the disk and the memory of a member.

pub(crate) mod alarms;
pub(crate) mod scrubs;
pub(crate) mod slow_checkpoints;
pub(crate) mod values;

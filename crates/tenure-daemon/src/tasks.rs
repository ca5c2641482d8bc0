//! The agent's background tasks that need its whole [`Context`](crate::context::Context). `Agent::start` spawns them.

pub(crate) mod abandoned;
pub(crate) mod missing_instances;
pub(crate) mod own_instances;
pub(crate) mod saved_copy;

//! What only the agent reads or writes in the keys of nodes and instances. `tenure_agent::services` has the parts that libraries share.

pub(crate) mod abandoned;
pub(crate) mod external;
pub(crate) mod member;
pub(crate) mod node_leases;
pub(crate) mod state_start;

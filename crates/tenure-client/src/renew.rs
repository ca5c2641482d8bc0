//! Renews leases in the background, and detects their loss: one lease, or many with few messages.

mod adaptation;
mod api;
mod grace;
pub(crate) mod keep_alive;
pub(crate) mod lease_group;
pub(crate) mod loss;

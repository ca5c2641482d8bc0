//! The longer steps of a turn, each in one file: [`Replica::step`](crate::Replica::step) calls them in order.
//!
//! The parts of a replica do not know each other. These steps pass data between many of them, so they are methods of `Replica`. Everything
//! else belongs into a part.

mod apply;
mod jump;
mod memory;
mod propose;
mod receive;
pub(crate) mod sleep;
mod status;
mod tick;
mod time_out;
mod upgrade;

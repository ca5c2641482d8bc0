//! The way of a write through a member: it is proposed or forwarded, committed, applied, and answered.

pub(crate) mod cache_waits;
pub(crate) mod commit;
pub(crate) mod forwarding;
pub(crate) mod lookahead;
pub(crate) mod proposals;
pub(crate) mod replies;

//! What the handlers of all routes share: the access checks, the request, and the kinds of responses.

pub(super) mod access;
pub(super) mod call;
pub(super) mod events;
pub(crate) mod json_memory;
pub(super) mod live;
pub(super) mod pages;

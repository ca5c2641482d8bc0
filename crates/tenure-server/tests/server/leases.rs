//! Tests of `tenure.v1` as a client sees it: the whole server over a real connection. There is one file for each call, and one for leases
//! that both APIs use.

mod api;
mod both_apis;
mod grant;
mod keep_alive;
mod list;
mod watch;

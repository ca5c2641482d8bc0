//! Tests of `tenure.v1` as a client sees it: the whole server over a real connection. There is one file for each call, and one for each
//! feature that needs several calls.

mod api;
mod both_apis;
mod caches;
mod compare;
mod explain;
mod grant;
mod holder_only;
mod keep_alive;
mod list;
mod report_exit;
mod watch;

//! Tests of the server as an etcd client sees it: the whole server over a real connection. There is one file for each part of etcd's API,
//! and one for requests that only a broken or hostile client sends.

mod auth;
mod hostile;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod range;
mod stop;
mod txn;

//! The Rust client of Tenure. It speaks etcd's v3 API, so it also works with etcd. It depends on none of the server's crates.
//!
//! | to | use | with etcd |
//! |---|---|---|
//! | hold locks and keys as long as this process runs | [`Session`], from [`Client::session`] | yes |
//! | take a lock, a shared lock or a permit | [`Session::lock`] | yes |
//! | work while this process leads, or see who leads | [`SessionOptions::lead_until`], [`LockRequest::run`], [`Client::observe`] | yes |
//! | share partitions among workers, or get a worker ID | [`SessionOptions::pool`], [`Client::follow_pool`] | no |
//! | read and write keys | [`Client::get`], [`Client::put`], [`Client::delete`], [`Client::txn`] | yes |
//! | follow changes of keys, or keep a copy of them | [`Client::watch`], [`Client::cache`] | yes |
//! | keep a copy that is never out of date | [`CacheOptions::strict`] | no |
//! | list leases, or follow their changes | [`Client::lease_pages`], [`Client::follow_leases`], [`Client::watch_leases`] | no |
//! | find out which clients have died, or why a key is gone | [`Client::list_events`], [`Client::last_change`] | no |
//!
//! A session grants, renews and revokes its own lease. These methods grant leases for other uses. To renew the resulting [`Grant`], pass it
//! to [`Client::hold`], or many of them to a [`Client::lease_group`].
//!
//! | to grant | use | with etcd |
//! |---|---|---|
//! | a lease with a TTL in seconds | [`Client::grant`] | yes |
//! | a lease with milliseconds, a holder, a parent or keys | [`Client::grant_lease`] | no |
//! | many such leases at once | [`Client::grant_all`] | no |
//! | a lease that only lets keys expire | [`Client::grant_anywhere`] | only the TTL |
//!
//! The crate `tenure-agent` adds services, configuration, scheduled jobs and web sessions.
//!
//! * A client takes several endpoints, such as the [`default_endpoints`]. If a member fails, it connects to the next one. It retries reads
//!   and writes, and the cluster applies each write [at most once](Client::put).
//! * A busy client sends locks and small requests on a shared stream, unless you [turn that off](Client::without_multiplexing).
//! * Watches continue after a lost connection. If the revisions in between have been compacted, they fail ([`Watcher`]).
//! * Leases are renewed in the background. The holder can rely on the [`Deadline`] without asking the server ([`KeepAlive`]).
//! * Endpoints with `https:` use TLS. [`Tls`] has the settings for other CAs and client certificates.
//! * [`Client::with_login`] logs in with a user and a password, or with a token.
//! * [`ClientError::reason`] tells why a request failed, and [`ClientError::is_transient`] whether a retry can succeed.
//!
//! ```no_run
//! # async fn demo() -> Result<(), tenure_client::ClientError> {
//! use tenure_client::{Client, Options, Put};
//!
//! let client = Client::new(["127.0.0.1:2379"], Options::default())?;
//! let session = client.session("web@node-7").open().await?;
//! client.put(Put::new("services/web/1", "10.0.0.7:8080").lease(session.id())).await?;
//! let loss = session.lost().await;
//! println!("stop working: {loss}");
//! # Ok(()) }
//! ```

#![warn(missing_docs)]

mod auth;
mod cache;
pub mod channel;
mod claim_key;
pub mod clients;
mod clock;
mod cluster;
pub mod error;
pub mod events;
mod flag;
#[doc(hidden)]
pub mod fuzzing;
pub mod kv;
mod lease_id;
mod lease_table;
mod lease_watch;
pub mod leases;
mod lock;
mod os;
mod panics;
mod pending_children;
pub mod pool;
mod program_name;
mod release_token;
mod renew;
mod retry_pause;
mod tls;
pub mod used_tokens;
pub mod watch;
#[doc(hidden)]
pub mod witness;

#[doc(hidden)]
pub use cache::CacheAge;
pub use cache::{Answer, Cache, CacheFollower, CacheOptions, CachePrefix, CacheUpdate, PartialCache};
#[doc(hidden)]
pub use channel::heartbeat::Heartbeat;
pub use channel::{Client, ClientChannel, Login, Options, default_endpoints};
pub use claim_key::claim_key;
pub use clock::Deadline;
pub use cluster::Snapshot;
pub use error::{ClientError, Outcome, Reason};
pub use kv::{Compare, Delete, Get, KeyRange, Put, Txn};
pub use lease_id::LeaseId;
pub use lease_table::{LeaseFollower, LeasePages, LeaseUpdate};
pub use lease_watch::{LeaseChanges, LeaseWatcher};
pub use leases::{Grant, etcd::whole_seconds};
pub use lock::{
    Lock, LockError, LockRequest,
    break_lock::BrokenLock,
    election::Observer,
    leader_loop::StopSignal,
    queue::{LockQueue, lock_key_ranges, oldest_claim},
    session::{Session, SessionOptions, SessionState},
};
pub use program_name::set_program_name;
pub use renew::{
    keep_alive::{Hold, KeepAlive},
    lease_group::{GroupLease, LeaseGroup},
    loss::Loss,
};
#[doc(hidden)]
pub use retry_pause::RetryPause;
pub use tenure_proto::{authpb, etcdserverpb, health, limits, mvccpb};
pub use tls::{Certificates, Pem, Tls};
pub use watch::{Filter, Notice, Watch, Watcher};
#[doc(hidden)]
pub use watch::{
    Update,
    shared_stream::{KeyWatch, SharedStream, SharedWatcher},
};

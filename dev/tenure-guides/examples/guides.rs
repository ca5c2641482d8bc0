//! Compiles the Rust examples in `docs/`, without running them: `cargo test -p tenure-guides`.
//!
//! Each example is the body of an async function that has a `client` and a `session`, and may use `?`. Each guide has a module here, with
//! the imports and functions that its examples leave out. Doctests would need these lines in the guides, where GitHub shows them.
#![expect(
    dead_code,
    unreachable_code,
    unused_imports,
    unused_variables,
    reason = "the examples are fragments that nothing calls"
)]
#![allow(clippy::unwrap_used, reason = "short examples may leave out error handling")]

use std::error::Error;
use std::time::Duration;

use tenure_client::*;

include!(concat!(env!("OUT_DIR"), "/examples.rs"));

mod caches {
    pub async fn render_top_ten() -> Result<String, tenure_client::ClientError> {
        Ok(String::new())
    }
}

mod config_sets {
    pub use tenure_agent::config::*;

    pub fn set_workers(count: u32) {}
}

mod cron {
    pub use tenure_agent::cron::*;

    pub async fn write_report(scheduled: i64) {}
}

mod locks {
    pub async fn send_mails(token: i64) {}
}

mod pools {
    pub async fn process_next_order(partition: u32, token: i64) {}
    pub async fn hand_out(id: u64) {}

    pub fn customer_id() -> u32 {
        0
    }

    pub fn ms_since_2026() -> u64 {
        0
    }
}

mod services {
    pub use tenure_agent::services::*;
}

mod sessions {
    pub use axum::{Router, routing::get};
    pub use tenure_agent::web_session::*;
    pub use tower_sessions::{Expiry, Session, SessionManagerLayer};
}

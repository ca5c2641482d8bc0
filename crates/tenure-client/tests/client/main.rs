//! The guarantees of this client when members fail. The members are fakes that fail on request.

mod capabilities;
mod failover;
mod fake;
mod future_sizes;
mod late_frames;
mod leases;
mod login;
mod multiplexing;
mod panics;
mod pem;
mod renewals;
mod requests;
mod tls;
mod watches;

use std::time::Duration;

use tenure_client::{Client, Options};

use crate::fake::Fake;

/// The deadline of every wait. Only a test that fails waits so long.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

fn client(members: &[&Fake]) -> Client {
    client_with(members, WAIT_TIMEOUT)
}

/// A client for requests that must time out.
fn short_timeout_client(members: &[&Fake]) -> Client {
    client_with(members, Duration::from_secs(2))
}

fn client_with(members: &[&Fake], timeout: Duration) -> Client {
    let options = Options { dial_timeout: timeout, request_timeout: timeout };
    Client::new(members.iter().map(|member| member.endpoint()), options).expect("well formed endpoints")
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_TIMEOUT, future).await.expect("the wait ends before its deadline")
}

async fn until(condition: impl Fn() -> bool) {
    within(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

//! The guarantees of this client when members fail. The members are fakes that fail on request.

mod fake;
mod leases;
mod login;
mod pem;
mod renewals;
mod requests;
mod tls;
mod watches;

use std::time::Duration;

use tenure_client::{Client, Options};

use crate::fake::Fake;

fn client(members: &[&Fake]) -> Client {
    let options =
        Options { dial_timeout: Duration::from_millis(500), request_timeout: Duration::from_millis(800) };
    Client::new(members.iter().map(|member| member.endpoint()), options).expect("well formed endpoints")
}

async fn within<T>(limit: Duration, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(limit, future).await.expect("it comes in time")
}

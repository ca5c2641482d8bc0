//! The messages on a stream of `Calls.Multiplex`, and responses that a real member rarely sends. The test cluster has the tests with faults.

use tenure_client::{Client, ClientError, Put};
use tenure_proto::leases::{Call, CallResult, MultiplexClosing, MultiplexResponse};
use tokio::task::JoinSet;
use tonic::Code;

use super::{
    client,
    fake::{Fake, Script},
    within,
};

fn answer(calls: &[Call], result: CallResult) -> MultiplexResponse {
    let results = calls.iter().map(|call| CallResult { id: call.id, ..result.clone() }).collect();
    MultiplexResponse { results, ..Default::default() }
}

fn start(respond: fn(&[Call]) -> MultiplexResponse) -> (Fake, Client) {
    let member = Fake::start(Script::default());
    member.script().multiplexing.respond = Some(respond);
    let client = client(&[&member]);
    (member, client)
}

/// Writes until a put is multiplexed. Returns how many ordinary calls that put has made.
async fn first_multiplexed_put(member: &Fake, client: &Client) -> Result<usize, ClientError> {
    within(async {
        while member.script().multiplexing.call_counts.is_empty() {
            member.script().kv_requests = 0;
            client.put(Put::new("k", "v")).await?;
        }
        Ok(member.script().kv_requests)
    })
    .await
}

#[tokio::test]
async fn concurrent_calls_share_a_message() {
    let (member, client) = start(|calls| answer(calls, CallResult::default()));
    assert_eq!(first_multiplexed_put(&member, &client).await.unwrap(), 0);
    let put = |client: Client| async move { client.put(Put::new("k", "v")).await.unwrap() };
    JoinSet::from_iter(vec![client; 20].into_iter().map(put)).join_all().await;
    assert_eq!(member.script().multiplexing.call_counts, [1, 20]);
}

#[tokio::test]
async fn a_declined_write_becomes_an_ordinary_call() {
    let (member, client) = start(|calls| answer(calls, CallResult { declined: true, ..Default::default() }));
    assert_eq!(first_multiplexed_put(&member, &client).await.unwrap(), 1);
}

#[tokio::test]
async fn a_write_after_the_last_id_of_a_closing_stream_becomes_an_ordinary_call() {
    let (member, client) = start(|calls| MultiplexResponse {
        closing: Some(MultiplexClosing { last_id: calls[0].id - 1 }),
        ..Default::default()
    });
    assert_eq!(first_multiplexed_put(&member, &client).await.unwrap(), 1);
}

#[tokio::test]
async fn the_error_of_a_call_means_the_same_as_without_a_stream() {
    let (member, client) = start(|calls| {
        let message = "etcdserver: leader changed".to_owned();
        answer(calls, CallResult { code: Code::Unavailable as u32, message, ..Default::default() })
    });
    let error = first_multiplexed_put(&member, &client).await.unwrap_err();
    assert!(matches!(error, ClientError::Unsure { code: Code::Unavailable, .. }), "{error:?}");
    client.put(Put::new("k", "v")).await.expect("the stream gets no more calls");
}

#[tokio::test]
async fn a_malformed_response_is_an_error() {
    let (member, client) =
        start(|calls| answer(calls, CallResult { response: vec![0xff].into(), ..Default::default() }));
    assert_eq!(first_multiplexed_put(&member, &client).await.unwrap_err().code(), Some(Code::Internal));
}

//! Tests that the client announces its capabilities to the server, and that it handles refused renewals as it announces.

use tenure_client::{
    Get, LeaseId,
    etcdserverpb::{RangeRequest, kv_client::KvClient},
};
use tenure_proto::capabilities::{FAIL_FAST, HEADER, LOCK_WAIT, REFUSED_RENEWALS};

use super::client;
use crate::fake::{Fake, Script};

fn last_header(member: &Fake, name: &str) -> Option<String> {
    member.script().headers.get(name).map(|value| value.to_str().expect("it is text").to_owned())
}

#[tokio::test]
async fn calls_and_streams_have_the_capabilities_and_the_user_agent() {
    let member = Fake::start(Script::default());
    let client = client(&[&member]);
    let expected = Some(format!("{FAIL_FAST},{REFUSED_RENEWALS},{LOCK_WAIT}"));

    client.get(Get::key("k")).await.expect("read");
    assert_eq!(last_header(&member, HEADER), expected);
    assert!(last_header(&member, "user-agent").expect("it is sent").starts_with("tenure-client/"));

    client.renewals().renew(&[LeaseId(7)], None).await.expect("renewed");
    assert_eq!(last_header(&member, HEADER), expected);
}

#[tokio::test]
async fn the_stubs_of_a_program_announce_no_capabilities() {
    let member = Fake::start(Script::default());
    let client = client(&[&member]);

    let channel = client.open_channel().await.expect("connected");
    KvClient::new(channel).range(RangeRequest::default()).await.expect("read");
    assert_eq!(last_header(&member, HEADER), None);

    let channel = client.open_channel_with_login().await.expect("connected");
    KvClient::new(channel).range(RangeRequest::default()).await.expect("read");
    assert_eq!(last_header(&member, HEADER), None);
    assert!(last_header(&member, "user-agent").expect("it is sent").starts_with("tenure-client/"));
}

#[tokio::test]
async fn a_refusal_in_the_response_to_a_renewal_is_reported() {
    let member = Fake::start(Script::default());
    member.script().table.refused = vec![7];
    let client = client(&[&member]);
    let both = [LeaseId(7), LeaseId(8)];

    let error = client.renew_leases(&both).await.expect_err("one is refused");
    assert!(error.is_permission_denied(), "{error:?}");

    let mut renewals = client.renewals();
    let error = renewals.renew(&[LeaseId(7)], None).await.expect_err("it is refused");
    assert!(
        error
            .to_string()
            .starts_with("etcdserver: permission denied; you need write permission for all keys")
    );
    let renewed = renewals.renew(&both, None).await.expect("the other lease is renewed");
    assert!(renewed.refused.contains(&LeaseId(7)));
}

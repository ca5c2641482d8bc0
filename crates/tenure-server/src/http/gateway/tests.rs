//! Tests of the routes and the conversions. Whole calls are tested in `tests/server/gateway.rs` and in `compat`.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use prost::Message as _;
use tenure_proto::{etcdserverpb as pb, leases};
use tenure_state::ids::{MemberId, Revision};

use super::fuzzed::json_and_back;
use super::request::{MESSAGES_MAX, messages, read};
use super::routes::{ROUTES, route};
use super::to_json;
use crate::calls::decode_budget::DecodeBudget;
use crate::calls::request_memory::{RequestMemory, Share};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::metrics::grpc::METHODS;

fn refusal(path: &str, body: &str) -> String {
    let refused =
        messages(body.as_bytes(), route(path).expect("a route"), Revision::NEVER_COMPACTED).expect_err(body);
    refused.message().to_owned()
}

#[track_caller]
fn assert_read_as(path: &str, body: &str, wanted: &str) {
    assert_eq!(json_and_back(path, body.as_bytes()).as_deref(), Some(wanted), "{body}");
}

#[tokio::test]
async fn renewals_do_not_wait_for_the_decode_budget() {
    let budget = DecodeBudget::default();
    budget.admit(1 << 20).await;
    let is_ready = ["/v3/lease/keepalive", "/tenure/v1/leases/keepalive", "/v3/kv/txn"].map(|path| {
        let share = Share::new(RequestMemory::new(1 << 20, &Metrics::new(MemberId(1), 1, false)).into());
        let body = format!("{:5000}", "{}");
        let route = route(path).expect("a route");
        read(body, route, Revision::NEVER_COMPACTED, 1 << 20, share, &budget).now_or_never().is_some()
    });
    assert_eq!(is_ready, [true, true, false]);
}

#[tokio::test]
async fn a_burst_that_waits_for_the_decode_budget_is_not_refused() {
    let budget = DecodeBudget::default();
    let memory = Arc::new(RequestMemory::new(100_000, &Metrics::new(MemberId(1), 1, false)));
    let route = route("/v3/kv/txn").expect("a route");
    let burst = (0..10).map(|_| {
        let share = Share::new(Arc::clone(&memory));
        read(format!("{:60000}", "{}"), route, Revision::NEVER_COMPACTED, 1 << 20, share, &budget)
    });
    try_join_all(burst).await.expect("each body fits");
}

#[test]
fn all_methods_have_a_route() {
    for (method, _) in METHODS.iter().filter(|(method, _)| !method.starts_with("/grpc.")) {
        assert!(ROUTES.values().any(|route| route.method == *method), "{method}");
    }
    assert!(route("/v3beta/kv/put").is_some() && route("/v3alpha/kv/put").is_none());
}

#[test]
fn requests_become_the_same_bytes_as_with_prost() {
    let put =
        pb::PutRequest { key: "a".into(), value: vec![0xfb; 300].into(), lease: -1, ..Default::default() };
    let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
    let txn = pb::TxnRequest { success: vec![op.clone(), op], ..Default::default() };
    let put = format!(r#"{{"key":"YQ==","value":"{}","lease":-1}}"#, "+/v7".repeat(100));
    let body = format!(r#"{{"success":[{{"requestPut":{put}}},{{"request_put":{put}}}]}}"#);
    let converted =
        messages(body.as_bytes(), route("/v3/kv/txn").expect("a route"), Revision::NEVER_COMPACTED)
            .expect("it is valid");
    assert_eq!(converted[5..], txn.encode_to_vec());
    assert_eq!(converted[..5], [0, 0, 0, 2, (txn.encoded_len() - 512) as u8]);
}

#[test]
fn a_delay_of_zero_differs_from_none() {
    assert_read_as(
        "/tenure/v1/leases/keepalive",
        r#"{"maxDelayMs":0}{"max_delay_ms":null}"#,
        r#"{"max_delay_ms":0}{}"#,
    );
}

#[test]
fn numbers_stay_exact_in_all_their_forms() {
    for (given, wanted) in [
        ("9223372036854775807", i64::MAX),
        ("-9223372036854775808", i64::MIN),
        ("\"9007199254740993\"", 9_007_199_254_740_993),
        ("9007199254740993.0", 9_007_199_254_740_993),
        ("9.007199254740993e+15", 9_007_199_254_740_993),
        ("\"1e2\"", 100),
        ("-1500E-2", -15),
    ] {
        assert_read_as(
            "/v3/lease/grant",
            &format!(r#"{{"ID":{given}}}"#),
            &format!(r#"{{"ID":"{wanted}"}}"#),
        );
    }
    for given in
        ["9223372036854775808", "1.5", "15e-1", "1e400", "1e-2147483648", "\"\"", "\".-5e9\"", "true", "[1]"]
    {
        let message = refusal("/v3/lease/grant", &format!(r#"{{"ID":{given}}}"#));
        assert!(message.contains("\"ID\" must be a whole decimal number"), "{given}: {message}");
    }
    assert!(refusal("/v3/cluster/member/remove", r#"{"ID":-1}"#).contains("from 0 to 2^64 - 1"));
    assert!(refusal("/tenure/v1/leases/list", r#"{"limit":4294967296}"#).contains("from 0 to 2^32 - 1"));
}

#[test]
fn only_watches_take_revisions_that_lua_has_rounded() {
    let watch = |revision: &str| format!(r#"{{"create_request":{{"start_revision":{revision}}}}}"#);
    assert!(refusal("/v3/kv/range", r#"{"revision":1.7982360432911e+15}"#).contains("send it as a string"));
    for (sent, start) in [
        ("1.7982360432911e+15", 1_798_236_043_291_051_i64),
        ("\"1.7982360432911e+15\"", 1_798_236_043_291_050),
        ("1.7982360432912E15", 1_798_236_043_291_150),
        ("1.8e+15", 1_799_999_999_999_950),
        ("\"2e+15\"", 1_999_999_999_999_950),
        ("1798236043291100", 1_798_236_043_291_100),
    ] {
        assert_read_as("/v3/watch", &watch(sent), &watch(&format!("\"{start}\"")));
    }
    assert_read_as("/v3/watch", &watch("1.798236043291065e+15"), &watch("\"1798236043291065\""));
    assert_read_as("/v3/watch", &watch("1e13"), &watch("\"10000000000000\""));
}

#[test]
fn base64_is_read_in_all_its_forms() {
    for given in ["+/8=", "+/8", "-_8=", "-_8", r"+\/8=", r"+/\r\n8=\n", "+/9"] {
        assert_read_as("/v3/kv/put", &format!(r#"{{"key":"{given}"}}"#), r#"{"key":"+/8="}"#);
    }
    for given in ["\"YQ=\"", "\"YQ===\"", "\"YWJj====\"", "\"Y\"", "\"a b\"", "\"+_8=\"", "\"YQ==YQ==\"", "1"]
    {
        let message = refusal("/v3/kv/put", &format!(r#"{{"key":{given}}}"#));
        assert!(message.contains("\"key\" must be a string in base64"), "{given}: {message}");
    }
}

#[test]
fn empty_bodies_nulls_and_unknown_names_are_ignored() {
    for body in [
        "",
        " \r\n",
        "\u{feff}{}",
        "{} and more",
        r#"{"key":null,"Key":"YQ==","other":{"key":[1]}}"#,
        r#"{"sort_target":"mod"}"#,
    ] {
        assert_read_as("/v3/kv/range", body, "{}");
    }
    assert_read_as(
        "/v3/kv/range",
        r#"{"sortOrder":2,"sort_target":9}"#,
        r#"{"sort_order":"DESCEND","sort_target":9}"#,
    );
    assert_read_as(
        "/v3/watch",
        r#"{"cancel_request":null,"progress_request":{}}"#,
        r#"{"progress_request":{}}"#,
    );
    let utf16: Vec<u8> = "\u{feff}{\"name\":\"é\"}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(json_and_back("/v3/auth/user/get", &utf16).as_deref(), Some(r#"{"name":"é"}"#));
}

#[test]
fn errors_name_the_field_and_the_place_but_no_value() {
    for (path, body, wanted) in [
        ("/v3/kv/put", r#"{"prev_kv":"true"}"#, r#""prev_kv" must be true or false at line 1 column 18"#),
        ("/v3/kv/put", r#"{"prev_kv":true,"prevKv":true}"#, r#""prev_kv" appears twice"#),
        ("/v3/kv/put", "{\n\"key\":", "EOF while parsing a value at line 2"),
        ("/v3/kv/put", "[]", "expected an object"),
        ("/v3/kv/txn", r#"{"success":{}}"#, r#"expected a list for "success""#),
        ("/v3/kv/txn", r#"{"success":[[]]}"#, r#"expected an object for "success""#),
        ("/v3/kv/txn", r#"{"success":[null]}"#, r#""success" must not contain null"#),
        ("/v3/kv/txn", r#"{"compare":[{"version":0,"lease":0}]}"#, r#""lease" cannot be combined"#),
        (
            "/tenure/v1/leases/revoke",
            r#"{"id":8}"#,
            r#"unknown field "id" (known: ids, reason, release, secret)"#,
        ),
        ("/v3/auth/authenticate", r#"{"password":12345}"#, r#""password" must be a string"#),
        ("/v3/lease/keepalive", r#"{"ID":1} and more"#, "expected value at line 1 column 10"),
    ] {
        let message = refusal(path, body);
        assert!(message.contains(wanted) && !message.contains("12345"), "{body}: {message}");
    }
}

#[test]
fn deep_nesting_is_refused_or_skipped_without_recursion() {
    let nested =
        |levels| format!("{}{{}}{}", r#"{"success":[{"request_txn":"#.repeat(levels), "}]}".repeat(levels));
    assert_read_as("/v3/kv/txn", &nested(42), &nested(42));
    assert!(refusal("/v3/kv/txn", &nested(43)).contains("recursion limit exceeded"));
    assert!(refusal("/v3/kv/txn", &nested(100_000)).contains("recursion limit exceeded"));
    assert!(refusal("/v3/kv/txn", &"[".repeat(1_000_000)).contains("EOF"));
    let unknown = format!(r#"{{"other":{}{}}}"#, "[".repeat(500_000), "]".repeat(500_000));
    assert_read_as("/v3/kv/txn", &unknown, "{}");
}

#[test]
fn a_stream_has_a_limited_number_of_messages() {
    assert_read_as("/v3/lease/keepalive", "", "");
    assert_read_as("/v3/lease/keepalive", "{\"ID\":1}{}\n{\"ID\":2}", r#"{"ID":"1"}{}{"ID":"2"}"#);
    assert_read_as("/v3/lease/keepalive", &"{}".repeat(MESSAGES_MAX), &"{}".repeat(MESSAGES_MAX));
    let message = refusal("/v3/lease/keepalive", &"{}".repeat(MESSAGES_MAX + 1));
    assert_eq!(message, "the body has more than 10000 messages");
}

#[test]
fn responses_leave_out_zeros_except_in_lists_and_oneofs() {
    let lease = leases::Lease {
        id: -5,
        state: leases::State::Active.into(),
        ttl_ms: u64::MAX,
        holder: "\"é\"\n".to_owned(),
        key_count: 2,
        keys: vec!["".into(), "a".into()],
        end: Some(leases::End::default()),
        ..Default::default()
    };
    let response =
        leases::KeepAliveResponse { header: None, exceptions: vec![lease], refused: vec![0, 300, -1] };
    let mut json = Vec::new();
    let message = route("/tenure/v1/leases/keepalive").expect("a route").response;
    to_json::convert(&response.encode_to_vec(), message, &mut json);
    let wanted = concat!(
        r#"{"exceptions":[{"id":"-5","state":"ACTIVE","ttl_ms":"18446744073709551615","holder":"\"é\"\n","#,
        r#""key_count":2,"keys":["","YQ=="],"end":{}}],"refused":["0","300","-1"]}"#
    );
    assert_eq!(String::from_utf8(json).expect("text"), wanted);
    assert_read_as(
        "/v3/kv/txn",
        r#"{"compare":[{"key":"","version":0}]}"#,
        r#"{"compare":[{"version":"0"}]}"#,
    );
}

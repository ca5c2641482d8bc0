//! The answers about nodes, and the sizes of answers.

use hickory_proto::rr::RecordType::{PTR, TXT};

use super::*;
use crate::harness::{free_address, is_secured};

#[test]
fn records_have_the_names_and_addresses_that_consul_gives_them() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--node=one", "--address=127.0.0.1"]);
    let write = |body| agent.put("/v1/catalog/register", body).ok();
    let long = "x".repeat(300);
    // In the secured pass, the agent requires tokens.
    let meta = if is_secured() { json!({"rfc1035-a": "a=b``"}) } else { json!({"a": "b`"}) };
    let tagged = json!({"lan_ipv4": {"Address": "10.0.0.4"}});
    write(
        json!({"Node": "ext", "Address": "10.0.0.1", "NodeMeta": meta, "Service": {"Service": "db", "Port": 5}}),
    );
    write(
        json!({"Node": "v6", "Address": "10.0.0.2", "TaggedAddresses": {"lan_ipv6": "fd00::2"}, "Service": {"Service": "dual"}}),
    );
    write(
        json!({"Node": "v6", "SkipNodeUpdate": true, "Service": {"Service": "own", "Address": "10.0.0.3", "TaggedAddresses": tagged}}),
    );
    write(json!({"Node": "host", "Address": "db.test", "NodeMeta": {"rfc1035-a": long}}));
    write(json!({"Node": "x".repeat(64), "Address": "10.0.0.5", "Service": {"Service": "long"}}));
    expect(
        &agent,
        &[
            (
                "db.service.consul",
                SRV,
                "NoError @ 1 1 5 ext.node.dc1.consul. + ext.node.dc1.consul. 10.0.0.1, ext.node.dc1.consul. a=b``",
            ),
            (
                "own.service.consul",
                SRV,
                "NoError @ 1 1 0 0a000004.addr.dc1.consul. + 0a000004.addr.dc1.consul. 10.0.0.4",
            ),
            (
                "long.service.consul",
                SRV,
                "NoError @ 1 1 0 0a000005.addr.dc1.consul. + 0a000005.addr.dc1.consul. 10.0.0.5",
            ),
            ("own.service.dc1.dc.consul", A, "NoError @ 10.0.0.4"),
            ("own.service.consul", AAAA, NO_DATA),
            ("dual.service.consul", AAAA, "NoError @ fd00::2"),
            ("consul.service.consul", A, "NoError @ 127.0.0.1"),
            ("ext.node.consul", A, "NoError @ 10.0.0.1 + @ a=b``"),
            ("host.node.consul", TXT, &format!("NoError @ {long}")),
            ("1.0.0.10.in-addr.arpa", PTR, "NoError @ ext.node.dc1.consul."),
            ("3.0.0.10.in-addr.arpa", PTR, "NoError @ own.service.dc1.consul."),
            ("0.10.in-addr.arpa", PTR, "NoError"),
            ("9.0.0.10.in-addr.arpa", PTR, "NXDomain"),
            ("consul", NS, "NoError @ one.node.dc1.consul. + one.node.dc1.consul. 127.0.0.1"),
        ],
    );
    write(json!({"Node": "v6", "Address": "10.0.0.2"}));
    assert_eq!(summary(&ask(&agent, "dual.service.consul", AAAA)), NO_DATA);
}

#[test]
fn a_failed_node_keeps_its_name_and_loses_its_instances() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--node=one"]);
    let other = Agent::start(&server.admin(), &["--node=two", "--address=127.0.0.2", "--ttl=2s"]);
    register(&other, json!({"Name": "web"}));
    expect(&agent, &[("web.service.consul", A, "NoError @ 127.0.0.2")]);
    drop(other);
    expect(&agent, &[("web.service.consul", A, NO_NAME)]);
    assert_eq!(data(&ask(&agent, "two.node.consul", A).answers), ["127.0.0.2"]);
}

#[test]
fn a_large_service_gets_a_subset_that_is_not_marked_as_truncated() {
    let server = Server::start_with(&["--max-txn-ops=1000"]);
    put_instances(
        &server,
        "many",
        (0..500).map(|number| format!("10.0.{}.{}:80", number / 256, number % 256)),
    );
    let agent = Agent::start(&server.admin(), &[]);
    let check = |answer: Message, count| {
        assert_eq!((answer.answers.len(), answer.metadata.truncation), (count, false));
        let targets = answer.answers.iter().filter_map(|one| match &one.data {
            RData::SRV(service) => Some(&service.target),
            _ => None,
        });
        assert!(targets.eq(answer.additionals.iter().map(|one| &one.name)));
    };
    check(ask(&agent, "many.service.consul", A), 29);
    for (kind, size, count) in [(A, 512, 29), (SRV, 512, 7), (A, 1232, 74), (SRV, 1232, 19), (SRV, 8192, 135)]
    {
        let mut query = query("many.service.consul", kind);
        query.edns.insert(Edns::new()).set_max_payload(size);
        let (answer, length) = over_udp(&agent, &query.to_vec().expect("a query"));
        assert!(length <= size.into());
        check(answer, count);
    }
    let mut stream = connect(&agent);
    stream.write_all(&framed(&query("many.service.consul", SRV))).expect("it is sent");
    check(read_answer(&mut stream), 500);
}

#[test]
fn metadata_that_needs_a_token_is_not_served() {
    let server = Server::start();
    let flags = [
        "--require-tokens",
        "--address=127.0.0.1",
        "--node-meta=rack:secret",
        "--node-meta=rfc1035-a:public",
    ];
    let agent = Agent::start(&server.admin(), &flags);
    register(&agent, json!({"Name": "web"}));
    let service =
        "NoError @ 1 1 0 a.node.dc1.consul. + a.node.dc1.consul. 127.0.0.1, a.node.dc1.consul. public";
    expect(&agent, &[("a.node.consul", TXT, "NoError @ public"), ("web.service.consul", SRV, service)]);
}

#[test]
fn a_member_on_localhost_has_an_address() {
    let url = format!("http://{}", free_address()).replace("127.0.0.1", "localhost");
    let server = Server::start_with(&["--name=m1", "--advertise-client-urls", &url]);
    let agent = Agent::start(&server.admin(), &[]);
    expect(&agent, &[("m1.node.consul", A, "NoError @ 127.0.0.1")]);
}

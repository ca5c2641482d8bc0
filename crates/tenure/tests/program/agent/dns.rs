//! DNS over UDP and TCP. compat/programs/test_resolvers.py tests it behind real resolvers.

mod nodes;

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{Shutdown, TcpStream, UdpSocket},
    sync::mpsc,
    thread,
};

use hickory_proto::{
    op::{
        Edns, Message, OpCode, Query,
        ResponseCode::{self, FormErr, NXDomain, NoError, NotImp, Refused, ServFail},
    },
    rr::{
        DNSClass, Name, RData, Record,
        RecordType::{self, A, AAAA, ANY, AXFR, CNAME, MX, NS, SOA, SRV},
        rdata,
    },
};
use serde_json::json;

use super::{register, wait_for_ids};
use crate::harness::{Agent, Endpoints, Process, Server, WAIT_TIMEOUT, is_secured, wait_for, without_ipv6};

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_labels(name.split('.').map(str::as_bytes)).expect(name), kind));
    message
}

/// Returns the answer and its size.
fn over_udp(agent: &Agent, query: &[u8]) -> (Message, usize) {
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").expect("a free port"), vec![0; 65_536]);
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
    socket.send_to(query, &agent.dns).expect("it is sent");
    let length = socket.recv(&mut buffer).expect("an answer");
    (Message::from_vec(&buffer[..length]).expect("a message"), length)
}

fn ask(agent: &Agent, name: &str, kind: RecordType) -> Message {
    over_udp(agent, &query(name, kind).to_vec().expect("a query")).0
}

fn data(records: &[Record]) -> Vec<String> {
    records.iter().map(|record| record.data.to_string()).collect::<BTreeSet<_>>().into_iter().collect()
}

fn connect(agent: &Agent) -> TcpStream {
    let stream = TcpStream::connect(&agent.dns).expect("it listens");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
    stream
}

fn framed(query: &Message) -> Vec<u8> {
    let bytes = query.to_vec().expect("a query");
    [&(bytes.len() as u16).to_be_bytes(), &bytes[..]].concat()
}

fn read_answer(stream: &mut TcpStream) -> Message {
    let mut length = [0; 2];
    stream.read_exact(&mut length).expect("an answer");
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer).expect("an answer");
    Message::from_vec(&answer).expect("a message")
}

/// Writes instances directly into the cluster, which is faster than to register them.
fn put_instances(server: &Server, service: &str, endpoints: impl Iterator<Item = String>) {
    let put = |(id, endpoint)| format!("put /services/{service}/{id} {endpoint}\n");
    for puts in endpoints.enumerate().map(put).collect::<Vec<_>>().chunks(1000) {
        let input = format!("\n{}\n\n", puts.concat());
        assert_eq!(crate::harness::run_with_input(server.admin().command(&["txn"]), &input).0, Some(0));
    }
}

/// Registers an instance for each service and address.
fn register_all(agent: &Agent, instances: &[(&str, &str)]) {
    for (id, (name, address)) in instances.iter().enumerate() {
        register(agent, json!({"Name": name, "ID": id.to_string(), "Address": address, "Port": 80}));
    }
}

/// The code, the answers, `| SOA` if that is the authority, and the additional records after `+`. The name in the question is `@`.
fn summary(message: &Message) -> String {
    let shown = |records: &[Record]| {
        let owner =
            |one: &Record| if one.name == message.queries[0].name { "@".into() } else { one.name.to_ascii() };
        let mut lines: Vec<_> =
            records.iter().map(|one| (one.record_type(), format!(" {} {}", owner(one), one.data))).collect();
        // Aliases keep their order.
        lines.sort_by_key(|(kind, line)| (*kind != CNAME).then(|| line.clone()));
        lines.into_iter().map(|(_, line)| line).collect::<Vec<_>>().join(",")
    };
    let authorities: String =
        message.authorities.iter().map(|one| [" | ", one.record_type().into()].concat()).collect();
    let plus = if message.additionals.is_empty() { "" } else { " +" };
    let code = message.metadata.response_code;
    format!("{code:?}{}{authorities}{plus}{}", shown(&message.answers), shown(&message.additionals))
}

const NO_DATA: &str = "NoError | SOA";
const NO_NAME: &str = "NXDomain | SOA";

/// Waits, because the agent gives up on a resolver that a busy machine delays.
#[track_caller]
fn expect(agent: &Agent, answers: &[(&str, RecordType, &str)]) {
    for (name, kind, expected) in answers {
        wait_for(&format!("{name} {kind} is {expected}"), || {
            let found = summary(&ask(agent, name, *kind));
            (found == *expected).then_some(()).ok_or(found)
        });
    }
}

/// A DNS server that refuses all names, or knows a few and never answers for `slow.test`. Returns its flag, and the names that it is asked.
fn resolver(refuses: bool) -> (String, mpsc::Receiver<String>) {
    let (socket, (names, asked)) = (UdpSocket::bind("127.0.0.1:0").expect("a free port"), mpsc::channel());
    let flag = format!("--dns-resolver={}", socket.local_addr().expect("an address"));
    let record = |name: &str, data| Record::from_rdata(Name::from_ascii(name).expect(name), 600, data);
    let address = move |name, text: &str| record(name, text.parse::<std::net::IpAddr>().expect(text).into());
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let request = Message::from_vec(&buffer[..length]).expect("a query");
            let mut response = Message::response(request.metadata.id, OpCode::Query);
            let (name, kind) = (request.queries[0].name.to_ascii(), request.queries[0].query_type);
            response.queries = request.queries;
            let _ = names.send(name.clone());
            let pay = [address("pay.test.", "10.9.0.1"), address("pay.test.", "fd00::9")];
            match &*name {
                _ if refuses => response.metadata.response_code = Refused,
                "slow.test." => continue,
                "shop_db_1." => response.answers.push(address("shop_db_1.", "10.9.0.2")),
                "pay.test." => response.answers.extend(pay),
                "www.test." => {
                    let alias = record("www.test.", RData::CNAME(rdata::CNAME(pay[0].name.clone())));
                    response.answers.extend([alias].into_iter().chain(pay));
                }
                _ => response.metadata.response_code = NXDomain,
            }
            response.answers.retain(|one| [kind, CNAME].contains(&one.record_type()));
            socket.send_to(&response.to_vec().expect("a message"), client).expect("it is sent");
        }
    });
    (flag, asked)
}

#[test]
fn only_healthy_instances_are_in_the_answers() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    register(&agent, json!({"Name": "web", "ID": "1", "Address": "10.0.0.1", "Port": 81, "Tags": ["blue"]}));
    register(
        &agent,
        json!({"Name": "web", "ID": "2", "Address": "2001:db8::2", "Port": 82, "Weights": {"Passing": 7}}),
    );
    register(&agent, json!({"Name": "web", "ID": "3", "Address": "10.0.0.3", "Check": {"TTL": "1h"}}));
    register(&agent, json!({"Name": "支付 v1.2", "Address": "pay.internal", "Port": 84}));
    wait_for_ids(&agent, "web?passing", &["1", "2"]);
    let (v4, v6) =
        ("1 1 81 0a000001.addr.dc1.consul.", "1 7 82 20010db8000000000000000000000002.addr.dc1.consul.");
    for (name, kind, code, answers) in [
        ("WEB.service.tenure", A, NoError, &["10.0.0.1"][..]),
        ("web.service.dc1.consul", AAAA, NoError, &["2001:db8::2"]),
        ("_web._tcp.service.consul", SRV, NoError, &[v4, v6]),
        ("blue.web.service.consul", SRV, NoError, &[v4]),
        ("blue.web.service.consul", AAAA, NoError, &[]),
        ("web.service.consul", MX, NoError, &[]),
        ("0a000001.addr.consul", A, NoError, &["10.0.0.1"]),
        ("0a000001.addr.consul", AAAA, NoError, &[]),
        ("支付 v1.2.service.consul", A, NoError, &["pay.internal."]),
        ("支付 v1.2.service.consul", SRV, NoError, &["1 1 84 pay.internal."]),
        ("green.web.service.consul", A, NXDomain, &[]),
        ("db.service.consul", SRV, NXDomain, &[]),
        ("example.com", A, Refused, &[]),
    ] {
        let answer = ask(&agent, name, kind);
        assert_eq!(
            (answer.metadata.response_code, data(&answer.answers)),
            (code, answers.iter().map(|text| text.to_string()).collect()),
            "{name} {kind}"
        );
        assert!(!answer.metadata.recursion_available && answer.all_sections().all(|record| record.ttl == 0));
    }
    assert_eq!(data(&ask(&agent, "web.service.consul", SRV).additionals), ["10.0.0.1", "2001:db8::2"]);

    let mut damaged = query("web.service.consul", A).to_vec().expect("a query");
    damaged.truncate(20);
    assert_eq!(over_udp(&agent, &damaged).0.metadata.response_code, FormErr);
}

#[test]
fn long_lists_are_shuffled_and_need_edns_or_tcp() {
    let server = Server::start();
    put_instances(&server, "web", (1..=100).map(|number| format!("10.0.0.{number}:80")));
    let agent = Agent::start(&server, &[]);
    let mut question = query("_web._tcp.service.consul", SRV);
    let plain = question.to_vec().expect("a query");
    let (short, size) = over_udp(&agent, &plain);
    assert!(!short.metadata.truncation && size <= 512 && short.answers.len() >= 5, "{short:?}");
    assert_eq!(short.to_vec().expect("a message").len(), size, "nothing follows the last record");
    wait_for("the order changes", || over_udp(&agent, &plain).0.answers != short.answers);

    question.edns.insert(Edns::new()).set_max_payload(8000);
    let (long, _) = over_udp(&agent, &question.to_vec().expect("a query"));
    assert_eq!((long.metadata.truncation, long.answers.len(), long.additionals.len()), (false, 100, 100));

    let mut stream = connect(&agent);
    for _ in 0..2 {
        stream.write_all(&framed(&query("_web._tcp.service.consul", SRV))).expect("it reads");
        let all = read_answer(&mut stream);
        assert_eq!((all.answers.len(), all.additionals.len()), (100, 100));
    }
}

#[test]
fn thousands_of_instances_fill_an_answer_over_tcp_without_the_flag_for_truncation() {
    let server = Server::start_with(&["--max-txn-ops=1000"]);
    put_instances(
        &server,
        "web",
        (0..5000).map(|number| format!("10.0.{}.{}:80", number / 250, number % 250)),
    );
    let agent = Agent::start(&server, &[]);
    let mut stream = connect(&agent);
    for (kind, count_min) in [(A, 4000), (SRV, 800)] {
        stream.write_all(&framed(&query("web.service.consul", kind))).expect("it reads");
        let answer = read_answer(&mut stream);
        let address_count = if kind == SRV { answer.answers.len() } else { 0 };
        assert_eq!((answer.metadata.truncation, answer.additionals.len()), (false, address_count), "{kind}");
        assert!(answer.answers.len() >= count_min, "{kind}: {}", answer.answers.len());
        assert_eq!(data(&answer.answers).len(), answer.answers.len(), "no record is repeated");
    }
    for (offered, size_max) in [(100, 512), (1232, 1232), (8192, 8192)] {
        let mut bytes = with_edns(query("web.service.consul", A));
        let at = bytes.len() - 8;
        bytes[at..at + 2].copy_from_slice(&u16::to_be_bytes(offered));
        let (answer, size) = over_udp(&agent, &bytes);
        assert!(!answer.metadata.truncation && answer.edns.is_some(), "{offered}");
        assert!((size_max - 40..=size_max).contains(&size), "{offered}: {size}");
    }
}

/// The last 11 bytes are the OPT record.
fn with_edns(mut query: Message) -> Vec<u8> {
    query.edns = Some(Edns::new());
    query.to_vec().expect("a query")
}

#[test]
fn answers_follow_changes_of_instances() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    for (address, tag, other) in [("10.0.0.1", "blue", "green"), ("10.0.0.2", "green", "blue")] {
        register(&agent, json!({"Name": "web.v1", "Address": address, "Tags": [tag]}));
        let found = format!("NoError @ {address}");
        expect(&agent, &[("web.v1.service.consul", A, &found), ("v1.service.consul", A, NO_DATA)]);
        expect(&agent, &[(&format!("{tag}.web.v1.service.consul"), A, &found)]);
        expect(&agent, &[(&format!("{other}.web.v1.service.consul"), A, NO_NAME)]);
    }
    agent.request("PUT", "/v1/agent/service/deregister/web.v1").send().ok();
    expect(&agent, &[("web.v1.service.consul", A, NO_NAME), ("v1.service.consul", A, NO_NAME)]);
}

#[test]
fn every_name_above_an_existing_one_exists() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--node=Host.example.test"]);
    register(&agent, json!({"Name": "Orders.eu.V1", "Address": "10.0.0.1", "Tags": ["v1.2.3"]}));
    register(&agent, json!({"Name": "_db", "Address": "10.0.0.2"}));
    for name in [
        "v1.2.3.orders.eu.v1.service.dc1.consul",
        "_orders.eu.v1._tcp.service.tenure",
        "_orders.eu.v1._tcp.consul",
        "_db.service.consul",
        "host.example.test.node.dc1.consul",
        "0a000001.addr.dc1.consul",
    ] {
        wait_for(name, || !ask(&agent, name, A).answers.is_empty());
        for (at, _) in name.match_indices('.') {
            let answer = ask(&agent, &name[at + 1..], MX);
            assert_eq!(
                (&*summary(&answer), answer.metadata.authoritative),
                (NO_DATA, true),
                "{}",
                &name[at + 1..]
            );
        }
    }
    for name in
        ["v2.service.consul", "4.orders.eu.v1.service.consul", "v2._tcp.service.consul", "x.node.consul"]
    {
        assert_eq!(summary(&ask(&agent, name, A)), NO_NAME, "{name}");
    }
}

#[test]
fn the_domains_have_a_name_server_and_nodes() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &["--address=10.0.0.7"]);
    expect(&agent, &[("b.node.consul", A, NO_NAME)]);
    let other = Agent::start(&server.admin(), &["--node=B", "--address=fd00::b"]);
    register(&other, json!({"Name": "web", "Check": {"TTL": "1h"}}));
    put_instances(&server, "db", ["db.test:5432".to_owned()].into_iter());
    expect(
        &agent,
        &[
            (
                "consul",
                SOA,
                "NoError @ ns.consul. hostmaster.consul. 1 3600 600 86400 0 | NS + a.node.dc1.consul. 10.0.0.7",
            ),
            ("tenure", NS, "NoError @ a.node.dc1.tenure. + a.node.dc1.tenure. 10.0.0.7"),
            ("ns.consul", A, "NoError @ 127.0.0.1"),
            ("consul", A, NO_DATA),
            ("dc1.consul", SOA, NO_DATA),
            ("service.consul", NS, NO_DATA),
            ("a.node.consul", A, "NoError @ 10.0.0.7"),
            ("A.node.dc1.tenure", ANY, "NoError @ 10.0.0.7"),
            ("a.node.consul", SRV, NO_DATA),
            ("b.node.consul", AAAA, "NoError @ fd00::b"),
            ("db.test.node.consul", A, "NoError @ db.test."),
            ("test.node.consul", A, NO_DATA),
            ("a.node.dc2.consul", A, NO_NAME),
        ],
    );
    assert_eq!(ask(&agent, "x.service.dc1.tenure", A).authorities[0].name.to_ascii(), "tenure.");
}

#[test]
fn aliases_within_the_domains_are_followed() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    register_all(
        &agent,
        &[
            ("web", "10.0.0.1"),
            ("alias", "web.service.consul"),
            ("second", "Alias.service.tenure."),
            ("mixed", "10.0.0.2"),
            ("mixed", "second.service.consul"),
            ("mixed", "mixed.service.consul"),
            ("mixed", "pay.test"),
            ("dangling", "gone.service.consul"),
            ("ping", "pong.service.consul"),
            ("pong", "ping.service.consul"),
            ("container", "shop_db_1"),
        ],
    );
    expect(
        &agent,
        &[
            ("container.service.consul", A, "NoError @ shop_db_1."),
            ("container.service.consul", SRV, "NoError @ 1 1 80 shop_db_1."),
            ("alias.service.consul", A, "NoError @ web.service.consul., web.service.consul. 10.0.0.1"),
            ("alias.service.consul", AAAA, "NoError @ web.service.consul. | SOA"),
            ("alias.service.consul", CNAME, "NoError @ web.service.consul."),
            ("alias.service.consul", ANY, "NoError @ web.service.consul."),
            (
                "alias.service.consul",
                SRV,
                "NoError @ 1 1 80 web.service.consul. + web.service.consul. 10.0.0.1",
            ),
            (
                "second.service.consul",
                A,
                "NoError @ alias.service.tenure., alias.service.tenure. web.service.consul., web.service.consul. 10.0.0.1",
            ),
            ("mixed.service.consul", A, "NoError @ 10.0.0.1, @ 10.0.0.2"),
            ("dangling.service.consul", A, "NXDomain @ gone.service.consul. | SOA"),
            ("ping.service.consul", A, "ServFail"),
            ("ping.service.consul", CNAME, "NoError @ pong.service.consul."),
            ("ping.service.consul", SRV, "NoError @ 1 1 80 pong.service.consul."),
            // Resolvers that minimize names ask for A before they ask for SRV, and would follow an alias.
            ("_container._tcp.service.consul", A, NO_DATA),
            ("_container._tcp.service.consul", ANY, "NoError @ 1 1 80 shop_db_1."),
        ],
    );
}

#[test]
fn resolvers_are_asked_only_for_the_host_names_of_instances() {
    let (server, (refusing, _), (knowing, asked)) = (Server::start(), resolver(true), resolver(false));
    let agent = Agent::start(&server.admin(), &[&refusing, &knowing]);
    register_all(
        &agent,
        &[
            ("db", "shop_db_1"),
            ("all", "shop_db_1"),
            ("all", "www.test"),
            ("all", "pay.test"),
            ("all", "gone.test"),
            ("all", "10.0.0.1"),
            ("alias", "db.service.consul"),
            ("www", "www.test"),
            ("gone", "gone.test"),
        ],
    );
    for name in ["example.test", "pay.test", "shop_db_1"] {
        let answer = ask(&agent, name, A);
        assert_eq!((&*summary(&answer), answer.metadata.recursion_available), ("Refused", false));
    }
    expect(&agent, &[("example.test.service.consul", A, NO_NAME), ("example.test.node.consul", A, NO_NAME)]);
    assert_eq!(asked.try_recv().ok(), None);
    expect(
        &agent,
        &[
            ("gone.service.consul", A, "NoError @ gone.test."),
            ("db.service.consul", A, "NoError @ 10.9.0.2"),
            ("db.service.consul", AAAA, NO_DATA),
            ("db.service.consul", CNAME, NO_DATA),
            ("all.service.consul", A, "NoError @ 10.0.0.1, @ 10.9.0.1, @ 10.9.0.2"),
            ("all.service.consul", AAAA, "NoError @ fd00::9"),
            ("alias.service.consul", A, "NoError @ db.service.consul., db.service.consul. 10.9.0.2"),
            (
                "_www._tcp.service.consul",
                SRV,
                "NoError @ 1 1 80 www.test. + www.test. 10.9.0.1, www.test. fd00::9",
            ),
        ],
    );
    assert!(ask(&agent, "all.service.consul", ANY).all_sections().all(|record| record.ttl == 0));
}

#[test]
fn one_query_resolves_a_limited_number_of_host_names() {
    let (server, (flag, asked)) = (Server::start(), resolver(false));
    put_instances(&server, "web", (0..100).map(|number| format!("web_{number}:80")));
    let agent = Agent::start(&server, &[&flag]);
    assert_eq!(ask(&agent, "web.service.consul", A).answers[0].record_type(), CNAME);
    assert!((1..=64).contains(&asked.try_iter().collect::<BTreeSet<_>>().len()));
}

#[test]
fn a_silent_resolver_delays_no_other_query() {
    let (server, (flag, _asked)) = (Server::start(), resolver(false));
    let agent = Agent::start(&server.admin(), &[&flag]);
    register_all(&agent, &[("slow", "slow.test"), ("web", "10.0.0.1")]);
    expect(&agent, &[("web.service.consul", A, "NoError @ 10.0.0.1")]);
    let queries = ["slow.service.consul", "web.service.consul"].map(|name| query(name, A));
    let expected = ["NoError @ 10.0.0.1", "NoError @ slow.test."];

    let mut stream = connect(&agent);
    stream.write_all(&queries.each_ref().map(framed).concat()).expect("it reads");
    stream.shutdown(Shutdown::Write).expect("it is open");
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").expect("a free port"), [0; 512]);
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
    for query in &queries {
        socket.send_to(&query.to_vec().expect("a query"), &agent.dns).expect("it is sent");
    }
    for expected in expected {
        assert_eq!(summary(&read_answer(&mut stream)), expected);
        let length = socket.recv(&mut buffer).expect("an answer");
        assert_eq!(summary(&Message::from_vec(&buffer[..length]).expect("a message")), expected);
    }
    assert_eq!(stream.read(&mut buffer).expect("it is closed"), 0);
}

#[test]
fn many_queries_for_a_silent_host_leave_room_for_other_lookups() {
    let (server, (flag, _asked)) = (Server::start(), resolver(false));
    let agent = Agent::start(&server.admin(), &[&flag]);
    register_all(&agent, &[("slow", "slow.test"), ("db", "shop_db_1")]);
    wait_for("the last query is answered first", || {
        let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").expect("a free port"), [0; 512]);
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        for name in ["slow.service.consul"; 100].into_iter().chain(["db.service.consul"]) {
            socket.send_to(&query(name, A).to_vec().expect("a query"), &agent.dns).expect("it is sent");
        }
        let length = socket.recv(&mut buffer).expect("an answer");
        summary(&Message::from_vec(&buffer[..length]).expect("a message")) == "NoError @ 10.9.0.2"
    });
}

#[test]
fn headers_and_edns_follow_the_rfcs() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    register_all(&agent, &[("web", "10.0.0.1")]);
    expect(&agent, &[("web.service.consul", A, "NoError @ 10.0.0.1")]);

    let mixed = ask(&agent, "wEb.SerVice.conSUL", SRV);
    assert!(
        [&mixed.queries[0].name, &mixed.answers[0].name]
            .iter()
            .all(|name| name.to_ascii() == "wEb.SerVice.conSUL.")
    );
    assert_eq!((data(&mixed.answers), mixed.edns), (vec!["1 1 80 0a000001.addr.dc1.consul.".into()], None));

    let changed = |change: &dyn Fn(&mut Message)| {
        let mut message = query("web.service.consul", A);
        change(&mut message);
        with_edns(message)
    };
    let plain = changed(&|_| {});
    let (front, opt) = plain.split_at(plain.len() - 11);
    let with_opt = |rest: &[u8]| [front, &opt[..5], rest].concat();
    let mut two_opts = [&plain[..], opt].concat();
    two_opts[11] = 2;
    let bad_version = ResponseCode::from(1, 0);
    for (what, bytes, code, is_authoritative) in [
        ("an unknown option", with_opt(&[0, 0, 0, 0, 0, 4, 0, 100, 0, 0]), NoError, true),
        ("unknown flags", with_opt(&[0, 0, 0x40, 1, 0, 0]), NoError, true),
        ("version 1", with_opt(&[0, 1, 0, 0, 0, 0]), bad_version, false),
        ("a short OPT record", with_opt(&[0, 0, 0, 0, 0, 4, 0]), FormErr, false),
        ("two OPT records", two_opts, FormErr, false),
        ("no question", changed(&|one| one.queries.clear()), FormErr, false),
        ("two questions", changed(&|one| one.queries.push(one.queries[0].clone())), FormErr, false),
        ("an update", changed(&|one| one.metadata.op_code = OpCode::Update), NotImp, false),
        (
            "another opcode",
            changed(&|one| (one.metadata.op_code, one.queries) = (OpCode::Unknown(15), vec![])),
            NotImp,
            false,
        ),
        ("a zone transfer", changed(&|one| one.queries[0].query_type = AXFR), NotImp, false),
        (
            "an unknown type",
            changed(&|one| one.queries[0].query_type = RecordType::Unknown(1000)),
            NoError,
            true,
        ),
        ("the class CH", changed(&|one| one.queries[0].query_class = DNSClass::CH), NotImp, false),
        ("all classes", changed(&|one| one.queries[0].query_class = DNSClass::ANY), NoError, false),
    ] {
        let answer = over_udp(&agent, &bytes).0;
        assert_eq!(
            (answer.metadata.response_code, answer.metadata.authoritative),
            (code, is_authoritative),
            "{what}"
        );
        let edns = answer.edns.expect(what);
        assert_eq!((edns.version(), edns.flags().z, edns.options().as_ref().len()), (0, 0, 0), "{what}");
    }
    assert!(over_udp(&agent, &with_opt(&[0, 0, 0x80, 0, 0, 0])).0.edns.expect("EDNS").flags().dnssec_ok);

    // No damage to one byte ends the connection, except the one that makes the query a response.
    let mut stream = connect(&agent);
    for (at, value) in (0..plain.len()).flat_map(|at| [0, 1, 41, 0x7f, 0xc0, 0xff].map(|value| (at, value))) {
        let mut bytes = plain.clone();
        bytes[at] = if at == 2 { value & 0x7f } else { value };
        stream.write_all(&[&(bytes.len() as u16).to_be_bytes(), &bytes[..]].concat()).expect("it reads");
        assert_eq!(read_answer(&mut stream).metadata.id.to_be_bytes(), bytes[..2]);
    }
}

#[test]
fn an_agent_that_restarts_without_its_cluster_answers_unless_the_copy_is_too_old() {
    let mut server = Server::start_any();
    put_instances(&server, "db", ["10.0.0.9:5432".to_owned()].into_iter());
    let mut agent = Agent::start(&server, &["--address=10.0.0.7"]);
    let mut strict = Agent::start(&server, &["--node=b", "--max-stale=5s"]);
    register(&agent, json!({"Name": "web", "Tags": ["v1"]}));
    for one in [&agent, &strict] {
        // With a limited user, an agent follows and saves only the services that were asked for.
        assert_eq!(data(&ask(one, "db.service.consul", A).answers), ["10.0.0.9"]);
        let saved = if is_secured() { r#"["db","# } else { r#""services":[[null,"# };
        wait_for("the copy is saved", || {
            std::fs::read_to_string(one.state_file("copy/manifest")).is_ok_and(|text| text.contains(saved))
        });
    }
    server.kill();
    agent.restart();
    strict.restart();
    assert_eq!(data(&ask(&agent, "db.service.consul", A).answers), ["10.0.0.9"]);
    assert_eq!(data(&ask(&agent, "v1.web.service.consul", A).answers), ["10.0.0.7"]);
    let if_unknown = if is_secured() { ServFail } else { NXDomain };
    assert_eq!(ask(&agent, "other.service.consul", A).metadata.response_code, if_unknown);
    assert_eq!(ask(&strict, "db.service.consul", A).metadata.response_code, ServFail);
}

#[test]
fn a_partial_copy_answers_for_a_new_tag_while_the_cluster_hangs() {
    let server = Server::start();
    put_instances(&server, "web", ["10.0.0.1:80", "10.0.0.2:80"].map(str::to_owned).into_iter());
    let agent = Agent::start(&server, &["--whole-copy-max=1"]);
    register(&agent, json!({"Name": "web", "Address": "10.0.0.7", "Tags": ["1.2.3.4.5.6.7"]}));
    expect(&agent, &[("web.service.consul", A, "NoError @ 10.0.0.1, @ 10.0.0.2, @ 10.0.0.7")]);
    server.process().pause();
    // Each dot gives the name of another service that the copy lacks.
    expect(&agent, &[("1.2.3.4.5.6.7.web.service.consul", A, "NoError @ 10.0.0.7")]);
    server.process().resume();
}

#[test]
fn an_agent_without_a_copy_denies_no_name() {
    let mut server = Server::start();
    server.kill();
    let agent = Agent::launch(&server, &["--address=10.0.0.7"]);
    assert_eq!(summary(&ask(&agent, "a.node.consul", A)), "NoError @ 10.0.0.7");
    register(&agent, json!({"Name": "db", "Tags": ["v1"]}));
    assert_eq!(summary(&ask(&agent, "v1.db.service.consul", A)), "NoError @ 10.0.0.7");
    for name in ["web.service.consul", "v2.db.service.consul", "b.node.consul"] {
        assert_eq!(ask(&agent, name, A).metadata.response_code, ServFail, "{name}");
    }
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only on Linux does the agent choose the source address")]
fn a_reply_comes_from_the_address_that_was_asked() {
    let server = Server::start();
    for all in ["--dns=0.0.0.0:0", "--dns=[::]:0"] {
        if all.contains("::") && without_ipv6() {
            continue;
        }
        let dir = tempfile::tempdir().expect("a directory");
        let mut command = server.command(&["agent", "--listen=0", all, "--allow-remote-dns"]);
        let agent = Process::start(command.current_dir(&dir));
        let line = agent.stderr.wait_for("the agent is listening");
        let port = line.rsplit_once(':').expect("a port").1.trim_matches('"');
        for address in ["127.0.0.1", "127.0.0.2"] {
            let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
            socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
            socket
                .send_to(&with_edns(query("consul", SOA)), format!("{address}:{port}"))
                .expect("it is sent");
            let (_, source) = socket.recv_from(&mut [0; 512]).expect("an answer");
            assert_eq!(source.ip().to_string(), address, "{all}");
        }
    }
}

#[test]
fn the_node_of_another_agent_has_an_address_without_instances() {
    let server = Server::start();
    let one = Agent::start(&server, &[]);
    let _other = Agent::start(&server, &["--node=b", "--address=10.0.0.2"]);
    // Only DNS queries cause the agents to join the list of nodes.
    wait_for("it is resolved", || data(&ask(&one, "b.node.consul", A).answers) == ["10.0.0.2"]);
    assert_eq!(ask(&one, "c.node.consul", A).metadata.response_code, NXDomain);
}

#[test]
fn tagged_addresses_replace_the_address() {
    let server = Server::start();
    let agent = Agent::start(&server, &[]);
    for (id, address, v4, v6) in
        [("1", "10.0.0.1", "10.0.0.9", "fd00::1"), ("2", "fd00::2", "10.0.0.2", "fd00::9")]
    {
        let tagged = json!({"lan_ipv4": {"Address": v4}, "lan_ipv6": {"Address": v6}});
        register(&agent, json!({"Name": "web", "ID": id, "Address": address, "TaggedAddresses": tagged}));
    }
    assert_eq!(data(&ask(&agent, "web.service.consul", A).answers), ["10.0.0.2", "10.0.0.9"]);
    assert_eq!(data(&ask(&agent, "web.service.consul", AAAA).answers), ["fd00::1", "fd00::9"]);
    assert_eq!(ask(&agent, "web.service.consul", SRV).answers.len(), 2);
}

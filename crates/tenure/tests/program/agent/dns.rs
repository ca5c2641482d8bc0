//! DNS over UDP and TCP.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{TcpStream, UdpSocket},
};

use hickory_proto::{
    op::{Edns, Message, Query, ResponseCode},
    rr::{Name, Record, RecordType},
};
use serde_json::json;

use super::{register, wait_for_ids};
use crate::harness::{Agent, Endpoints, PATIENCE, Server, wait_for};

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.add_query(Query::query(Name::from_labels(name.split('.').map(str::as_bytes)).expect(name), kind));
    message
}

/// Returns the answer and its size.
fn over_udp(agent: &Agent, query: &[u8]) -> (Message, usize) {
    let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").expect("a free port"), vec![0; 65_536]);
    socket.set_read_timeout(Some(PATIENCE)).expect("a socket");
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
    let (v4, v6) = ("1 1 81 0a000001.addr.consul.", "1 7 82 20010db8000000000000000000000002.addr.consul.");
    use RecordType::{A, AAAA, MX, SRV};
    use ResponseCode::{NXDomain, NoError, Refused};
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
    assert_eq!(over_udp(&agent, &damaged).0.metadata.response_code, ResponseCode::FormErr);
}

#[test]
fn long_lists_are_shuffled_and_need_edns_or_tcp() {
    let server = Server::start();
    let puts: String =
        (1..=100).map(|number| format!("put /services/web/{number} 10.0.0.{number}:80\n")).collect();
    assert_eq!(crate::harness::run_with_input(server.command(&["txn"]), &format!("\n{puts}\n\n")).0, Some(0));
    let agent = Agent::start(&server, &[]);
    let mut question = query("_web._tcp.service.consul", RecordType::SRV);
    let plain = question.to_vec().expect("a query");
    let (short, size) = over_udp(&agent, &plain);
    assert!(short.metadata.truncation && size <= 512 && short.answers.len() >= 5, "{short:?}");
    assert_eq!(short.to_vec().expect("a message").len(), size, "nothing follows the last record");
    wait_for("the order changes", || over_udp(&agent, &plain).0.answers != short.answers);

    question.edns.insert(Edns::new()).set_max_payload(5000);
    let (long, _) = over_udp(&agent, &question.to_vec().expect("a query"));
    assert_eq!((long.metadata.truncation, long.answers.len(), long.additionals.len()), (false, 100, 0));

    let mut stream = TcpStream::connect(&agent.dns).expect("it listens");
    for _ in 0..2 {
        stream.write_all(&[&(plain.len() as u16).to_be_bytes(), &plain[..]].concat()).expect("it reads");
        let mut length = [0; 2];
        stream.read_exact(&mut length).expect("an answer");
        let mut answer = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut answer).expect("an answer");
        let all = Message::from_vec(&answer).expect("a message");
        assert_eq!((all.answers.len(), all.additionals.len()), (100, 100));
    }
}

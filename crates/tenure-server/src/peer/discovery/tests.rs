//! Tests with a DNS server on loopback.

use std::net::Ipv4Addr;

use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{Name, Record, RecordType};
use tokio::net::UdpSocket;

use super::*;
use crate::config::Asked;

/// The name of an SRV record without `._tcp.test.`, its target and its port.
type Srv = (&'static str, &'static str, u16);

const THREE: [Srv; 3] = [
    ("_etcd-server", "n3.test.", 2380),
    ("_etcd-server", "N1.test.", 2380),
    ("_etcd-server", "n2.test.", 2380),
];

/// `n1.test.` and `alias.test.` have the address 127.0.0.1, and `n2.test.` has 127.0.0.2. Lookups in `broken.` fail.
fn answer(query: Message, records: &[Srv]) -> Message {
    let name = query.queries[0].name().clone();
    let kind = query.queries[0].query_type();
    let text = name.to_lowercase().to_ascii();
    let data: Vec<_> = match (kind, text.as_str()) {
        (RecordType::A, "n1.test." | "alias.test.") => vec![RData::A(Ipv4Addr::new(127, 0, 0, 1).into())],
        (RecordType::A, "n2.test.") => vec![RData::A(Ipv4Addr::new(127, 0, 0, 2).into())],
        (RecordType::SRV, _) => {
            let named = records.iter().filter(|(service, ..)| text == format!("{service}._tcp.test."));
            named
                .map(|(_, host, port)| RData::SRV(SRV::new(0, 0, *port, Name::from_ascii(host).unwrap())))
                .collect()
        }
        _ => Vec::new(),
    };
    let mut response = Message::response(query.metadata.id, query.metadata.op_code);
    if text.ends_with(".broken.") {
        response.metadata.response_code = ResponseCode::ServFail;
    }
    response.add_queries(query.queries);
    response.add_answers(data.into_iter().map(|data| Record::from_rdata(name.clone(), 0, data)));
    response
}

async fn resolver(records: Vec<Srv>) -> TokioResolver {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut server = NameServerConfig::udp(Ipv4Addr::LOCALHOST.into());
    server.connections[0].port = socket.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut packet = [0; 1500];
        while let Ok((len, client)) = socket.recv_from(&mut packet).await {
            let response = answer(Message::from_vec(&packet[..len]).unwrap(), &records);
            socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
        }
    });
    let servers = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(servers, TokioRuntimeProvider::default());
    builder.options_mut().use_hosts_file = ResolveHosts::Never;
    builder.build().unwrap()
}

fn config(flags: &str) -> Config {
    let args = flags.split_whitespace().chain(["--data-dir=/nonexistent"]).map(str::to_owned);
    let Asked::Serve(config, _) = Config::read(args, []).unwrap() else { panic!("{flags}") };
    *config
}

/// The configuration of a member that advertises `url`.
async fn discovered(records: &[Srv], url: &str, flags: &str) -> Result<Config, String> {
    let config = config(&format!("--discovery-srv=test --initial-advertise-peer-urls={url} {flags}"));
    let resolver = resolver(records.to_vec()).await;
    discover_with(&resolver, &config, config.discovery.as_ref().unwrap())
        .await
        .map_err(|error| error.to_string())
}

#[tokio::test]
async fn all_members_start_from_the_same_state_with_the_ids_of_a_static_cluster() {
    let listed = "a=http://n1.test:2380,b=http://n2.test:2380,c=http://n3.test:2380";
    let mut states = Vec::new();
    // By an alias, by the address, and by a name that has no address yet.
    for (name, url) in
        [("a", "http://alias.test:2380"), ("b", "http://127.0.0.2:2380"), ("c", "http://n3.test:2380")]
    {
        let fresh = discovered(&THREE, url, &format!("--name={name}")).await.unwrap().new_cluster();
        assert_eq!(
            fresh.origin,
            config(&format!("--name={name} --initial-cluster={listed}")).new_cluster().origin
        );
        states.push(fresh.members);
    }
    assert!(states.iter().all(|members| *members == states[0] && members.len() == 3), "{states:?}");
}

#[tokio::test]
async fn the_records_of_both_services_count_if_they_have_the_suffix() {
    let records = [
        ("_etcd-server-ssl-blue", "n1.test.", 1),
        ("_etcd-server-blue", "n1.test.", 2),
        ("_etcd-server-blue", ".", 0),
        ("_etcd-server", "n1.test.", 3),
    ];
    let config = discovered(&records, "https://127.0.0.1:1", "--discovery-srv-name=blue --peer-auto-tls")
        .await
        .unwrap();
    let urls: Vec<_> = config.initial_cluster.iter().flat_map(|member| &member.peer_urls).collect();
    assert_eq!(urls, ["https://n1.test:1", "http://n1.test:2"]);
    assert_eq!(config.advertise_peer_urls, ["https://n1.test:1"]);
}

#[tokio::test]
async fn records_that_cannot_form_a_cluster_are_refused_with_the_cause() {
    let with = |record: Srv| [&THREE[..], &[record]].concat();
    let own = "http://127.0.0.1:2380";
    let secured = "https://n1.test:2380";
    for (records, url, flags, why) in [
        (vec![], own, "", "_etcd-server-ssl._tcp.test has no SRV records, and _etcd-server._tcp.test has no"),
        (vec![], own, "--discovery-srv=broken", "the lookup of _etcd-server._tcp.broken failed"),
        (
            THREE.into(),
            "http://127.0.0.1:1",
            "",
            "http://n2.test:2380 (127.0.0.2), http://n3.test:2380 (no address)",
        ),
        (THREE.into(), secured, "--peer-auto-tls", "none has the scheme, address and port"),
        (with(("_etcd-server", "alias.test.", 2380)), own, "", "several records resolve to this member"),
        (with(("_etcd-server", "alias.test.", 2380)), "http://alias.test:2380", "", "several records"),
        (with(("_etcd-server-ssl", "n4.test.", 2380)), own, "", "https://n4.test:2380 needs TLS"),
        (with(("_etcd-server-ssl", "n1.test.", 2380)), secured, "--peer-auto-tls", "for both http and https"),
        (vec![THREE[1]], own, "--initial-cluster-state=existing", "only the record of this member"),
    ] {
        let error = discovered(&records, url, flags).await.expect_err(why);
        assert!(error.contains(why), "{error}");
    }
}

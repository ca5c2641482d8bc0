//! One test for each rule of the xDS protocol.

use std::mem;

use prost::Message;

use super::{Kind::*, *};
use crate::{Endpoint, Health, assignment, proto};

#[derive(Default)]
struct Services {
    /// `None` while there is no copy.
    list: Option<Arc<[String]>>,
    is_list_due: bool,
    watched: BTreeSet<String>,
    due: BTreeSet<String>,
    resumed_from: Vec<String>,
    /// Of each service.
    endpoints: Vec<Endpoint>,
}

impl Source for Services {
    fn resume_from(&mut self, version: &str) {
        self.resumed_from.push(version.to_owned());
    }

    fn watch(&mut self, name: &str) {
        self.watched.insert(name.to_owned());
        self.due.insert(name.to_owned());
    }

    fn unwatch(&mut self, name: &str) {
        assert!(self.watched.remove(name));
    }

    fn watch_clusters(&mut self, is_watched: bool) {
        self.is_list_due = is_watched;
    }

    fn take_clusters(&mut self) -> Option<Arc<[String]>> {
        self.list.clone().filter(|_| mem::take(&mut self.is_list_due))
    }

    fn take_assignments(&mut self) -> Vec<Bytes> {
        mem::take(&mut self.due)
            .intersection(&self.watched)
            .map(|name| assignment(name, self.endpoints.clone()))
            .collect()
    }

    fn version(&self) -> String {
        "7".to_owned()
    }
}

/// Lists of names are separated by spaces. Methods return the responses that they cause, such as `cds[a b] eds[a]`.
struct Client {
    stream: Stream,
    services: Services,
    last: [DiscoveryResponse; 3],
}

fn request(kind: Kind, names: &str, nonce: &str) -> DiscoveryRequest {
    DiscoveryRequest {
        type_url: kind.type_url().to_owned(),
        resource_names: names.split_whitespace().map(str::to_owned).collect(),
        response_nonce: nonce.to_owned(),
        ..Default::default()
    }
}

impl Client {
    fn new(services: &str) -> Client {
        let stream = Stream::new(Pool::new(|name| !name.contains('/')));
        let mut client = Client { stream, services: Services::default(), last: Default::default() };
        assert_eq!(client.list(services), "");
        client
    }

    fn send(&mut self, request: DiscoveryRequest) -> Result<Option<Notice>, RequestError> {
        self.stream.receive(request, &mut self.services)
    }

    /// Also accepts the last response.
    fn ask(&mut self, kind: Kind, names: &str) -> String {
        self.ask_with(kind, names, &self.last[kind as usize].nonce.clone())
    }

    fn ask_with(&mut self, kind: Kind, names: &str, nonce: &str) -> String {
        assert_eq!(self.send(request(kind, names, nonce)), Ok(None));
        self.responses()
    }

    fn list(&mut self, names: &str) -> String {
        self.services.list = Some(names.split_whitespace().map(str::to_owned).collect());
        self.services.is_list_due = true;
        self.responses()
    }

    fn change(&mut self, name: &str) -> String {
        self.services.due.insert(name.to_owned());
        self.responses()
    }

    fn responses(&mut self) -> String {
        let mut all = Vec::new();
        while let Some((kind, response)) = self.stream.next_response(&mut self.services) {
            assert_eq!(response.type_url, kind.type_url());
            assert!(response.resources.iter().all(|one| one.type_url == kind.type_url()));
            // All types have their name in the same field.
            let name = |one: &proto::Any| proto::Listener::decode(&*one.value).unwrap().name;
            let names: Vec<_> = response.resources.iter().map(name).collect();
            all.push(format!("{}[{}]", kind.label(), names.join(" ")));
            self.last[kind as usize] = response;
        }
        all.join(" ")
    }
}

#[test]
fn an_ack_gets_no_response_whatever_the_order_of_its_names() {
    let mut client = Client::new("a");
    for kind in Kind::ALL {
        assert_eq!(client.ask(kind, "a b a"), format!("{}[a b]", kind.label()));
        assert!(client.stream.awaits_answer(kind));
        assert_eq!(client.ask(kind, "b a"), "");
        assert!(!client.stream.awaits_answer(kind));
    }
}

#[test]
fn each_response_has_a_new_version_and_nonce() {
    let mut client = Client::new("");
    for (names, version, nonce) in [("a", "7-1", "1"), ("a b", "7-2", "2")] {
        client.ask(Clusters, names);
        assert_eq!((&*client.last[0].version_info, &*client.last[0].nonce), (version, nonce));
    }
}

#[test]
fn a_nack_is_reported_once_and_only_a_change_is_sent_after_it() {
    let mut client = Client::new("a");
    client.ask(Endpoints, "a");
    let error_detail = Some(proto::Status { message: Bytes::from_static(b"bad \xc3") });
    let nack = DiscoveryRequest { error_detail, ..request(Endpoints, "a", "1") };
    let notice = Notice::Rejected { kind: Endpoints, reason: "bad \u{fffd}".to_owned() };
    assert_eq!(client.send(nack.clone()), Ok(Some(notice)));
    assert_eq!(client.send(nack), Ok(None));
    assert_eq!(client.responses(), "");
    assert_eq!(client.change("a"), "eds[a]");
}

#[test]
fn a_stale_nonce_gets_no_response() {
    let mut client = Client::new("");
    client.ask(Endpoints, "a");
    client.ask(Endpoints, "a b");
    for stale in ["", "1"] {
        assert_eq!(client.ask_with(Endpoints, "a b c", stale), "");
    }
    assert_eq!(client.ask(Endpoints, "a b c"), "eds[c]");
}

#[test]
fn changes_collect_until_the_client_answers() {
    let mut client = Client::new("");
    client.ask(Endpoints, "a b c");
    for name in ["a", "c", "a"] {
        assert_eq!(client.change(name), "");
    }
    assert_eq!(client.ask(Endpoints, "a b c"), "eds[a c]");
}

#[test]
fn a_client_that_reconnects_gets_its_resources_again() {
    let mut client = Client::new("a");
    for kind in [Listeners, Endpoints, Clusters, Endpoints] {
        let version_info = kind.label().to_owned();
        client.send(DiscoveryRequest { version_info, ..request(kind, "a", "old") }).unwrap();
    }
    assert_eq!(client.services.resumed_from, ["eds", "cds"]);
    assert_eq!(client.responses(), "cds[a] eds[a] lds[a]");
}

#[test]
fn only_endpoints_are_sent_in_part() {
    let mut client = Client::new("");
    for (kind, expected) in [(Listeners, "lds[a b]"), (Clusters, "cds[a b]"), (Endpoints, "eds[b]")] {
        client.ask(kind, "a");
        assert_eq!(client.ask(kind, "a b"), expected);
    }
}

#[test]
fn an_empty_list_is_the_wildcard_until_a_request_has_had_names() {
    let mut client = Client::new("a b");
    assert_eq!(client.ask(Clusters, ""), "cds[a b]");
    assert_eq!(client.ask(Clusters, ""), "");
    assert_eq!(client.list("a b"), "");
    assert_eq!(client.list("a"), "cds[a]");
    assert_eq!(client.ask(Clusters, "* a x"), "cds[a x]");
    for names in ["x", ""] {
        assert_eq!(client.ask(Clusters, names), "");
        assert_eq!(client.list("c"), "");
    }
    assert_eq!(client.ask(Clusters, "*"), "cds[c]");
}

#[test]
fn the_wildcard_has_no_listeners_and_does_not_apply_to_endpoints() {
    for wildcard in ["", "*"] {
        let mut client = Client::new("a");
        assert_eq!(client.ask(Listeners, wildcard), "lds[]");
        assert_eq!(client.ask(Listeners, wildcard), "");
        assert_eq!(client.ask(Endpoints, wildcard), "");
    }
}

#[test]
fn the_wildcard_of_clusters_waits_for_a_copy() {
    let mut client = Client::new("");
    client.services.list = None;
    assert_eq!(client.ask(Clusters, "* x"), "");
    assert_eq!(client.list("a"), "cds[a x]");
}

#[test]
fn unsubscribing_ends_the_updates() {
    let mut client = Client::new("");
    client.ask(Endpoints, "a b");
    assert_eq!(client.ask(Endpoints, "a"), "");
    assert_eq!(client.change("b"), "");
    assert_eq!(client.ask(Endpoints, ""), "");
    assert_eq!(client.change("a"), "");
}

#[test]
fn a_resource_that_was_dropped_with_a_stale_nonce_is_sent_again() {
    for (kind, expected) in [(Listeners, "lds[a b]"), (Clusters, "cds[a b]"), (Endpoints, "eds[b]")] {
        let mut client = Client::new("");
        client.ask(kind, "a b");
        assert_eq!(client.ask_with(kind, "a", ""), "");
        assert_eq!(client.ask(kind, "a b"), expected);
    }
}

#[test]
fn a_client_that_drops_a_type_need_not_answer() {
    let mut client = Client::new("");
    client.ask(Listeners, "a");
    assert_eq!(client.ask_with(Listeners, "a b", ""), "");
    assert_eq!(client.ask_with(Listeners, "", ""), "");
    assert_eq!(client.ask_with(Listeners, "a", ""), "lds[a]");
}

#[test]
fn endpoints_follow_a_cluster_that_returns_without_waiting_for_its_ack() {
    let mut client = Client::new("a b");
    client.ask(Clusters, "");
    assert_eq!(client.ask(Endpoints, "a b"), "eds[a b]");
    client.ask(Endpoints, "a b");
    client.ask(Clusters, "");
    assert_eq!(client.list("a"), "cds[a]");
    client.ask(Clusters, "");
    assert_eq!(client.list("a b c"), "cds[a b c] eds[b]");
}

#[test]
fn invalid_and_reserved_names_do_not_exist() {
    let mut client = Client::new("* a xdstp:b");
    assert_eq!(client.ask(Clusters, ""), "cds[a]");
    assert_eq!(client.ask(Listeners, "a a/b xdstp:b"), "lds[a]");
    assert_eq!(client.ask(Endpoints, "* a a/b"), "eds[a]");
}

#[test]
fn an_unknown_type_is_reported_and_a_missing_one_is_refused() {
    let mut client = Client::new("a");
    let unknown = DiscoveryRequest { type_url: "secrets".to_owned(), ..Default::default() };
    assert_eq!(client.send(unknown), Ok(Some(Notice::UnknownType("secrets".to_owned()))));
    assert_eq!(client.ask(Clusters, ""), "cds[a]");
    assert_eq!(client.send(DiscoveryRequest::default()), Err(RequestError::NoType));
}

#[test]
fn names_are_limited() {
    let send = |count| Client::new("").send(request(Endpoints, &"a ".repeat(count), ""));
    assert_eq!(send(NAME_COUNT_MAX), Ok(None));
    assert!(matches!(send(NAME_COUNT_MAX + 1), Err(RequestError::TooManyNames { .. })));
}

#[test]
fn different_names_are_limited_for_all_streams_until_one_ends() {
    let pool = Pool::new(|_| true);
    let open = |prefix: u8, count| {
        let names: Vec<_> = (0..count).map(|number| format!("{prefix}-{number}")).collect();
        let mut stream = Stream::new(Arc::clone(&pool));
        stream.receive(request(Endpoints, &names.join(" "), ""), &mut Services::default()).map(|_| stream)
    };
    let mut streams: Vec<_> = (0..4).map(|prefix| open(prefix, NAME_COUNT_MAX).unwrap()).collect();
    assert!(open(0, 1).is_ok());
    assert!(matches!(open(4, 1), Err(RequestError::Full { .. })));
    streams.pop();
    assert!(open(4, NAME_COUNT_MAX).is_ok());
}

#[test]
fn java_gets_a_new_alias_whenever_the_last_healthy_endpoint_goes() {
    let mut client = Client::new("");
    let node = Some(proto::Node { user_agent_name: JAVA_USER_AGENT.to_owned(), ..Default::default() });
    client.send(DiscoveryRequest { node, ..request(Listeners, "a", "") }).unwrap();
    client.responses();
    for (health, cluster) in [
        (Health::Healthy, "a"),
        (Health::Draining, "a/7-3"),
        (Health::Unhealthy, "a/7-3"),
        (Health::Healthy, "a/7-3"),
        (Health::Unhealthy, "a/7-7"),
    ] {
        client.services.endpoints =
            vec![Endpoint { address: "[::1]:1".parse().unwrap(), fallbacks: Vec::new(), health, weight: 1 }];
        client.change("a");
        client.ask(Endpoints, "a");
        client.ask(Listeners, "a");
        assert_eq!(client.last[2].resources[0].value, resources::listener("a", cluster));
    }
}

#[test]
fn only_java_gets_fallbacks_as_endpoints() {
    for (user_agent, expected) in [("envoy", vec![1]), (JAVA_USER_AGENT, vec![0, 0])] {
        let mut client = Client::new("");
        let address = "127.0.0.1:1".parse().unwrap();
        let fallbacks = vec!["::1".parse().unwrap()];
        client.services.endpoints = vec![Endpoint { address, fallbacks, health: Health::Healthy, weight: 1 }];
        let node = Some(proto::Node { user_agent_name: user_agent.to_owned(), ..Default::default() });
        client.send(DiscoveryRequest { node, ..request(Endpoints, "a", "") }).unwrap();
        client.responses();
        let sent = proto::ClusterLoadAssignment::decode(&*client.last[1].resources[0].value).unwrap();
        let endpoints = sent.endpoints[0].lb_endpoints.iter().flat_map(|one| &one.endpoint);
        assert_eq!(Vec::from_iter(endpoints.map(|one| one.additional_addresses.len())), expected);
    }
}

#[test]
fn a_client_that_reconnects_keeps_its_latest_alias() {
    let mut client = Client::new("");
    assert_eq!(client.ask(Clusters, "a a/5-1 a/6-1"), "cds[a a/5-1 a/6-1]");
    client.ask(Listeners, "a");
    assert_eq!(client.last[2].resources[0].value, resources::listener("a", "a/6-1"));
}

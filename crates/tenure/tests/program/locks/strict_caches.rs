//! Strict caches, and the `cache` commands.

use std::time::Duration;

use serde_json::json;
use tenure_client::{
    Cache, Client, Delete, Put, Reason,
    leases::{Lease, ListRequest},
};

use crate::harness::{Cluster, Endpoints, Proxy, Server, block_on, eventually};

const PREFIX: &str = "k/";
const KEY: &str = "k/1";

/// The longest TTL, so that a busy machine rarely loses a lease.
const TTL: Duration = Duration::from_secs(4);

fn start() -> Server {
    let server = Server::start();
    server.done(&["cache", "allow", PREFIX]);
    server
}

async fn open(client: &Client) -> Cache {
    client.cache(PREFIX).strict_with_ttl("reader", TTL).open().await.expect("a strict cache")
}

async fn put(client: &Client, value: &str) {
    client.put(Put::new(KEY, value.to_owned())).await.expect("a put");
}

async fn value(cache: &Cache) -> String {
    let kv = cache.get(KEY).await.expect("an answer").value.expect("the key exists");
    String::from_utf8(kv.value.into()).expect("text")
}

async fn leases(client: &Client, ended: bool) -> Vec<Lease> {
    client.list_leases(ListRequest { ended, ..ListRequest::default() }).await.expect("a list").leases
}

#[test]
fn no_read_is_stale_after_a_write_through_another_member() {
    let cluster = Cluster::start(3, &[]);
    cluster.done(&["cache", "allow", PREFIX]);
    let far = Proxy::to(&cluster.members[0].endpoint);
    block_on(async {
        let (reader, writer) = (far.client(), cluster.members[1].client());
        let full = open(&reader).await;
        let partial = reader.cache(PREFIX).strict("reader").open_partial(1 << 20).await.expect("a cache");
        // Events then arrive later than a response that does not wait for them.
        far.delay_answers(Duration::from_millis(30));
        for round in (0..15).map(|round| round.to_string()) {
            put(&writer, &round).await;
            assert_eq!(value(&full).await, round);
            let answer = partial.get(KEY).await.expect("an answer");
            assert_eq!((answer.value.expect("the key").value, answer.age), (round.into(), Duration::ZERO));
        }
        writer.delete(Delete::key(KEY)).await.expect("a deletion");
        assert_eq!(full.list(PREFIX).await.expect("an answer").value, []);
        assert_eq!(partial.get(KEY).await.expect("an answer").value, None);

        let lease = writer.grant(Duration::from_secs(3600)).await.expect("a lease").id;
        writer.put(Put::new(KEY, "leased").lease(lease)).await.expect("a put");
        assert_eq!(value(&full).await, "leased");
        writer.revoke(lease).await.expect("a revocation");
        assert_eq!(full.get(KEY).await.expect("an answer").value, None);
    });
}

#[test]
fn closing_or_dropping_a_cache_releases_its_lease() {
    let server = start();
    block_on(async {
        let client = server.client();
        let (closed, dropped) = (open(&client).await, open(&client).await);
        assert_eq!(server.json(&["cache", "ls"])[0]["caches"], 2);
        assert_eq!(server.done(&["lease", "ls"]).matches("reader  k/ (cache)").count(), 2);
        let clone = closed.clone();
        closed.close().await.expect("it is released");
        assert_eq!(leases(&client, false).await.len(), 1);
        drop(dropped);
        eventually("the other lease ends", async || leases(&client, false).await.is_empty()).await;
        let ended = leases(&client, true).await;
        assert!(ended.len() == 2 && ended.iter().all(|one| one.end.as_ref().is_some_and(|end| end.released)));

        put(&client, "later").await;
        assert_eq!(value(&clone).await, "later", "it asks the server");
        assert_eq!(leases(&client, false).await, [], "it takes no new lease");
    });
}

#[test]
fn a_cache_that_cannot_be_strict_says_why() {
    let server = start();
    block_on(async {
        let client = server.client();
        let refusal = async |prefix: &'static str, ms| {
            let options = client.cache(prefix).strict_with_ttl("reader", Duration::from_millis(ms));
            options.open().await.err().expect("a refusal")
        };
        for prefix in ["k", "k/deeper/"] {
            let error = refusal(prefix, 2000).await;
            assert_eq!(error.reason(), Some(Reason::CachesNotAllowed));
            assert!(error.to_string().contains(&format!("`tenure cache allow {prefix}`")), "{error}");
        }
        for (prefix, ms, why) in [("", 2000, "not empty"), (PREFIX, 4001, "4"), (PREFIX, 0, "100")] {
            let error = refusal(prefix, ms).await;
            assert_eq!(error.code(), Some(tonic::Code::InvalidArgument), "{error}");
            assert!(error.to_string().contains(why), "{error}");
        }
        assert!(client.allow_caches("").await.is_err());
        assert_eq!(leases(&client, false).await, []);
    });
}

#[test]
fn prefixes_are_allowed_listed_and_disallowed() {
    let server = start();
    assert_eq!(server.done(&["cache", "allow", PREFIX]), "k/ allows strict caches\n");
    let revision = server.json(&["put", KEY, "v"])["header"]["revision"].clone();
    server.done(&["put", "k0", "outside"]);
    assert_eq!(server.json(&["cache", "ls"]), json!([{"prefix": "k/", "caches": 0, "revision": revision}]));
    assert_eq!(
        server.done(&["cache", "ls"]),
        format!("PREFIX  CACHES  REVISION\nk/      0       {revision}\n")
    );
    assert_eq!(server.json(&["cache", "disallow", PREFIX]), json!({"prefix": "k/", "allowed": false}));
    assert_eq!(server.done(&["cache", "ls", "-o", "name"]), "");
    assert_eq!(server.fails(&["cache", "disallow", PREFIX]).0, 3);
    assert_eq!(server.fails(&["cache", "allow", ""]).0, 2);
    assert!(server.fails(&["cache", "allow", &"k".repeat(257)]).1.contains("256"));

    let older = Server::start_open(&["--announce-oldest-format"]);
    assert!(older.fails(&["cache", "allow", PREFIX]).1.contains("older version"));
}

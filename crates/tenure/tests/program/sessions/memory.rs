//! How much memory a server needs for web sessions.

use std::{env, fs};

use serde_json::json;
use tenure_agent::web_session::{Content, Token};
use tenure_client::{
    Client, Get,
    leases::{KeyValue, NewLease},
};

use super::shop;
use crate::harness::{Endpoints, Server, block_on};

/// A million sessions must fit on a server. This allows 2 GiB for them.
const BYTES_MAX: u64 = 2147;

const BATCH_LEN: u64 = 2000;

/// With `TENURE_SESSIONS`, creates that many sessions. `--nocapture` shows the figures.
#[test]
fn a_million_sessions_fit_on_a_server() {
    let count: u64 = env::var("TENURE_SESSIONS").map_or(50_000, |text| text.parse().expect("a number"));
    let server = Server::start_durable(&[]);
    let process = server.process().id();
    block_on(async {
        let client = server.client();
        let data = json!({"cart": ["tea", "cups"], "theme": "dark", "seen": 1_766_505_600});
        let data = data.as_object().expect("it is one").clone();
        let content = Content { user: "user-000000".to_owned(), data, ..Content::default() };
        let (token, _) = shop(server.client()).create(content, None).await.expect("created");
        let model = server.admin().client().get(Get::prefix("")).await.expect("its keys").kvs;
        let model: Vec<_> = model
            .into_iter()
            .map(|kv| {
                let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
                (text(kv.key.into()).replace(&token.id().to_string(), "ID"), text(kv.value.into()))
            })
            .collect();

        let before = memory(process);
        for from in (0..count).step_by(BATCH_LEN as usize) {
            create(&client, &model, from..count.min(from + BATCH_LEN)).await;
        }
        // The buffers of the checkpoint do not grow with the sessions, and are freed after its commit.
        crate::harness::wait_for("the sessions fit", || (memory(process) - before) / count < BYTES_MAX);
        let used = memory(process) - before;
        println!("{count} sessions: {} MiB, {} bytes for each", used >> 20, used / count);
    });
}

/// Creates many sessions like the first one in one request, which the library has no method for.
async fn create(client: &Client, model: &[(String, String)], numbers: std::ops::Range<u64>) {
    let lease = |number: u64| {
        let id = Token::random().id().to_string();
        let user = format!("user-{:06}", number % 1_000_000);
        let own = |text: &str| text.replace("ID", &id).replace("user-000000", &user);
        let keys =
            model.iter().map(|(key, value)| KeyValue { key: own(key).into(), value: own(value).into() });
        NewLease { ttl_ms: 1_800_000, forget: true, keys: keys.collect(), ..NewLease::default() }
    };
    let granted = client.grant_all(numbers.map(lease).collect()).await.expect("granted");
    assert!(granted.iter().all(Result::is_ok));
}

/// The resident memory of a process without mapped files, in bytes.
fn memory(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("Linux has it");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") * 1024
}

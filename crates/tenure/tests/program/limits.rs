//! Tests the documented limits of configuration sets and web sessions below, at and above their values.

use std::time::Duration;

use serde_json::{Map, json};
use tenure_agent::config::{Author, ConfigSet};
use tenure_agent::web_session::{Content, WebSessions};

use crate::harness::{Endpoints, Server, block_on};

/// The first two values are accepted, and the last one is refused.
async fn check<T, E: ToString>(values: [usize; 3], refusal: &str, send: impl AsyncFn(usize) -> Result<T, E>) {
    for (value, wanted) in values.into_iter().zip([None, None, Some(true)]) {
        let error = send(value).await.err().map(|error| error.to_string());
        assert_eq!(error.as_ref().map(|error| error.contains(refusal)), wanted, "{value}: {error:?}");
    }
}

#[test]
fn sets_are_accepted_up_to_their_limits() {
    let server = Server::start();
    block_on(async {
        let (client, by) = (server.client(), Author { author: "ann".to_owned(), note: String::new() });
        let set = ConfigSet::new(&client, "shop").expect("a valid name");
        let sized = |bytes: usize| json!("x".repeat(bytes - r#"{"a":""}"#.len()));
        check([255, 256, 257], "256 bytes", async |len| ConfigSet::new(&client, "n".repeat(len))).await;
        check([524_287, 524_288, 524_289], "524288", async |bytes| set.put(&by, "a", sized(bytes)).await)
            .await;
        set.put(&by, "a", json!("")).await.expect("there is room again");
        check([255, 256, 257], "256 bytes", async |len| set.put(&by, &"n".repeat(len), json!(1)).await).await;
    });
}

#[test]
fn web_sessions_are_accepted_up_to_their_limits() {
    let server = Server::start();
    block_on(async {
        let sessions = WebSessions::with_namespace(server.client(), "shop").expect("a name");
        let ms = |ms: usize| Duration::from_millis(ms as u64);
        let idle = |idle_ms| Content { idle: ms(idle_ms), ..Content::default() };
        let user = |len| Content { user: "u".repeat(len), ..Content::default() };
        let data = |len| Content {
            data: Map::from_iter([("a".to_owned(), json!("x".repeat(len)))]),
            ..Content::default()
        };
        let empty_bytes = json!(data(0)).to_string().len();
        check([1001, 1000, 999], "idle", async |time| sessions.create(idle(time), None).await).await;
        check([1001, 1000, 999], "lifetime", async |time| sessions.create(user(1), Some(ms(time))).await)
            .await;
        check([255, 256, 257], "256", async |len| sessions.create(user(len), None).await).await;
        check([65_535, 65_536, 65_537], "65536", async |bytes| {
            sessions.create(data(bytes - empty_bytes), None).await
        })
        .await;
    });
}

//! Pages and streams of the timeline, while agents and members fail.

use serde_json::Value;
use tenure_client::events::ListEventsRequest;
use tenure_client::leases::NewLease;
use tenure_reports::events::filter::{Moment, period};
use tenure_reports::events::{Follower, Masking};
use tenure_testkit::{TestCluster, in_time, simulate};
use tokio::time::sleep;

use super::SECOND;

/// Lets leases of these holders expire together.
async fn expire(cluster: &TestCluster, holders: &[&str]) {
    let client = cluster.patient_client("app");
    for holder in holders {
        let lease = NewLease { ttl_ms: 1000, holder: (*holder).to_owned(), ..NewLease::default() };
        client.grant_anywhere(lease).await.expect("a lease");
    }
    sleep(5 * SECOND).await;
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn names(timeline: &Value) -> Vec<&str> {
    timeline["entries"].as_array().expect("entries").iter().map(|entry| text(&entry["name"])).collect()
}

#[test]
fn pages_lead_to_a_group_and_its_leases() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        expire(&cluster, &["a@node-7", "b@node-7", "c@node-7"]).await;
        expire(&cluster, &["d"]).await;
        let agent = cluster.agent("a").await;
        let get = async |query: &str| agent.get(&format!("/api/v1/events?kind=expired&{query}")).await;
        let first = get("limit=1").await.json();
        assert_eq!(names(&first), ["d"]);
        let group = &get(&format!("page={}", text(&first["next_page"]))).await.json()["entries"][0];
        assert_eq!(group["text"], "3 leases expired together: all on machine node-7");
        let query = format!("ungrouped&after={}&before={}", text(&group["after"]), text(&group["before"]));
        assert_eq!(names(&get(&query).await.json()).len(), 3);

        get("kind=lat").await.fails(400, "did you mean late?");
        get("since=soon").await.fails(400, "parameter since");
        get("after=nonsense").await.fails(400, "position");
    });
}

#[test]
fn a_stream_resumes_after_a_restart_of_the_agent_and_survives_the_loss_of_a_member() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        let path = "/api/v1/events?kind=expired&name=worker&since=1s";
        let mut stream = agent.events(path).await;
        assert!(names(&stream.event().await).is_empty());
        expire(&cluster, &["worker-1"]).await;
        let last = stream.event().await;
        assert_eq!(names(&last), ["worker-1"]);

        cluster.kill("a");
        expire(&cluster, &["worker-2"]).await;
        expire(&cluster, &["worker-3"]).await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        let mut stream =
            agent.request("GET", path).header("Last-Event-ID", text(&last["position"])).events().await;
        assert_eq!(names(&stream.event().await), ["worker-2", "worker-3"]);
        cluster.kill("m1");
        expire(&cluster, &["worker-4"]).await;
        assert_eq!(names(&stream.event().await), ["worker-4"]);
    });
}

#[test]
fn a_follower_gets_each_event_once_while_members_hang_and_learns_of_replaced_data() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let recent = period(Some(Moment::Ago(SECOND)), None).expect("a period");
        let request = ListEventsRequest { kinds: vec!["expired".into()], ..recent };
        let (_, mut follower) =
            Follower::start(&cluster.client("b"), request, Masking::On).await.expect("a page");
        let mut next = async || loop {
            match follower.poll().await {
                Ok(news) if news.entries.is_empty() && news.gaps.is_empty() => (),
                Ok(news) => return serde_json::json!(news),
                Err(error) => assert!(error.is_transient(), "{error}"),
            }
        };
        for member in cluster.members() {
            cluster.pause(member);
            expire(&cluster, &[member]).await;
            assert_eq!(names(&in_time("the event arrives", next()).await), [*member]);
            cluster.resume(member);
            cluster.wait_until_serving().await;
        }
        cluster.replace_data();
        expire(&cluster, &["new"]).await;
        let news = in_time("the gap arrives", next()).await;
        assert_eq!((names(&news), text(&news["gaps"][0]["cause"])), (vec!["new"], "restored"));
    });
}

//! Proxies that send every third call to a failed member.

use tenure_agent::web_session::{Content, WebSessions};
use tenure_client::{Options, Watch};
use tenure_testkit::{TestCluster, simulate};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{RECOVERY_TIME_MAX, SECOND, next_event, put, version};

const FAULTS: [fn(&TestCluster, &str); 3] = [TestCluster::pause, TestCluster::kill, TestCluster::hang_disk];
const ENDPOINTS: [&[&str]; 2] = [&["p1"], &["p1", "p2"]];

async fn start(proxies: &[&str]) -> TestCluster {
    let cluster = TestCluster::start(3).await;
    for proxy in proxies {
        cluster.proxy(proxy, &[]);
    }
    cluster
}

#[test]
fn locks_are_kept_and_handed_over() {
    for proxies in ENDPOINTS {
        for fault in FAULTS {
            simulate(async move || {
                let cluster = start(proxies).await;
                let open = |host| cluster.client_with(host, proxies, Options::default()).session(host).open();
                let sessions = [open("a").await.unwrap(), open("b").await.unwrap()];
                let mut held = sessions[0].lock("db").acquire().await.unwrap();
                for turn in 1..=4 {
                    let waiter = tokio::spawn(sessions[turn % 2].lock("db").acquire());
                    sleep(3 * SECOND).await;
                    if turn == 1 {
                        fault(&cluster, cluster.followers().await[0]);
                    }
                    let handover = async { tokio::join!(held.release(), waiter) };
                    let (released, acquired) = timeout(RECOVERY_TIME_MAX, handover).await.unwrap();
                    released.unwrap();
                    held = acquired.unwrap().unwrap();
                }
            });
        }
    }
}

#[test]
fn no_short_session_is_at_risk_while_the_leader_hangs() {
    simulate(async || {
        let cluster = start(&["p1"]).await;
        let mut at_risk = JoinSet::new();
        // Their renewals reach different members, at different times.
        for host in ["a", "b", "c", "d", "e", "f"] {
            let client = cluster.client_with(host, &["p1"], Options::default());
            let session = client.session(host).ttl(4 * SECOND).open().await.unwrap();
            at_risk.spawn(async move { session.at_risk().await });
            sleep(SECOND / 4).await;
        }
        cluster.pause(cluster.leader().await);
        sleep(10 * SECOND).await;
        assert!(at_risk.try_join_next().is_none());
    });
}

#[test]
fn web_sessions_watches_and_writes_with_ids_do_not_fail() {
    for proxies in ENDPOINTS {
        for fault in FAULTS {
            simulate(async move || {
                let cluster = start(proxies).await;
                let client = cluster.client_with("a", proxies, Options::default());
                let sessions = WebSessions::with_namespace(client.clone(), "shop").unwrap();
                fault(&cluster, cluster.followers().await[0]);
                for _ in 0..3 {
                    let (_, session) = sessions.create(Content::default(), None).await.unwrap();
                    let changed = sessions.change(session, |content| content.user.push('a')).await.unwrap();
                    let (token, session) = sessions.rotate(changed.unwrap()).await.unwrap().unwrap();
                    assert_eq!(session.content.user, "a");
                    assert!(sessions.end(token.id()).await.unwrap());

                    let mut watcher = client.watch(Watch::key("k")).await.unwrap();
                    put(&client, "v").await;
                    timeout(RECOVERY_TIME_MAX, next_event(&mut watcher)).await.unwrap();
                }
                assert_eq!(version(&cluster).await, 3);
            });
        }
    }
}

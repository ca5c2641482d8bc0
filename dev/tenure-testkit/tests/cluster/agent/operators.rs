//! The routes for operators under faults.

use tenure_testkit::{TestCluster, simulate};

#[test]
fn there_is_no_summary_without_a_quorum() {
    simulate(async || {
        let cluster = TestCluster::start(2).await;
        let agent = cluster.agent("a").await;
        agent.get("/api/v1/summary").await.ok();
        cluster.kill("m2");
        assert_eq!(agent.get("/api/v1/summary").await.status, 503);
    });
}

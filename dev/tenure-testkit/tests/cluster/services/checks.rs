//! Checks that wait for reports. Real probes need processes.

use std::time::Duration;

use tenure_agent::services::{Check, Registration, Service, Services, State};
use tenure_testkit::{LONG_TIMEOUT, TestCluster, eventually, simulate};

use super::listed;

fn register(services: &Services, checks: Vec<Check>) -> Registration {
    let web = Service { checks, id: Some("a".into()), ..Service::new("web", "127.0.0.1") };
    services.register(web).expect("valid")
}

/// Waits until the instance is critical, and its output contains the text. Returns the output.
async fn fails_with(services: &Services, text: &str) -> String {
    eventually(&format!("the output contains {text:?}"), async || {
        let output = listed(services, "web", &[State::Critical]).await.remove(0).record.output;
        if output.contains(text) { Ok(output) } else { Err(output) }
    })
    .await
}

#[test]
fn a_service_reports_its_own_health_and_silence_is_a_failure() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let services = Services::new(cluster.patient_client("a"));
        let web = register(&services, vec![Check::reports(LONG_TIMEOUT)]);
        listed(&services, "web", &[State::Critical]).await;
        web.report(Ok("warm"));
        assert_eq!(listed(&services, "web", &[State::Healthy]).await[0].record.output, "warm");
        web.report(Err(&"x".repeat(10_000)));
        assert_eq!(listed(&services, "web", &[State::Critical]).await[0].record.output.len(), 4096);
        web.deregister().await;

        let web = register(&services, vec![Check::reports(Duration::from_millis(500))]);
        web.report(Ok(""));
        fails_with(&services, "no result within").await;
        let two = vec![Check::reports(LONG_TIMEOUT), Check::reports(LONG_TIMEOUT)];
        let refused = services.register(Service { checks: two, ..Service::new("web", "127.0.0.1") });
        assert!(refused.is_err_and(|error| error.to_string().contains("only one check")));
    });
}

//! Callbacks and loggers that panic, and programs that block the runtime. The test cluster cannot test these: a panic ends it, and its
//! clock stops while a task runs.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Waker},
    thread,
    time::Duration,
};

use tenure_client::{Loss, SessionState, leases::NewLease};
use tonic::Status;
use tracing::{Event, Metadata, Subscriber, span};

use crate::{
    client,
    fake::{Fake, Script},
    until, within,
};

#[tokio::test]
async fn a_session_whose_health_check_panics_is_lost() {
    let member = Fake::start(Script::default());
    let options = client(&[&member]).session("tester").ttl(Duration::from_secs(600));
    let session = options.while_healthy(|| panic!("in the check")).open().await.unwrap();
    // This renews now.
    session.stop_renewing();
    within(session.lost()).await;
    assert_eq!(session.state(), SessionState::Lost(Loss::Stopped { id: session.id() }));
    within(session.at_risk()).await;
}

#[tokio::test]
async fn a_group_survives_a_condition_and_a_logger_that_panic() {
    let has_logged = Arc::new(AtomicBool::new(false));
    let _logger = tracing::subscriber::set_default(PanickingLogger(Arc::clone(&has_logged)));
    // With only one subscriber, tracing would let the threads of other tests disable its events.
    let _second = tracing::Dispatch::new(PanickingLogger(Arc::default()));
    let member = Fake::start(Script::default());
    let client = client(&[&member]);
    let granted = client.grant_all(vec![NewLease { ttl_ms: 600, ..NewLease::default() }; 2]).await.unwrap();
    let group = client.lease_group();
    let leases: Vec<_> = granted.iter().flatten().map(|lease| group.keep(lease)).collect();
    leases[0].renew_only_if(|| panic!("in the condition"));
    member.script().table.renewal_error = Some(Status::invalid_argument("to be logged"));
    until(|| has_logged.load(Ordering::Relaxed) && member.script().table.renewals.len() >= 3).await;
    assert!(member.script().table.renewals.iter().all(|renewal| renewal.ids == [leases[1].id().0]));
}

#[tokio::test]
async fn a_risk_is_reported_without_the_timers_of_the_runtime() {
    let member = Fake::start(Script::default());
    let session = client(&[&member]).session("tester").ttl(Duration::from_millis(500)).open().await.unwrap();
    let mut at_risk = pin!(session.at_risk());
    let mut context = Context::from_waker(Waker::noop());
    // On a busy machine, the grant itself can take too long.
    if at_risk.as_mut().poll(&mut context).is_pending() {
        thread::sleep(session.remaining());
        assert!(at_risk.poll(&mut context).is_ready());
    }
}

/// Sets its flag, and panics, at each event of the client.
struct PanickingLogger(Arc<AtomicBool>);

impl Subscriber for PanickingLogger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("tenure_client")
    }

    fn event(&self, _: &Event<'_>) {
        self.0.store(true, Ordering::Relaxed);
        panic!("in the logger");
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

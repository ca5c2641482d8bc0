//! Entry points for the fuzz targets: the code that reads the server's answers. Nothing here connects to a server.

use tenure_proto::etcdserverpb as pb;
use tonic::Status;

use crate::{
    channel::resumable_stream::Position as _,
    clock::{Deadline, Moment},
    error::{ClientError, Outcome},
    leases::etcd::answered,
    renew::keep_alive::renew_after,
    watch::{Position, Watch},
};

/// Feeds responses to a watch, and asserts that its revision never decreases.
pub fn watch_answers(start_revision: i64, answers: impl IntoIterator<Item = pb::WatchResponse>) {
    let mut position = Position::new(Watch::key("k").start_revision(start_revision));
    for answer in answers {
        let before = position.next_revision;
        if position.handle_response(answer).is_err() {
            return;
        }
        assert!(position.next_revision >= before, "a watch told what it had told already");
        position.ready.clear();
    }
}

/// Asserts that neither the deadline nor the next renewal is later than the TTL in a response.
pub fn renewal_answer(answer: pb::LeaseKeepAliveResponse) {
    let Some(ttl) = answered(answer.ttl) else { return };
    let deadline = Deadline::new(Moment::now(), ttl);
    assert!(deadline.remaining() <= ttl, "a lease was trusted for longer than the server said");
    assert!(renew_after(ttl) <= ttl, "a lease was renewed after its end");
}

/// Asserts that any error of a server can be classified and printed.
pub fn refusal(code: i32, message: &str) {
    let status = Status::new(code.into(), message);
    let error = ClientError::from_status("http://a:1", &status, Outcome::Unknown);
    assert!(!error.to_string().is_empty() || message.is_empty());
    let _ = (error.is_unavailable(), error.is_lease_not_found());
}

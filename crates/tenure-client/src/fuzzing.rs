//! Entry points for the fuzz targets: the code that reads the server's answers. Nothing here connects to a server.

use tenure_proto::etcdserverpb as pb;
use tonic::Status;

use crate::{
    channel::subscription::Position as _,
    clock::{Deadline, Moment},
    error::{ClientError, Outcome},
    lease::answered,
    renew::keep_alive::renew_after,
    watch::{Position, Watch},
};

/// One answer after the other on a watch; whatever a server sends, the watch never goes back in history.
pub fn watch_answers(start_revision: i64, answers: impl IntoIterator<Item = pb::WatchResponse>) {
    let mut position = Position::new(Watch::key("k").start_revision(start_revision));
    for answer in answers {
        let before = position.next_revision;
        if position.take_in(answer).is_err() {
            return;
        }
        assert!(position.next_revision >= before, "a watch told what it had told already");
        position.ready.clear();
    }
}

/// The answer to a renewal, and when the next one would be sent.
pub fn renewal_answer(answer: pb::LeaseKeepAliveResponse) {
    let Some(ttl) = answered(answer.ttl) else { return };
    let deadline = Deadline::new(Moment::now(), ttl);
    assert!(deadline.remaining() <= ttl, "a lease was trusted for longer than the server said");
    assert!(renew_after(ttl) <= ttl, "a lease was renewed after its end");
}

/// An error of a server.
pub fn refusal(code: i32, message: &str) {
    let status = Status::new(code.into(), message);
    let error = ClientError::from_status("http://a:1", &status, Outcome::Unknown);
    assert!(!error.to_string().is_empty() || message.is_empty());
    let _ = (error.is_unavailable(), error.is_lease_not_found());
}

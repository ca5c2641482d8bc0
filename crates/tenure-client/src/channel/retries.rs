//! The retry policy of unary calls: which calls are safe to send again, and which errors show that a request was not executed.

use tonic::{Code, Status};

use crate::error::{Failure, Reason, reason::is_unsent};

/// Whether a request can be retried if the outcome of the first attempt is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The request changes nothing that matters.
    Harmless,
    /// The request is a write, and a second attempt finds what the first one did.
    Idempotent,
    Never,
}

/// How a call is sent. By default, only harmless calls are hedged, and none has an ID.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(super) repeat: Repeat,
    /// Copies are sent while there is no response.
    pub(super) is_hedged: bool,
    /// With an ID, a write is retried and hedged. The other fields apply where IDs are not supported.
    pub(super) wants_id: bool,
    /// How long the member may hold its response back. This extends the request timeout.
    pub(super) wait_ms: u32,
    /// It may read many keys; see [`Client::hedged`](super::Client::hedged).
    pub(super) is_bulk: bool,
}

impl From<Repeat> for Rules {
    fn from(repeat: Repeat) -> Rules {
        Rules { repeat, is_hedged: repeat == Repeat::Harmless, wants_id: false, wait_ms: 0, is_bulk: false }
    }
}

impl Rules {
    /// For a write whose caller tolerates that a copy is applied late.
    pub(crate) const HEDGED_WRITE: Rules =
        Rules { repeat: Repeat::Idempotent, is_hedged: true, wants_id: false, wait_ms: 0, is_bulk: false };
    /// For a read that takes long on a healthy member.
    pub(crate) const LONG_READ: Rules = Rules::long_poll(0);
    pub(crate) const BULK_READ: Rules = Rules { is_hedged: true, is_bulk: true, ..Rules::LONG_READ };
    pub(crate) const WRITE_WITH_ID: Rules = Repeat::Never.with_id();

    /// For a read that waits at the member until something happens.
    pub(crate) const fn long_poll(wait_ms: u32) -> Rules {
        Rules { repeat: Repeat::Harmless, is_hedged: false, wants_id: false, wait_ms, is_bulk: false }
    }
}

impl Repeat {
    pub(crate) const fn with_id(self) -> Rules {
        Rules { repeat: self, is_hedged: false, wants_id: true, wait_ms: 0, is_bulk: false }
    }
}

/// What an error means for the next attempt.
pub(super) struct RetryDecision {
    /// Another member may do better.
    pub(super) leaves_member: bool,
    /// The attempt had no effect, and another one can succeed.
    pub(super) is_untouched: bool,
}

impl RetryDecision {
    pub(super) fn of(status: &Status, has_other_endpoints: bool) -> RetryDecision {
        let failure = Failure::of(status);
        let reason = Reason::of_status(status);
        // All members refuse locks after a restore, and for longer than a call lasts.
        let is_unavailable = failure != Failure::Answered
            || (status.code() == Code::Unavailable && reason != Some(Reason::LocksWait));
        let is_refused = match reason {
            Some(Reason::NoLeader | Reason::LeftBehind) => is_unavailable,
            // A learner refuses most requests without executing anything. A voter accepts them.
            Some(Reason::NeedsVoter) => has_other_endpoints,
            // The count may come from a member that is far behind.
            Some(Reason::WriteIdOutdated) => true,
            _ => false,
        };
        RetryDecision {
            leaves_member: is_unavailable || is_refused,
            is_untouched: failure == Failure::NotSent
                || is_unsent(status)
                || is_refused
                || is_limited(status),
        }
    }
}

/// The client has exceeded a limit, such as its request rate. The pauses between retries slow it down.
pub(super) fn is_limited(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted && Reason::of_status(status) == Some(Reason::TooManyRequests)
}

#[cfg(test)]
mod tests {
    use tenure_proto::etcdserverpb::{PutRequest, kv_client::KvClient};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::ClientError;

    /// The error of a put, if the server answers it with this HTTP/2 frame, and then closes the connection.
    async fn error_after(frame: &[u8]) -> Status {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
            socket.write_all(&settings).await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"the key") {
                received.push(socket.read_u8().await.unwrap());
            }
            socket.write_all(frame).await.unwrap();
            socket.shutdown().await.unwrap();
            socket
        };
        let mut client = KvClient::new(endpoint.connect_lazy());
        let put = client.put(PutRequest { key: "the key".into(), ..PutRequest::default() });
        tokio::join!(put, server).0.unwrap_err()
    }

    #[tokio::test]
    async fn a_write_is_repeated_only_if_the_server_has_not_accepted_its_stream() {
        let go_away = |last_stream| vec![0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, last_stream, 0, 0, 0, 0];
        let reset = |reason| [&[0, 0, 4, 3, 0, 0, 0, 0, 1][..], &u32::from(reason).to_be_bytes()].concat();
        for (frame, is_untouched) in [
            (go_away(0), true),
            (go_away(1), false),
            (reset(h2::Reason::REFUSED_STREAM), true),
            (reset(h2::Reason::NO_ERROR), false),
            (reset(h2::Reason::CANCEL), false),
        ] {
            let status = error_after(&frame).await;
            assert_eq!(RetryDecision::of(&status, false).is_untouched, is_untouched, "{status:?}");
        }
    }

    #[test]
    fn a_request_that_does_not_fit_the_memory_is_not_repeated() {
        let status = Status::resource_exhausted("tenure: not enough memory for the response");
        let decision = RetryDecision::of(&status, true);
        assert!(!decision.leaves_member && !decision.is_untouched);
        let error = ClientError::Server {
            code: status.code(),
            message: crate::error::Explanation::of_status(&status),
        };
        assert_eq!((error.reason(), error.is_transient()), (Some(Reason::NotEnoughMemory), false));
    }
}

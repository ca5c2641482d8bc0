//! `grpc-timeout`: how long a client waits for the response to a call. Malformed values fail as in grpc-go.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::codegen::http::{HeaderMap, HeaderName};

static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// Eight digits and the unit.
const TIMEOUT_BYTES_MAX: usize = 9;

/// The end of a call.
pub(crate) enum Deadline {
    Never,
    /// Most calls are answered when they are first polled, so the timer starts only after that.
    In(Duration),
    At(Pin<Box<Sleep>>),
}

impl Deadline {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Deadline, Status> {
        let Some(value) = headers.get(&TIMEOUT) else { return Ok(Deadline::Never) };
        match timeout(&String::from_utf8_lossy(value.as_bytes())) {
            Ok(timeout) => Ok(Deadline::In(timeout)),
            Err(why) => Err(Status::internal(format!("malformed grpc-timeout: {why}"))),
        }
    }

    /// The whole time of a call that has not been polled yet.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        if let Deadline::In(timeout) = self { Some(*timeout) } else { None }
    }

    /// Ready with the error when the deadline has passed.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        if let Deadline::In(timeout) = *self {
            *self = Deadline::At(Box::pin(sleep(timeout)));
        }
        match self {
            Deadline::At(end) => end.as_mut().poll(cx).map(|()| exceeded()),
            _ => Poll::Pending,
        }
    }
}

pub(crate) fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

fn timeout(text: &str) -> Result<Duration, String> {
    let digits = match text.len() {
        0 | 1 => return Err(format!("transport: timeout string is too short: {text:?}")),
        len if len > TIMEOUT_BYTES_MAX => {
            return Err(format!("transport: timeout string is too long: {text:?}"));
        }
        len => text.get(..len - 1).unwrap_or_default(),
    };
    let unit: fn(u64) -> Duration = match text.as_bytes()[text.len() - 1] {
        b'H' => |hours| Duration::from_secs(hours * 3600),
        b'M' => |minutes| Duration::from_secs(minutes * 60),
        b'S' => Duration::from_secs,
        b'm' => Duration::from_millis,
        b'u' => Duration::from_micros,
        b'n' => Duration::from_nanos,
        _ => return Err(format!("transport: timeout unit is not recognized: {text:?}")),
    };
    // Rust's parser would accept a sign.
    if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(format!("strconv.ParseUint: parsing {digits:?}: invalid syntax"));
    }
    Ok(unit(digits.parse().expect("at most eight digits")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_units_are_read() {
        for (text, wanted) in [
            ("99999999H", Duration::from_secs(99_999_999 * 3600)),
            ("2M", Duration::from_secs(120)),
            ("00000003S", Duration::from_secs(3)),
            ("4999m", Duration::from_millis(4999)),
            ("5u", Duration::from_micros(5)),
            ("0n", Duration::ZERO),
        ] {
            assert_eq!(timeout(text), Ok(wanted), "{text}");
        }
    }

    #[test]
    fn malformed_timeouts_are_refused_as_in_go() {
        for (text, wanted) in [
            ("", "transport: timeout string is too short: \"\""),
            ("S", "transport: timeout string is too short: \"S\""),
            ("123456789S", "transport: timeout string is too long: \"123456789S\""),
            ("5s", "transport: timeout unit is not recognized: \"5s\""),
            ("+5S", "strconv.ParseUint: parsing \"+5\": invalid syntax"),
            ("1.5S", "strconv.ParseUint: parsing \"1.5\": invalid syntax"),
            ("1é", "transport: timeout unit is not recognized: \"1é\""),
        ] {
            assert_eq!(timeout(text), Err(wanted.to_owned()), "{text}");
        }
    }
}

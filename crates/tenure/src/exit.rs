//! Exit codes, so that scripts need not parse messages.

use std::{fmt, io, os::unix::process::ExitStatusExt, process::ExitStatus};

use tenure_client::{ClientError, Reason};
use tenure_reports::ReportError;
use tenure_storage::{backup::BackupError, import::ImportError, inspect::InspectError};
use tenure_text::escape::shown;
use tonic::Code;

pub const ERROR: u8 = 1;
/// Two clusters differ. It is the code of `diff`.
pub const DIFFERENT: u8 = 1;
pub const USAGE: u8 = 2;
pub const NOT_FOUND: u8 = 3;
pub const CONFLICT: u8 = 4;
/// No difference or problem was found, but there may be one.
pub const INCOMPLETE: u8 = 5;
pub const DAMAGED: u8 = 65;
pub const NO_CLUSTER: u8 = 69;
/// A server had to stop, and restarting it does not help.
pub const HALTED: u8 = 78;
pub const LEASE_LOST: u8 = 75;
pub const TIMED_OUT: u8 = 124;

/// A failure found by this program itself. Each variant has its exit code.
#[derive(Debug)]
pub enum Failure {
    Usage(String),
    NotFound(String),
    Conflict(String),
    LeaseLost(String),
    NoCluster(String),
    TimedOut(String),
    /// The message was already printed.
    Silent(u8),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Usage(text)
            | Failure::NotFound(text)
            | Failure::Conflict(text)
            | Failure::LeaseLost(text)
            | Failure::NoCluster(text)
            | Failure::TimedOut(text) => f.write_str(text),
            Failure::Silent(code) => write!(f, "exit code {code}"),
        }
    }
}

impl std::error::Error for Failure {}

/// Gives the error of a report its exit code.
pub fn of_report(error: ReportError) -> anyhow::Error {
    let text = error.to_string();
    match error {
        ReportError::Client(error) => error.into(),
        ReportError::UnknownLease(_) | ReportError::Free { .. } | ReportError::NoPool(_) => {
            Failure::NotFound(text).into()
        }
        ReportError::NoLeader { .. } => Failure::NoCluster(text).into(),
        ReportError::UnlistedHolder { .. }
        | ReportError::Blocked { .. }
        | ReportError::PoolInUse(_)
        | ReportError::Learner(_)
        | ReportError::OldLeader(_) => Failure::Conflict(text).into(),
        ReportError::Released { lock } | ReportError::HolderChanged { lock, .. } => {
            Failure::Conflict(format!("{text}; `tenure lock who {} -o json` shows the tokens", shown(&lock)))
                .into()
        }
        other => other.into(),
    }
}

/// Ends with the exit code of a command.
pub fn like(status: ExitStatus) -> anyhow::Result<()> {
    match code_of_status(status) {
        0 => Ok(()),
        code => Err(Failure::Silent(code).into()),
    }
}

/// The failure of a process that a signal has ended.
pub fn by_signal(signal: i32) -> anyhow::Error {
    Failure::Silent(code_of_signal(signal)).into()
}

/// The code that a shell would show.
pub fn code_of_status(status: ExitStatus) -> u8 {
    match status.code() {
        Some(code) => u8::try_from(code).unwrap_or(ERROR),
        None => code_of_signal(status.signal().unwrap_or_default()),
    }
}

pub fn code_of_signal(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(ERROR)
}

pub fn code(error: &anyhow::Error) -> u8 {
    if is_broken_pipe(error) {
        return 0;
    }
    if let Some(failure) = error.downcast_ref::<Failure>() {
        return match failure {
            Failure::Usage(_) => USAGE,
            Failure::NotFound(_) => NOT_FOUND,
            Failure::Conflict(_) => CONFLICT,
            Failure::LeaseLost(_) => LEASE_LOST,
            Failure::NoCluster(_) => NO_CLUSTER,
            Failure::TimedOut(_) => TIMED_OUT,
            Failure::Silent(code) => *code,
        };
    }
    if let Some(inspected) = error.downcast_ref::<InspectError>() {
        return u8::try_from(inspected.exit_code()).unwrap_or(ERROR);
    }
    if matches!(error.downcast_ref(), Some(BackupError::Terminal(_))) {
        return USAGE;
    }
    if error.downcast_ref::<BackupError>().is_some_and(BackupError::is_damage)
        || error.downcast_ref::<ImportError>().is_some_and(ImportError::is_damage)
    {
        return DAMAGED;
    }
    match error.downcast_ref::<ClientError>() {
        Some(
            ClientError::Endpoint { .. }
            | ClientError::Tls { .. }
            | ClientError::Login { .. }
            | ClientError::NoEndpoint,
        ) => USAGE,
        Some(ClientError::Connect { .. } | ClientError::Broken { .. } | ClientError::NotGrpc { .. }) => {
            NO_CLUSTER
        }
        Some(ClientError::Timeout { .. }) => TIMED_OUT,
        Some(ClientError::LeaseNotFound { .. }) => NOT_FOUND,
        // etcd has the same code for conflicts.
        Some(error) if matches!(error.reason(), Some(Reason::UserNotFound | Reason::RoleNotFound)) => {
            NOT_FOUND
        }
        Some(ClientError::Server { code, .. } | ClientError::Unsure { code, .. }) => match code {
            Code::NotFound => NOT_FOUND,
            Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => CONFLICT,
            Code::Unavailable => NO_CLUSTER,
            Code::DeadlineExceeded => TIMED_OUT,
            _ => ERROR,
        },
        _ => ERROR,
    }
}

/// The reader has closed the pipe, as in `tenure get -p '' | head -1`. This is not an error.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

pub fn is_silent(error: &anyhow::Error) -> bool {
    is_broken_pipe(error) || matches!(error.downcast_ref(), Some(Failure::Silent(_)))
}

#[cfg(test)]
mod tests {
    use tenure_client::Outcome;

    use super::*;

    fn code_of(error: impl Into<anyhow::Error>) -> u8 {
        code(&error.into())
    }

    fn server(code: Code) -> ClientError {
        ClientError::Server { code, message: "".into() }
    }

    #[test]
    fn every_kind_of_failure_has_its_code() {
        assert_eq!(code_of(Failure::Usage(String::new())), 2);
        assert_eq!(code_of(Failure::LeaseLost(String::new())), 75);
        assert_eq!(code_of(ClientError::Tls { why: "".into() }), 2);
        assert_eq!(code_of(ClientError::Connect { tried: Vec::new() }), 69);
        assert_eq!(code_of(ClientError::NotGrpc { endpoint: String::new(), why: "".into() }), 69);
        assert_eq!(
            code_of(ClientError::Timeout {
                endpoint: String::new(),
                after: std::time::Duration::ZERO,
                of: Outcome::Unknown
            }),
            124
        );
        let unsure = |code| ClientError::Unsure { endpoint: String::new(), code, message: "".into() };
        assert_eq!((code_of(unsure(Code::Unavailable)), code_of(unsure(Code::Unknown))), (69, 1));
        assert_eq!(code_of(ClientError::LeaseNotFound { id: tenure_client::LeaseId(1) }), 3);
        assert_eq!(code_of(ClientError::OtherCluster { endpoint: String::new(), known: 1, found: 2 }), 1);
        assert_eq!(code_of(server(Code::NotFound)), 3);
        assert_eq!(code_of(server(Code::FailedPrecondition)), 4);
        let status = tonic::Status::failed_precondition("etcdserver: role name not found");
        let message = tenure_client::error::Explanation::of_status(&status);
        assert_eq!(code_of(ClientError::Server { code: status.code(), message }), 3);
        assert_eq!(code_of(server(Code::Unavailable)), 69);
        assert_eq!(code_of(server(Code::OutOfRange)), 1);
        assert_eq!(code_of(io::Error::from(io::ErrorKind::BrokenPipe)), 0);
        assert_eq!(code_of(io::Error::from(io::ErrorKind::StorageFull)), 1);
    }
}

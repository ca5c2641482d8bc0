//! [`Problem`], the error type of the agent's handlers: an HTTP status and a message for the caller. This file maps the crate's other
//! errors to it.

use hyper::StatusCode;
use tenure_agent::{
    config::ConfigError, cron::CronError, services::ServiceError, web_session::WebSessionError,
};
use tenure_client::{ClientError, Reason};
use tenure_reports::ReportError;
use tonic::Code;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) message: String,
    /// The cluster's reason, if the cluster has refused the request.
    pub(super) reason: Option<Reason>,
    pub(super) place: Option<Box<Place>>,
    /// The field `reason` of the response, for errors of the agent on which programs act.
    pub(super) code: Option<&'static str>,
    /// The cluster's message, if it has refused a login or denied a permission.
    pub(super) denial: Option<Box<str>>,
}

/// What is wrong with the body of a request, so that programs need not read the message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    Field(String),
    Line(usize),
    Encoding,
    SeveralDocuments,
}

pub(super) type Result<T, E = Problem> = std::result::Result<T, E>;

impl Problem {
    pub(super) fn new(status: StatusCode, message: impl ToString) -> Problem {
        Problem { status, message: message.to_string(), reason: None, place: None, code: None, denial: None }
    }

    pub(super) fn invalid(message: impl ToString) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn at(self, place: impl Into<Option<Place>>) -> Problem {
        Problem { place: place.into().map(Box::new), ..self }
    }

    pub(super) fn with_code(self, code: &'static str) -> Problem {
        Problem { code: Some(code), ..self }
    }

    pub(super) fn forbidden(message: impl ToString) -> Problem {
        Problem::new(StatusCode::FORBIDDEN, message)
    }

    pub(super) fn not_found(message: impl ToString) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, message)
    }

    pub(super) fn conflict(message: impl ToString) -> Problem {
        Problem::new(StatusCode::CONFLICT, message)
    }

    /// A limit of the agent is reached.
    pub(super) fn too_many(message: impl ToString) -> Problem {
        Problem::new(StatusCode::TOO_MANY_REQUESTS, message)
    }

    /// Consul has this status for some mistakes of callers, and its clients expect it.
    pub(super) fn refused(message: impl ToString) -> Problem {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    pub(super) fn unavailable(message: impl ToString) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// The problem for an error with this reason and text, if it means that the cluster refuses the agent's user.
    pub(super) fn of_login(reason: Option<Reason>, error: &str) -> Option<Problem> {
        let hint = match reason? {
            Reason::PermissionDenied => "grant the permission with `tenure role allow`",
            Reason::LoginRequired | Reason::InvalidToken | Reason::OldToken | Reason::LoginFailed => {
                "check the agent's --user and --password"
            }
            _ => return None,
        };
        let problem = Problem::forbidden(format!("the cluster refuses the agent's user: {error}; {hint}"));
        Some(Problem { denial: Some(error.into()), reason, ..problem })
    }

    /// The same problem for a request with the caller's own login, instead of the agent's.
    pub(super) fn of_caller(self) -> Problem {
        match (&self.denial, self.reason) {
            (None, _) => self,
            (Some(error), Some(Reason::PermissionDenied)) => {
                Problem::forbidden(format!("the cluster refuses the caller's user: {error}"))
            }
            (Some(error), _) => Problem::new(
                StatusCode::UNAUTHORIZED,
                format!(
                    "the cluster needs a valid login of the caller, in the header Authorization: {error}"
                ),
            ),
        }
    }

    pub(super) fn is_unavailable(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
    }

    pub(super) fn is_store_full(&self) -> bool {
        self.status == StatusCode::INSUFFICIENT_STORAGE
    }

    pub(super) fn is_forbidden(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Problem {
        let reason = error.reason();
        let text = error.to_string();
        if let Some(problem) = Problem::of_login(reason, &text) {
            return problem;
        }
        let status = match error.code() {
            _ if matches!(error, ClientError::Invalid { .. }) => StatusCode::BAD_REQUEST,
            _ if error.needs_upgrade() => StatusCode::NOT_IMPLEMENTED,
            _ if error.is_lease_not_found() => StatusCode::NOT_FOUND,
            _ if error.is_transient() => StatusCode::SERVICE_UNAVAILABLE,
            _ if reason == Some(Reason::StoreFull) => StatusCode::INSUFFICIENT_STORAGE,
            Some(Code::ResourceExhausted) => StatusCode::PAYLOAD_TOO_LARGE,
            Some(Code::InvalidArgument | Code::OutOfRange) => StatusCode::BAD_REQUEST,
            Some(Code::NotFound) => StatusCode::NOT_FOUND,
            Some(Code::FailedPrecondition | Code::AlreadyExists) => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem { reason, ..Problem::new(status, text) }
    }
}

impl From<ServiceError> for Problem {
    fn from(error: ServiceError) -> Problem {
        match error {
            ServiceError::Client(error) => error.into(),
            ServiceError::NotFound { .. } | ServiceError::NotInMaintenance { .. } => {
                Problem::not_found(error)
            }
            ServiceError::Name(_) | ServiceError::Check(_) => Problem::invalid(error),
        }
    }
}

impl From<ConfigError> for Problem {
    fn from(error: ConfigError) -> Problem {
        use ConfigError::*;
        let status = match error {
            Client(error) => return error.into(),
            Name { .. } | Type { .. } | Extends(_) | Unreadable(_) => StatusCode::BAD_REQUEST,
            NoSet(_) | NoItem { .. } | NoOverride { .. } | NoVersion { .. } => StatusCode::NOT_FOUND,
            ParentDenied { .. } => StatusCode::FORBIDDEN,
            Changed(_) => StatusCode::PRECONDITION_FAILED,
            TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            NoParent { .. }
            | Deletion { .. }
            | Cycle(_)
            | LongChain(_)
            | Extended { .. }
            | Damaged { .. } => StatusCode::CONFLICT,
        };
        Problem::new(status, error)
    }
}

impl From<ReportError> for Problem {
    fn from(error: ReportError) -> Problem {
        use ReportError::*;
        match error {
            Client(error) => error.into(),
            UnknownLease(_) | Free { .. } | NoPool(_) => Problem::not_found(error),
            UnlistedHolder { .. }
            | Blocked { .. }
            | Released { .. }
            | HolderChanged { .. }
            | PoolInUse(_)
            | Learner(_)
            | OldLeader(_) => Problem::conflict(error),
            NoLeader { .. } | SlowHistory => Problem::unavailable(error),
        }
    }
}

impl From<CronError> for Problem {
    fn from(error: CronError) -> Problem {
        match error {
            CronError::Client(error) => error.into(),
            CronError::Name { .. } => Problem::invalid(error),
            CronError::NoJob(_) => Problem::not_found(error),
            CronError::Damaged(..) => Problem::conflict(error),
        }
    }
}

impl From<WebSessionError> for Problem {
    fn from(error: WebSessionError) -> Problem {
        match error {
            WebSessionError::Client(error) => error.into(),
            WebSessionError::Invalid(_) => Problem::invalid(error),
            WebSessionError::Damaged { .. } => Problem::conflict(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_is_neither_a_full_store_nor_worth_a_retry() {
        let message = "tenure: not enough memory for the response".to_owned();
        let problem =
            Problem::from(ClientError::Server { code: Code::ResourceExhausted, message: message.into() });
        assert_eq!(problem.status, StatusCode::PAYLOAD_TOO_LARGE);
    }

    #[test]
    fn a_caller_with_an_old_token_must_log_in_again() {
        let problem = Problem::of_login(Some(Reason::OldToken), "revision of auth store is old");
        assert_eq!(problem.map(|problem| problem.of_caller().status), Some(StatusCode::UNAUTHORIZED));
    }
}

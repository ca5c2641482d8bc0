//! [`Explanation`], the part of an error that says what went wrong. It is classified once, where the failure arises or arrives.

use std::{error::Error, fmt, ops::Deref};

use tonic::Status;

use super::reason::Reason;

const MISSING_PERMISSION: &str = "tenure-missing-permission-bin";

/// A text for people, with what programs can know about it. It dereferences to the text. If a server has sent that, it is unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation(Box<Parts>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Parts {
    text: String,
    reason: Option<Reason>,
    missing_permission: Option<String>,
}

impl Explanation {
    /// An explanation with a known reason.
    pub fn new(reason: Reason, text: impl Into<String>) -> Explanation {
        Explanation::with(Some(reason), text.into())
    }

    pub(crate) fn with(reason: Option<Reason>, text: String) -> Explanation {
        Explanation(Box::new(Parts { text, reason, missing_permission: None }))
    }

    /// The error of a server.
    pub fn of_status(status: &Status) -> Explanation {
        let mut explanation = Explanation::with(Reason::of_status(status), status.message().to_owned());
        let missing = status.metadata().get_bin(MISSING_PERMISSION).and_then(|text| text.to_bytes().ok());
        explanation.0.missing_permission = missing.map(|text| String::from_utf8_lossy(&text).into_owned());
        explanation
    }

    /// The message of a server that came without a status, such as at the end of a watch.
    pub(crate) fn of_message(message: &str) -> Explanation {
        Explanation::with(Reason::of_message(message), message.to_owned())
    }

    /// The last error of a chain: "Connection refused" instead of "transport error".
    pub(crate) fn of_root_cause(error: &(dyn Error + 'static)) -> Explanation {
        let last = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
        match last.downcast_ref::<Explanation>() {
            Some(own) => own.clone(),
            // Its text does not say what timed out.
            None if last.is::<tokio::time::error::Elapsed>() => "connecting timed out".into(),
            None => last.to_string().into(),
        }
    }

    /// The cause, if it is one that programs can act on.
    pub fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    pub(crate) fn missing_permission(&self) -> Option<&str> {
        self.0.missing_permission.as_deref()
    }

    pub(crate) fn set_missing_permission(&mut self, permission: String) {
        self.0.missing_permission = Some(permission);
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)?;
        match self.missing_permission() {
            // It can have keys, which must not break the line of a log.
            Some(missing) => write!(f, "; you need {}", tenure_text::escape::shown(missing.as_bytes())),
            None => Ok(()),
        }
    }
}

impl Error for Explanation {}

impl Deref for Explanation {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Explanation {
        Explanation::with(None, text)
    }
}

impl From<&str> for Explanation {
    fn from(text: &str) -> Explanation {
        text.to_owned().into()
    }
}

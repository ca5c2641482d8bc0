//! Why a request about configuration fails.

use tenure_client::ClientError;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    #[error("the name of the {kind} {why}: {name:?}")]
    Name { kind: &'static str, name: String, why: &'static str },
    #[error("there is no configuration set {0}")]
    NoSet(String),
    #[error("{set} extends {parent}, which does not exist")]
    NoParent { set: String, parent: String },
    #[error("{set} has no item {item}")]
    NoItem { set: String, item: String },
    #[error("{item} of {set} has no override")]
    NoOverride { set: String, item: String },
    #[error("{set} has no version {version}; its history has {}", range(versions))]
    NoVersion { set: String, version: u64, versions: Vec<u64> },
    #[error("version {version} of {set} is its deletion; to delete it again, remove the set")]
    Deletion { set: String, version: u64 },
    #[error("a set must not extend itself: {}", .0.join(" extends "))]
    Cycle(Vec<String>),
    #[error("{0} extends too long a chain of sets")]
    LongChain(String),
    #[error("the item `extends` of {0} must be the name of a set")]
    Extends(String),
    #[error("{child} extends {set}; change or remove it first")]
    Extended { set: String, child: String },
    #[error("{what} has {bytes} bytes as JSON; the limit is {max}")]
    TooLarge { what: String, bytes: usize, max: usize },
    #[error("the content of {set} is not a JSON object: {why}")]
    Damaged { set: String, why: String },
    #[error("the value of {item} has another type: {why}")]
    Type { item: String, why: String },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{set} extends {parent}, which this user may not read: etcdserver: permission denied")]
    ParentDenied { set: String, parent: String },
    #[error("{0} would be unreadable: it is nested too deeply, or a name starts with $serde_json")]
    Unreadable(String),
    #[error("{0} has changed since it was read; read it again")]
    Changed(String),
}

fn range(versions: &[u64]) -> String {
    match versions {
        [] => "none".to_owned(),
        [only] => format!("only version {only}"),
        [first, .., last] => format!("{first} to {last}"),
    }
}

//! The error type for configuration sets.

use tenure_client::ClientError;

/// The error of an operation on a configuration set.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A name is invalid. `kind` is `set` or `item`.
    #[error("the name of the {kind} {why}: {name:?}")]
    Name { kind: &'static str, name: String, why: &'static str },
    /// The set does not exist.
    #[error("there is no configuration set {0}")]
    NoSet(String),
    /// The set extends a set that does not exist.
    #[error("{set} extends {parent}, which does not exist")]
    NoParent { set: String, parent: String },
    /// The set has no such item.
    #[error("{set} has no item {item}")]
    NoItem { set: String, item: String },
    /// The item has no override.
    #[error("{item} of {set} has no override")]
    NoOverride { set: String, item: String },
    /// The history lacks this version. `versions` lists the versions that it has.
    #[error("{set} has no version {version}; its history has {}", range(versions))]
    NoVersion { set: String, version: u64, versions: Vec<u64> },
    /// A rollback named a version that records the deletion of the set.
    #[error("version {version} of {set} is its deletion; to delete it again, remove the set")]
    Deletion { set: String, version: u64 },
    /// These sets extend each other in a cycle.
    #[error("a set must not extend itself: {}", .0.join(" extends "))]
    Cycle(Vec<String>),
    /// The chain of `extends` has too many sets.
    #[error("{0} extends too long a chain of sets")]
    LongChain(String),
    /// The item `extends` of this set is not the name of a set.
    #[error("the item `extends` of {0} must be the name of a set")]
    Extends(String),
    /// The set cannot be deleted, because `child` extends it.
    #[error("{child} extends {set}; change or remove it first")]
    Extended { set: String, child: String },
    /// The JSON of a set or a value is larger than `max` bytes.
    #[error("{what} has {bytes} bytes as JSON; the limit is {max}")]
    TooLarge { what: String, bytes: usize, max: usize },
    /// The stored value cannot be parsed, usually because another program wrote it.
    #[error("the content of {set} is not a JSON object: {why}")]
    Damaged { set: String, why: String },
    /// The value cannot be converted to the requested type.
    #[error("the value of {item} has another type: {why}")]
    Type { item: String, why: String },
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The user may not read a set that this set extends.
    #[error("{set} extends {parent}, which this user may not read: etcdserver: permission denied")]
    ParentDenied { set: String, parent: String },
    /// The write was refused, because readers could not parse the result.
    #[error("{0} would be unreadable: it is nested too deeply, or a name starts with $serde_json")]
    Unreadable(String),
    /// A conditional change failed, because the set or the override has changed since it was read.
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

//! The reasons to refuse a request, which ends its stream.

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("the request has {bytes} bytes, but the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("the request names {count} resources, but the limit is {count_max}")]
    TooManyNames { count: usize, count_max: usize },
    #[error("the agent's xDS clients have reached their limit of {count_max} {what}; use more agents")]
    Full { what: &'static str, count_max: usize },
    #[error("compressed requests are not supported")]
    Compressed,
    #[error("the request is not a DiscoveryRequest of xDS v3")]
    Malformed,
    #[error("the request has no type_url")]
    NoType,
}

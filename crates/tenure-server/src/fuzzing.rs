//! Entry points for the fuzz targets: everything where the server parses data from others.

pub use crate::auth::jwt::fuzzed::jwt;
pub use crate::edge::etcd::fuzzed::{Asked, METHODS, ask, range_stream};
pub use crate::edge::tenure::fuzzed::ask_about_leases;
pub use crate::http::gateway::fuzzed::{json_and_back, json_paths};
pub use crate::listen::authority::fuzzed::read as with_valid_authorities;
pub use crate::listen::guard::fuzzed::free_frames;
pub use crate::peer::fuzzed::{Answered, Called, answered, called, frame};

use crate::config::{Asked as Command, Config};

/// Parses a configuration file. Returns whether a server would start with it.
pub fn config_file(bytes: &[u8]) -> bool {
    Config::read_file(bytes).is_ok_and(|config| use_config(&config))
}

/// Parses arguments and environment variables. Returns whether a server would start with them.
pub fn config_flags(args: Vec<String>, env: Vec<(String, String)>) -> bool {
    matches!(Config::read(args, env), Ok(Command::Serve(config, _)) if use_config(&config))
}

fn use_config(config: &Config) -> bool {
    let identity = config.identity();
    assert!(!identity.peer_urls.is_empty() && !identity.client_urls.is_empty());
    assert!(config.request_timeout() > std::time::Duration::ZERO);
    config.insecurities().iter().all(|line| !line.is_empty())
}

/// Parses the parts of an HTTP request that the server parses itself: the host and the query.
pub fn http(host: &str, query: &str) {
    assert!(crate::http::host_name(host).len() <= host.len());
    crate::http::health_parameters(query);
}

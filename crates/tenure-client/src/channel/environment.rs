//! Reads the environment variables `TENURE_ENDPOINTS` and `TENURE_MULTIPLEX`.

use std::env;

/// The endpoints in the environment variable `TENURE_ENDPOINTS`, which commas separate, or else `127.0.0.1:2379`.
///
/// ```no_run
/// # fn demo() -> Result<(), tenure_client::ClientError> {
/// use tenure_client::{Client, Options, default_endpoints};
///
/// let client = Client::new(default_endpoints(), Options::default())?;
/// # Ok(()) }
/// ```
pub fn default_endpoints() -> Vec<String> {
    endpoints_in(&env::var_os("TENURE_ENDPOINTS").unwrap_or_default().to_string_lossy())
}

pub(super) fn allows_multiplexing() -> bool {
    let value = env::var("TENURE_MULTIPLEX").unwrap_or_default();
    tenure_text::switch(tenure_text::value(&value)).unwrap_or(true)
}

fn endpoints_in(list: &str) -> Vec<String> {
    let list = if list.trim().is_empty() { "127.0.0.1:2379" } else { list };
    list.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_list_means_this_machine() {
        assert_eq!(endpoints_in("a:1, https://b:2,"), ["a:1", "https://b:2"]);
        assert_eq!(endpoints_in(" "), ["127.0.0.1:2379"]);
        assert!(endpoints_in(",").is_empty());
    }
}

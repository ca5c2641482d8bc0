//! Reads the client's settings from environment variables.

use std::env;

use super::{Client, Options};
use crate::{
    error::ClientError,
    tls::{Pem, Tls},
};

impl Client {
    /// Creates a client with the settings that the commands use: the [`default_endpoints`], and the TLS files in `TENURE_CACERT`,
    /// `TENURE_CERT` and `TENURE_CERT_KEY`. Endpoints with `http:` or `unix:` do not use TLS.
    pub fn from_env(options: Options) -> Result<Client, ClientError> {
        let file = |name| Some(Pem::file(env::var_os(name).filter(|path| !path.is_empty())?).set_by(name));
        Client::with_files(
            default_endpoints(),
            options,
            ["TENURE_CACERT", "TENURE_CERT", "TENURE_CERT_KEY"].map(file),
        )
    }

    fn with_files(
        endpoints: Vec<String>,
        options: Options,
        files: [Option<Pem>; 3],
    ) -> Result<Client, ClientError> {
        let [ca, certificate, key] = files;
        let tls = match (certificate, key) {
            (None, None) if ca.is_none() => return Client::new(endpoints, options),
            (None, None) => Tls::default(),
            (Some(certificate), Some(key)) => Tls::default().identity(certificate, key),
            _ => return Err(ClientError::Tls { why: "set both TENURE_CERT and TENURE_CERT_KEY".into() }),
        };
        Client::with_tls(endpoints, options, ca.into_iter().fold(tls, Tls::ca))
    }
}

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
    is_on("TENURE_MULTIPLEX")
}

pub(super) fn allows_spreading() -> bool {
    is_on("TENURE_SPREAD")
}

/// A switch that is on by default.
fn is_on(variable: &str) -> bool {
    let value = env::var(variable).unwrap_or_default();
    tenure_text::switch(tenure_text::value(&value)).unwrap_or(true)
}

fn endpoints_in(list: &str) -> Vec<String> {
    let list = if list.trim().is_empty() { "127.0.0.1:2379" } else { list };
    list.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_file_turns_tls_on() {
        let client = |files| Client::with_files(vec!["a:1".to_owned()], Options::default(), files);
        let file = || Some(Pem::file("missing.pem"));
        assert!(client([None, None, None]).is_ok());
        for files in [[file(), None, None], [None, file(), file()], [None, file(), None]] {
            assert!(matches!(client(files), Err(ClientError::Tls { .. })));
        }
    }

    #[test]
    fn only_a_blank_list_means_this_machine() {
        assert_eq!(endpoints_in("a:1, https://b:2,"), ["a:1", "https://b:2"]);
        assert_eq!(endpoints_in(" "), ["127.0.0.1:2379"]);
        assert!(endpoints_in(",").is_empty());
    }
}

//! The options for TLS. They are etcdctl's.

use std::ffi::OsString;

use clap::{Args, ValueHint};
use tenure_client::{Pem, Tls};

use super::{first_set, from_env, switch};

#[derive(Debug, Args)]
pub struct TlsOptions {
    /// PEM file with the CAs that sign the certificates of members. Without it, the CAs that this machine trusts
    /// [env: TENURE_CACERT, ETCDCTL_CACERT]
    #[arg(id = "cacert_file", long = "cacert", global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    cacert: Option<OsString>,

    /// PEM file with the client's certificate, for members that require one
    /// [env: TENURE_CERT, ETCDCTL_CERT]
    #[arg(id = "cert_file", long = "cert", global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    cert: Option<OsString>,

    /// PEM file with the private key of --cert
    /// [env: TENURE_CERT_KEY, ETCDCTL_KEY]
    // `tenure lock run` sets TENURE_KEY to a key of the cluster.
    #[arg(id = "key_file", long = "key", global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    key: Option<OsString>,

    /// Use TLS, but accept any certificate. Only for tests: others on the network can read and change everything
    /// [env: TENURE_INSECURE_SKIP_TLS_VERIFY, ETCDCTL_INSECURE_SKIP_TLS_VERIFY]
    #[arg(long, global = true, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_skip_tls_verify: Option<bool>,

    /// With =false, endpoints without a scheme use TLS, as they do with each of the options above
    /// [env: TENURE_INSECURE_TRANSPORT, ETCDCTL_INSECURE_TRANSPORT] [default: true]
    #[arg(long, global = true, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_transport: Option<bool>,
}

/// The same options for a second cluster.
#[derive(Debug, Default, Args)]
pub struct OtherTls {
    /// Like --cacert. If empty, no file is used
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    other_cacert: Option<OsString>,

    /// Like --cert. If empty, no file is used
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "other_key")]
    other_cert: Option<OsString>,

    /// Like --key. If empty, no file is used
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "other_cert")]
    other_key: Option<OsString>,

    /// Like --insecure-skip-tls-verify
    #[arg(long, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    other_insecure_skip_tls_verify: Option<bool>,

    /// Like --insecure-transport
    #[arg(long, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    other_insecure_transport: Option<bool>,
}

impl TlsOptions {
    /// `None` if no option asks for TLS.
    pub fn settings(&self, endpoints: &[String]) -> Result<Option<Tls>, String> {
        self.replaced_by(&OtherTls::default(), endpoints)
    }

    /// These options as arguments.
    pub fn args(&self) -> impl Iterator<Item = OsString> {
        let TlsOptions { cacert, cert, key, insecure_skip_tls_verify, insecure_transport } = self;
        let switch = |is_on: &Option<bool>| is_on.map(|is_on| OsString::from(is_on.to_string()));
        let values = [
            ("--cacert=", cacert.clone()),
            ("--cert=", cert.clone()),
            ("--key=", key.clone()),
            ("--insecure-skip-tls-verify=", switch(insecure_skip_tls_verify)),
            ("--insecure-transport=", switch(insecure_transport)),
        ];
        values.into_iter().filter_map(|(flag, value)| Some(OsString::from_iter([flag.into(), value?])))
    }

    /// The same, but each option that `other` has counts instead of the one here.
    pub fn replaced_by(&self, other: &OtherTls, endpoints: &[String]) -> Result<Option<Tls>, String> {
        let file = |name: &str, own: &Option<OsString>, other: &Option<OsString>, variables| match other {
            Some(path) => file(&format!("--other-{name}"), Some(path), variables),
            None => file(&format!("--{name}"), own.as_ref(), variables),
        };
        let ca = file("cacert", &self.cacert, &other.other_cacert, ["TENURE_CACERT", "ETCDCTL_CACERT"]);
        let certificate = file("cert", &self.cert, &other.other_cert, ["TENURE_CERT", "ETCDCTL_CERT"]);
        let key = file("key", &self.key, &other.other_key, ["TENURE_CERT_KEY", "ETCDCTL_KEY"]);
        let is_unverified = other.other_insecure_skip_tls_verify.or(self.insecure_skip_tls_verify);
        let is_unverified = is_set(is_unverified, "INSECURE_SKIP_TLS_VERIFY", false)?;
        let asks_for_plain = other.other_insecure_transport.or(self.insecure_transport);
        let is_plain = is_set(asks_for_plain, "INSECURE_TRANSPORT", true)?;
        if is_plain && !is_unverified && ca.is_none() && certificate.is_none() && key.is_none() {
            // In a script, an unset variable leaves the flag empty.
            let is_ca_empty = self.cacert.as_ref().is_some_and(|path| path.is_empty());
            let follows_options = endpoints.iter().any(|endpoint| !endpoint.contains("://"));
            if is_ca_empty && follows_options && asks_for_plain.is_none() {
                return Err("--cacert is empty; give it a file, or add --insecure-transport".to_owned());
            }
            return Ok(None);
        }
        let mut tls = Tls::default();
        if let Some(ca) = ca {
            tls = tls.ca(ca);
        }
        tls = match (certificate, key) {
            (Some(certificate), Some(key)) => tls.identity(certificate, key),
            (Some(_), None) => return Err("--cert needs --key, the file with its private key".to_owned()),
            (None, Some(_)) => return Err("--key needs --cert, the file with its certificate".to_owned()),
            (None, None) => tls,
        };
        Ok(Some(if is_unverified { tls.without_verification() } else { tls }))
    }
}

/// An empty name means that there is no file. So a flag can override its variable.
fn file(flag: &str, value: Option<&OsString>, variables: [&str; 2]) -> Option<Pem> {
    let (setting, path) = match value {
        Some(path) => (flag.to_owned(), path.clone()),
        None => {
            let (variable, text) = first_set(variables)?;
            (format!("{variable} ({flag})"), tenure_text::value(&text).into())
        }
    };
    (!path.is_empty()).then(|| Pem::file(path).set_by(&setting))
}

fn is_set(flag: Option<bool>, variable: &str, default: bool) -> Result<bool, String> {
    match (flag, from_env(variable)) {
        (Some(value), _) => Ok(value),
        (None, Some((variable, text))) => {
            switch(&text).map_err(|why| format!("invalid {variable}={text} in the environment: {why}"))
        }
        (None, None) => Ok(default),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        tls: TlsOptions,
    }

    fn settings(line: &str) -> Result<Option<Tls>, String> {
        Line::try_parse_from(line.split(' ')).expect(line).tls.settings(&["n1:2379".to_owned()])
    }

    /// As for etcdctl.
    #[test]
    fn each_option_turns_tls_on_unless_it_says_no() {
        for line in [
            "tenure --cacert ca.pem",
            "tenure --cert c.pem --key c.key",
            "tenure --insecure-skip-tls-verify",
            "tenure --insecure-skip-tls-verify=T",
            "tenure --insecure-transport=false",
            "tenure --insecure-transport --cacert=ca.pem",
        ] {
            assert!(settings(line).expect(line).is_some(), "{line}");
        }
        for line in [
            "tenure",
            "tenure --insecure-transport",
            "tenure --insecure-skip-tls-verify=false",
            "tenure --cacert= --cert= --key= --insecure-transport",
        ] {
            assert!(settings(line).expect(line).is_none(), "{line}");
        }
    }

    #[test]
    fn an_error_about_a_file_names_its_flag() {
        let tls = settings("tenure --cacert missing.pem").expect("valid options").expect("with TLS");
        let error = tls.validate().expect_err("no file").to_string();
        assert!(error.contains("--cacert: cannot read missing.pem"), "{error}");
    }

    #[test]
    fn an_unset_variable_does_not_turn_tls_off() {
        assert!(settings("tenure --cacert=").expect_err("it is empty").starts_with("--cacert is empty"));
        assert!(settings("tenure --cacert= --cert c.pem --key c.key").expect("TLS stays on").is_some());
        let line = Line::parse_from(["tenure", "--cacert="]);
        line.tls.settings(&["https://n1:2379".to_owned()]).expect("the scheme decides");
    }

    #[test]
    fn a_certificate_needs_its_key() {
        assert!(settings("tenure --cert c.pem").expect_err("no key").starts_with("--cert needs --key"));
        assert!(
            settings("tenure --key c.key").expect_err("no certificate").starts_with("--key needs --cert")
        );
        assert!(Line::try_parse_from(["tenure", "--insecure-transport=maybe"]).is_err());
    }
}

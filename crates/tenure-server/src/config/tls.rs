//! The settings of TLS, for the connections of clients and for those between members.

use std::net::IpAddr;
use std::path::PathBuf;

use super::settings::Settings;
use super::{Host, ListenUrl};

/// Which certificates this server shows and which ones it accepts. The files are read when the server starts, and again when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The flags that errors name.
    pub flags: &'static TlsFlags,
    /// The files with the certificate of this server and its key. `None`: generate a certificate at the start.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The same for connections to other members. `None`: `certificate`.
    pub own_client_certificate: Option<(PathBuf, PathBuf)>,
    /// For a generated certificate.
    pub own_hostnames: Vec<String>,
    pub self_signed_years: u32,
    /// Whoever connects needs a certificate that is signed by a CA in this file. So do the members to which this one connects.
    pub ca: Option<PathBuf>,
    /// Revoked certificates.
    pub crl: Option<PathBuf>,
    /// If there are any, the other end needs a certificate with one of these host names.
    pub hostnames: Vec<String>,
    /// The same for common names.
    pub common_names: Vec<String>,
    pub min_version: TlsVersion,
    pub max_version: TlsVersion,
    /// For TLS 1.2, by the names that Go uses. Empty: all that are secure.
    pub cipher_suites: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    V1_2,
    V1_3,
}

/// The names of the flags, without dashes. Empty if there is no such flag.
#[derive(Debug, PartialEq, Eq)]
pub struct TlsFlags {
    pub listen: &'static str,
    /// Other flags whose URLs can need TLS.
    pub other_urls: [&'static str; 2],
    pub certificate: &'static str,
    pub key: &'static str,
    pub own_client_certificate: &'static str,
    pub own_client_key: &'static str,
    pub auto: &'static str,
    pub require: &'static str,
    pub ca: &'static str,
    pub crl: &'static str,
    pub hostnames: &'static str,
    pub common_names: &'static str,
    /// Before version 3.4, this variable made etcd require certificates.
    pub former_ca_variable: &'static str,
}

pub(crate) static CLIENTS: TlsFlags = TlsFlags {
    listen: "listen-client-urls",
    other_urls: ["listen-metrics-urls", "listen-client-http-urls"],
    certificate: "cert-file",
    key: "key-file",
    own_client_certificate: "",
    own_client_key: "",
    auto: "auto-tls",
    require: "client-cert-auth",
    ca: "trusted-ca-file",
    crl: "client-crl-file",
    hostnames: "client-cert-allowed-hostname",
    common_names: "",
    former_ca_variable: "ETCD_CA_FILE",
};

pub(crate) static MEMBERS: TlsFlags = TlsFlags {
    listen: "listen-peer-urls",
    other_urls: ["initial-advertise-peer-urls", "initial-cluster"],
    certificate: "peer-cert-file",
    key: "peer-key-file",
    own_client_certificate: "peer-client-cert-file",
    own_client_key: "peer-client-key-file",
    auto: "peer-auto-tls",
    require: "peer-client-cert-auth",
    ca: "peer-trusted-ca-file",
    crl: "peer-crl-file",
    hostnames: "peer-cert-allowed-hostname",
    common_names: "peer-cert-allowed-cn",
    former_ca_variable: "ETCD_PEER_CA_FILE",
};

/// These count for both kinds of connections.
const SHARED: [&str; 4] =
    ["self-signed-cert-validity", "cipher-suites", "tls-min-version", "tls-max-version"];

impl TlsFlags {
    fn all(&self) -> impl Iterator<Item = &'static str> {
        let TlsFlags { listen: _, certificate, key, own_client_certificate, own_client_key, auto, .. } =
            *self;
        let TlsFlags { require, ca, crl, hostnames, common_names, .. } = *self;
        [
            certificate,
            key,
            own_client_certificate,
            own_client_key,
            auto,
            require,
            ca,
            crl,
            hostnames,
            common_names,
        ]
        .into_iter()
        .filter(|name| !name.is_empty())
    }
}

impl Settings {
    /// `None` if no URL uses TLS: neither those in `listens` nor those in `reached`, where others reach this server or it reaches them.
    pub(super) fn tls(
        &mut self,
        flags: &'static TlsFlags,
        listens: &[&ListenUrl],
        reached: &[String],
    ) -> Option<TlsConfig> {
        let is_listening = listens.iter().any(|url| url.is_tls());
        let is_reached = flags == &MEMBERS && reached.iter().any(|url| url.starts_with("https:"));
        if !is_listening && !is_reached {
            self.report_unused(flags, !listens.is_empty());
            return None;
        }
        let certificate = self.pair(flags.certificate, flags.key);
        if certificate.is_some() && self.switch(flags.auto) {
            let auto = flags.auto;
            let certificate = flags.certificate;
            self.warn(format!("--{auto} has no effect: --{certificate} is set"));
        }
        let is_alone = [flags.certificate, flags.key].iter().any(|name| self.is_refused(name));
        if certificate.is_none() && !self.switch(flags.auto) && !is_alone {
            let TlsFlags { certificate, key, auto, .. } = flags;
            let why = format!("https:// needs a certificate; set --{certificate} and --{key}, or --{auto}");
            let has_https = |name: &&str| self.text(name).to_ascii_lowercase().contains("https:");
            let wrong = [flags.listen].into_iter().chain(flags.other_urls).find(has_https);
            self.refuse(wrong.unwrap_or(flags.listen), &why);
        }
        let ca = self.file(flags.ca);
        if ca.is_none() {
            self.check_intended_ca(flags);
            let why = format!("it needs --{} with the CA that signs these certificates", flags.ca);
            for name in [flags.require, flags.crl, flags.hostnames, flags.common_names] {
                if !name.is_empty() && self.is_changed(name) {
                    self.refuse(name, &why);
                }
            }
            if flags == &MEMBERS && certificate.is_some() {
                self.refuse(flags.certificate, "members verify each other; set --peer-trusted-ca-file, too");
            }
        }
        let min_version = self.version("tls-min-version");
        let max_version = self.version("tls-max-version");
        let min_version = min_version.unwrap_or(TlsVersion::V1_2);
        let max_version = max_version.unwrap_or(TlsVersion::V1_3);
        let cipher_suites = self.list("cipher-suites");
        if min_version > max_version && !self.is_refused("tls-min-version") {
            self.refuse("tls-min-version", "it is newer than --tls-max-version");
        }
        if !cipher_suites.is_empty() && min_version == TlsVersion::V1_3 && !self.is_refused("cipher-suites") {
            self.refuse("cipher-suites", "they cannot be chosen for TLS 1.3, which has only secure ones");
        }
        let names = |name: &str| if name.is_empty() { Vec::new() } else { self.list(name) };
        let hostnames = names(flags.hostnames);
        let common_names = names(flags.common_names);
        Some(TlsConfig {
            flags,
            certificate,
            own_client_certificate: self.pair(flags.own_client_certificate, flags.own_client_key),
            own_hostnames: own_hostnames(listens, reached),
            self_signed_years: self.int("self-signed-cert-validity").try_into().unwrap_or(1),
            ca,
            crl: self.file(flags.crl),
            hostnames,
            common_names,
            min_version,
            max_version,
            cipher_suites,
        })
    }

    /// Without a CA, the server accepts everyone. So this reports signs that the user meant to name one.
    fn check_intended_ca(&mut self, flags: &'static TlsFlags) {
        let TlsFlags { ca, require, former_ca_variable, .. } = flags;
        if self.is_set(require) {
            return;
        }
        // In a script, an unset variable leaves the flag empty. Files are exempt, because etcd's sample file has the empty setting.
        if self.is_set(ca) && self.origin(ca) == format!("--{ca}") {
            self.hazard(format!("--{ca} is empty; give it a path, or add --{require}=false"));
        }
        if self.values.unknown_variables.iter().any(|name| name == former_ca_variable) {
            self.hazard(format!("{former_ca_variable} has no effect; set --{ca}, or remove the variable"));
        }
    }

    /// Reports the TLS settings of connections that do not use TLS. `is_open`: the server accepts such connections.
    fn report_unused(&mut self, flags: &'static TlsFlags, is_open: bool) {
        let shared = SHARED.into_iter().filter(|_| flags == &CLIENTS);
        let changed: Vec<_> = flags.all().chain(shared).filter(|name| self.is_changed(name)).collect();
        for name in changed {
            let text = format!(
                "{} has no effect: no URL in --{} begins with https://",
                self.origin(name),
                flags.listen
            );
            // The shared settings do not ask for TLS. etcd's sample file has some.
            if is_open && !SHARED.contains(&name) {
                self.hazard(text);
            } else {
                self.warn(text);
            }
        }
    }

    /// Reports required certificates that only other URLs check, such as those for metrics, while `listens` are open to the network.
    pub(super) fn check_required_certificates(&mut self, tls: Option<&TlsConfig>, listens: &[ListenUrl]) {
        if let Some(TlsConfig { flags, ca: Some(_), .. }) = tls
            && !listens.iter().any(ListenUrl::is_tls)
            && let Some(url) = listens.iter().find(|url| !url.is_local())
        {
            let origin = self.origin(flags.ca);
            self.hazard(format!(
                "{origin} has no effect on {url}: no URL in --{} begins with https://",
                flags.listen
            ));
        }
    }

    /// Warns if others are told to use TLS on a port without it, or the other way round. Members connect in both directions, so the cluster
    /// may work nevertheless, but not as it should.
    pub(super) fn warn_of_other_scheme(&mut self, listens: &[&ListenUrl], advertised: &[String]) {
        for advertised in advertised {
            let port = advertised.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            let is_tls = advertised.starts_with("https:");
            let differs = |url: &&&ListenUrl| {
                matches!(url, ListenUrl::Tcp { port: listens, .. } if Some(*listens) == port)
                    && url.is_tls() != is_tls
            };
            if let Some(url) = listens.iter().find(differs) {
                self.warn(format!(
                    "this member advertises {advertised}, but listens on {url}: use the same scheme"
                ));
            }
        }
    }

    fn file(&self, name: &str) -> Option<PathBuf> {
        Some(self.text(name)).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    /// The files of a certificate and its key. Refuses one without the other.
    fn pair(&mut self, certificate: &str, key: &str) -> Option<(PathBuf, PathBuf)> {
        if certificate.is_empty() {
            return None;
        }
        match (self.file(certificate), self.file(key)) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (Some(_), None) => {
                self.refuse(certificate, &format!("its key is missing; set --{key}"));
                None
            }
            (None, Some(_)) => {
                self.refuse(key, &format!("its certificate is missing; set --{certificate}"));
                None
            }
            (None, None) => None,
        }
    }

    fn version(&self, name: &str) -> Option<TlsVersion> {
        match self.text(name) {
            "TLS1.2" => Some(TlsVersion::V1_2),
            "TLS1.3" => Some(TlsVersion::V1_3),
            _ => None,
        }
    }
}

/// The names and addresses for a generated certificate.
fn own_hostnames(listens: &[&ListenUrl], reached: &[String]) -> Vec<String> {
    let listens = listens.iter().filter_map(|url| match url {
        ListenUrl::Tcp { host: Host::Ip(ip), .. } if !ip.is_unspecified() => Some(ip.to_string()),
        _ => None,
    });
    let reached = reached.iter().filter_map(|url| Some(crate::config::url::host_of(url)?.to_owned()));
    let always = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let mut all: Vec<String> = listens.chain(reached).chain(always).collect();
    all.retain(|host| host.parse::<IpAddr>().is_ok() || host.is_ascii());
    all.sort_unstable();
    all.dedup();
    all
}

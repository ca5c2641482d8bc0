//! Defines the arguments and help texts of `cert`.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueHint};

use crate::duration;

/// Create a CA, and certificates for members and clients
///
/// These commands only write files, and need no cluster. NAME.pem is a certificate, and NAME.key is its private key.
///
/// New keys use P-256. Only --renew replaces a file, and the old certificate stays valid until it expires.
///
/// To sign with your own CA, save it as ca.pem and ca.key, and skip `cert init`. A CA is refused if it forbids the names or usages of the
/// new certificate, or if its own name repeats an attribute, as in DC=example,DC=com.
///
/// Certificates from other tools work too. A server's certificate must list all its host names and IP addresses as subject alternative
/// names. If the server also uses it to connect to other members, its extended key usage must have both `serverAuth` and `clientAuth`, or
/// be absent. Allowed names of members apply in both directions, and also to --peer-client-cert-file.
///
/// Accepted keys are RSA with 2048 to 8192 bits, P-256, P-384, P-521 and Ed25519. RSA with 8192 bits makes handshakes slow: members must
/// finish one within --election-timeout, and commands within --dial-timeout.
///
/// Accepted signatures are Ed25519, and RSA, RSA-PSS and ECDSA with SHA-256, SHA-384 or SHA-512. The salt of RSA-PSS must be as long as
/// the hash.
///
/// Certificates must have version 3, and may be marked as a CA. Those of clients and root CAs may have version 1. A trusted CA file can
/// contain root CAs, intermediate CAs, and the certificates of individual servers or clients.
///
/// Key files must be PKCS#8, PKCS#1 or SEC 1 without a password. Keys from Java's keytool work. PEM files may be indented, and may have
/// comments, CRLF or UTF-16. Certificates and their key can share a file.
///
/// A server does not start if a file is missing or invalid. If its own certificate has expired, it logs an error and uses it.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --client shop
  tenure cert member n4=10.0.0.4
  tenure cert client billing
  tenure cert client shop --renew")]
pub enum Cert {
    Init(CertInit),
    Member(CertMember),
    Client(CertClient),
    Agent(CertAgent),
}

/// Create a CA and all files for a new cluster
///
/// The files are the CA (ca.pem and ca.key, valid for 10 years), certificates for the members, for the user root and for other
/// clients, and a configuration file for each member (NAME.yaml). Existing files are never replaced.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure cert init n1=db-1.example.com n2=db-2.example.com n3=db-3.example.com --client shop
  tenure cert init n1=localhost n2=localhost n3=localhost    # a cluster on this machine
  tenure cert init                                           # only the CA and the user root")]
pub struct CertInit {
    /// The name of a member, and the host names or IP addresses at which it is reached. Its URLs use the first one
    #[arg(value_name = "NAME=HOST,...", value_parser = member)]
    pub members: Vec<MemberHosts>,
    /// Also create a certificate for this user
    #[arg(long = "client", value_name = "USER", value_delimiter = ',', value_parser = name)]
    pub clients: Vec<String>,
    /// The port for clients. Each further member on the same host adds 100
    #[arg(long, value_name = "PORT", default_value_t = 2379, value_parser = clap::value_parser!(u16).range(1..))]
    pub client_port: u16,
    /// The port for other members. Each further member on the same host adds 100
    #[arg(long, value_name = "PORT", default_value_t = 2380, value_parser = clap::value_parser!(u16).range(1..))]
    pub peer_port: u16,
    #[command(flatten)]
    pub options: CertOptions,
}

/// Create or renew certificates of members
///
/// A member uses its certificate both for clients and for other members. It is also valid for localhost.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure cert member n4=db-4.example.com,10.0.0.4
  tenure cert member n1 n2 n3 --renew")]
pub struct CertMember {
    /// The name of a member, and all host names or IP addresses at which it is reached
    #[arg(value_name = "NAME=HOST,...", value_parser = member_or_name, required = true)]
    pub members: Vec<MemberHosts>,
    /// Replace existing certificates, and keep their keys and hosts. Given hosts are added
    #[arg(long)]
    pub renew: bool,
    #[command(flatten)]
    pub options: CertOptions,
}

/// Create or renew certificates of clients
///
/// While authentication is enabled, a client with such a certificate is logged in as its user.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure cert client shop billing
  tenure cert client ann --valid-for 30d
  tenure cert client shop --renew")]
pub struct CertClient {
    /// The name of the user
    #[arg(value_name = "USER", value_parser = name, required = true)]
    pub clients: Vec<String>,
    /// Replace existing certificates, and keep their keys
    #[arg(long)]
    pub renew: bool,
    #[command(flatten)]
    pub options: CertOptions,
}

/// Create or renew certificates for agents that serve HTTPS
///
/// Such a certificate is only for `tenure agent --tls-cert`. It cannot be used to log in, or to act as a member.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure cert agent web-1=web-1.example.com,10.0.1.1
  tenure cert agent web-1 --renew")]
pub struct CertAgent {
    /// A name for the files, and all host names or IP addresses at which callers reach the agent
    #[arg(value_name = "NAME=HOST,...", value_parser = member_or_name, required = true)]
    pub agents: Vec<MemberHosts>,
    /// Replace existing certificates, and keep their keys and hosts. Given hosts are added
    #[arg(long)]
    pub renew: bool,
    #[command(flatten)]
    pub options: CertOptions,
}

#[derive(Debug, Args)]
pub struct CertOptions {
    /// The directory of the CA and of all new files
    #[arg(long, value_name = "DIR", default_value = "certs", value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// How long certificates are valid. They expire with the CA at the latest
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = validity)]
    pub valid_for: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberHosts {
    pub name: String,
    /// The first is no wildcard. Only a renewal needs none.
    pub hosts: Vec<String>,
}

/// Needs a unit, because OpenSSL counts days, and our other options count seconds.
fn validity(text: &str) -> Result<Duration, String> {
    tenure_text::duration(text, None).map_err(|_| "use a duration with a unit, such as 90d or 2y")?;
    duration::parse_ttl(text)
}

/// A common name, which also names the files.
fn name(text: &str) -> Result<String, String> {
    /// From RFC 5280.
    const LEN_MAX: usize = 64;
    match tenure_text::value(text) {
        name if !(1..=LEN_MAX).contains(&name.chars().count()) => {
            Err(format!("a name has 1 to {LEN_MAX} characters"))
        }
        name if name.eq_ignore_ascii_case("ca") => Err("the files of the CA have this name".into()),
        name if name.contains(|one: char| one.is_control() || "/,=".contains(one)) => {
            Err("a name cannot contain `/`, `,`, `=` or control characters".into())
        }
        name => Ok(name.to_owned()),
    }
}

fn member_or_name(text: &str) -> Result<MemberHosts, String> {
    if text.contains('=') { member(text) } else { Ok(MemberHosts { name: name(text)?, hosts: Vec::new() }) }
}

fn member(text: &str) -> Result<MemberHosts, String> {
    const USAGE: &str = "write the member's name and its hosts, such as n1=db-1.example.com,10.0.0.1";
    let (member, hosts) = tenure_text::value(text).split_once('=').ok_or(USAGE)?;
    if hosts.contains('=') {
        return Err("separate members with spaces, and the hosts of one member with commas".into());
    }
    let name = name(member)?;
    if name == "root" {
        return Err("a member with this name could log in as the user root".into());
    }
    if name.contains(|one: char| one.is_whitespace() || one == ';') {
        return Err("the name of a member cannot contain spaces or `;`".into());
    }
    let hosts = tenure_text::list(hosts).map(host).collect::<Result<Vec<_>, _>>()?;
    if hosts.first().ok_or(USAGE)?.starts_with('*') {
        return Err("the first host cannot be a wildcard".into());
    }
    Ok(MemberHosts { name, hosts })
}

fn host(text: &str) -> Result<String, String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(format!("nobody can connect to {text}; give the address that others use"));
        }
        return Ok(address.to_string());
    }
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    let mut labels = name.strip_prefix("*.").filter(|rest| rest.contains('.')).unwrap_or(&name).split('.');
    if name.len() > 253 || !labels.clone().all(is_label) || labels.next_back().is_some_and(is_number) {
        return Err(format!("{text} is not an IP address or an ASCII host name without scheme and port"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_read_as_people_write_them() {
        let read = member("n1=DB-1.example.com., 10.0.0.1,[fd00::1],*.db.svc").expect("well formed");
        assert_eq!(read.hosts, ["db-1.example.com", "10.0.0.1", "fd00::1", "*.db.svc"]);
    }

    #[test]
    fn members_that_could_not_work_are_refused() {
        for (text, why) in [
            ("n1", "such as n1="),
            ("n1=", "such as n1="),
            ("n1=a,n2=b", "separate members with spaces"),
            ("n1=https://a:2380", "without scheme and port"),
            ("n1=10.0.0.256", "not an IP address"),
            ("n1=0.0.0.0", "nobody can connect"),
            ("n1=*.db.svc", "wildcard"),
            ("../n1=a", "cannot contain `/`"),
            ("ca=a", "files of the CA"),
            ("root=a", "user root"),
            (&format!("{}=a", "n".repeat(65)), "1 to 64"),
        ] {
            let error = member(text).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
        assert!(name(&"é".repeat(64)).is_ok());
        assert!(validity("365").is_err() && validity("0d").is_err());
    }
}

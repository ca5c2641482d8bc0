//! Service instances, and the keys and values that store them. Any etcd client can read and write these keys.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::{Deserialize, Serialize};

use crate::names;

pub const INSTANCES: &str = "/services/";
pub(super) const MAINTENANCE: &str = "/maintenance/";
const DEREGISTRATION: &str = "/deregistered";

/// The largest size of the output of a check. The rest is cut off.
const OUTPUT_BYTES_MAX: usize = 4096;

/// The largest length of the name of a service and of the ID of an instance. Both fit into the name of a lease's holder.
pub const NAME_BYTES_MAX: usize = 120;

/// By default, an agent keeps a copy of all services while the cluster has at most this many instances.
pub const WHOLE_COPY_MAX: usize = 10_000;

/// A running copy of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    pub service: String,
    /// The ID, which is unique within the service.
    pub id: String,
    pub state: State,
    /// Why it is in maintenance, if it is.
    pub maintenance: Option<String>,
    pub record: Record,
}

/// The state of an instance, derived from its checks, its lease and its maintenance. Send requests only to healthy instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Its checks pass, and its lease is renewed.
    Healthy,
    /// A check fails, none has passed yet, or the service is stopping.
    Critical,
    /// Its lease is not renewed. It is removed after the grace period.
    Late,
    /// An operator has taken it out of service.
    Maintenance,
}

/// The value of an instance's key, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// A host name or an IP address.
    pub address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Labels by which clients can select instances.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Free-form metadata for clients.
    #[serde(default)]
    pub meta: BTreeMap<String, String>,
    #[serde(default)]
    pub health: Health,
    /// The output of the check that has changed the health; see also [`Record::outcome`].
    #[serde(default)]
    pub output: String,
}

/// The combined result of an instance's checks. Unlike [`State`], it ignores the lease and maintenance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// No check fails. An instance without checks is healthy too.
    #[default]
    Healthy,
    /// A check fails, none has passed yet, or the service is stopping.
    Critical,
}

impl Instance {
    pub(super) fn new(
        name: InstanceName,
        record: Record,
        maintenance: Option<String>,
        is_late: bool,
    ) -> Instance {
        let state = State::of(record.health, maintenance.is_some(), is_late);
        let InstanceName { service, id } = name;
        Instance { service, id, state, maintenance, record }
    }
}

impl State {
    #[doc(hidden)]
    pub fn of(health: Health, is_in_maintenance: bool, is_late: bool) -> State {
        match health {
            _ if is_late => State::Late,
            _ if is_in_maintenance => State::Maintenance,
            Health::Critical => State::Critical,
            Health::Healthy => State::Healthy,
        }
    }
}

impl Record {
    /// Where clients connect, such as `10.0.0.7:8080`.
    pub fn endpoint(&self) -> String {
        match self.port {
            Some(port) => endpoint(&self.address, port),
            None => self.address.clone(),
        }
    }
}

/// Agents list the instances of a service that [`is_cut_off`] for at most this time.
pub const CUT_OFF_MAX: Duration = Duration::from_secs(15 * 60);

/// Whether so many instances of a service are late that they have more likely lost the cluster than died.
pub fn is_cut_off(healthy_count: usize, late_count: usize) -> bool {
    late_count >= 3 && healthy_count < late_count
}

/// `host:port`, with brackets around an IPv6 address.
pub fn endpoint(host: &str, port: u16) -> String {
    let is_bare_ipv6 = host.contains(':') && !host.starts_with('[');
    if is_bare_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Why a name of a service or an ID of an instance cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the name {name:?} {why}")]
pub struct NameError {
    name: String,
    why: &'static str,
}

impl NameError {
    /// The rule that the name breaks, such as `must not be empty`.
    pub fn why(&self) -> &'static str {
        self.why
    }
}

/// Checks the name of a service or the ID of an instance. They may be in any script, and contain spaces.
pub fn check_name(name: &str) -> Result<(), NameError> {
    let why = match names::check(name) {
        Err(why) => why,
        Ok(()) if name.len() > NAME_BYTES_MAX => "must not be longer than 120 bytes",
        Ok(()) => return Ok(()),
    };
    Err(NameError { name: name.to_owned(), why })
}

/// The name of a service and the ID of an instance, which are the end of its keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceName {
    pub service: String,
    pub id: String,
}

impl InstanceName {
    pub fn new(service: &str, id: &str) -> Result<InstanceName, NameError> {
        check_name(service)?;
        check_name(id)?;
        Ok(InstanceName { service: service.to_owned(), id: id.to_owned() })
    }

    /// `None` for keys that are not those of an instance, such as `/services/web`.
    pub fn of_key(key: &[u8], prefix: &str) -> Option<InstanceName> {
        let (service, id) = std::str::from_utf8(key).ok()?.strip_prefix(prefix)?.split_once('/')?;
        InstanceName::new(service, id).ok()
    }

    pub fn instance_key(&self) -> String {
        format!("{INSTANCES}{self}")
    }

    /// It exists only for a moment; see `Services::deregister`. Other readers skip it, because its name is invalid.
    pub(super) fn deregistration_key(&self) -> String {
        format!("{MAINTENANCE}{self}{DEREGISTRATION}")
    }

    pub(super) fn of_deregistration_key(key: &[u8]) -> Option<InstanceName> {
        InstanceName::of_key(key.strip_suffix(DEREGISTRATION.as_bytes())?, MAINTENANCE)
    }

    pub fn maintenance_key(&self) -> String {
        format!("{MAINTENANCE}{self}")
    }
}

impl fmt::Display for InstanceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.service, self.id)
    }
}

/// Output of a check as it is stored: without white space around it, and not longer than the limit.
pub(super) fn cut(output: &str) -> String {
    shorten(output.trim())
}

/// Like [`cut`], but keeps white space.
pub(super) fn shorten(output: &str) -> String {
    shorten_to(output, OUTPUT_BYTES_MAX)
}

/// A text that was cut ends with an ellipsis, even if that alone exceeds the limit.
pub(super) fn shorten_to(output: &str, bytes_max: usize) -> String {
    const MARK: &str = "…";
    if output.len() <= bytes_max {
        return output.to_owned();
    }
    let mut ends = (0..=bytes_max.saturating_sub(MARK.len())).rev();
    let end = ends.find(|end| output.is_char_boundary(*end)).unwrap_or(0);
    format!("{}{MARK}", &output[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_be_in_any_script_but_have_no_slash() {
        for name in ["web", "orders api", "платежи", "支付", "a.b-c_d:80", &"a".repeat(120)] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for (name, why) in [
            ("", "empty"),
            ("a/b", "slash"),
            (" a", "begin or end with a space"),
            ("a\nb", "control characters"),
            (&"支".repeat(41), "longer than 120 bytes"),
        ] {
            let error = check_name(name).expect_err(name).to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn the_keys_are_those_of_the_design() {
        let name = InstanceName::new("web", "node-1-8080").expect("valid");
        assert_eq!(name.instance_key(), "/services/web/node-1-8080");
        assert_eq!(name.maintenance_key(), "/maintenance/web/node-1-8080");
        assert_eq!(InstanceName::of_key(name.instance_key().as_bytes(), INSTANCES), Some(name));
        for other in ["/services/web", "/services/web/", "/services//a", "/services/web/a/b", "/config/a/b"] {
            assert_eq!(InstanceName::of_key(other.as_bytes(), INSTANCES), None, "{other}");
        }
    }

    #[test]
    fn a_value_written_by_hand_needs_only_an_address() {
        let record: Record = serde_json::from_str(r#"{"address":"::1","port":80,"more":1}"#).expect("valid");
        assert_eq!((record.health, record.endpoint().as_str()), (Health::Healthy, "[::1]:80"));
        let all = r#"{"address":"::1","port":80,"tags":[],"meta":{},"health":"healthy","output":""}"#;
        assert_eq!(serde_json::to_string(&record).expect("plain data"), all);
    }

    #[test]
    fn long_output_is_cut_between_characters() {
        assert_eq!(cut(" fine\n"), "fine");
        let output = cut(&"€".repeat(2000));
        assert!(output.len() <= 4096 && output.len() > 4090 && output.ends_with("€…"), "{}", output.len());
    }
}

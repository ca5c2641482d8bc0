//! The settings of Consul's own agent, which its users keep in one folder with their services. They have no effect here.

use serde_json::Value;

use crate::{
    fields::{Fields, is_empty},
    problem::{Problem, Result},
};

/// The top-level settings of Consul 0.9 to 1.22. Other names are refused, because a typo in `service` would hide a service.
const NAMES: &str = "
    acl acl_agent_master_token acl_agent_token acl_datacenter acl_default_policy acl_down_policy acl_enable_key_list_policy
    acl_enforce_version_8 acl_master_token acl_replication_token acl_token acl_ttl addresses advertise_addr advertise_addr_ipv4
    advertise_addr_ipv6 advertise_addr_wan advertise_addr_wan_ipv4 advertise_addr_wan_ipv6 advertise_reconnect_timeout alt_domain audit
    auto_config auto_encrypt auto_reload_config autopilot bind_addr bootstrap bootstrap_expect ca_file ca_path cache cert_file
    check_output_max_size check_update_interval client_addr cloud config_entries connect data_dir datacenter default_intention_policy
    default_query_time disable_anonymous_signature disable_coordinates disable_host_node_id disable_http_unprintable_char_filter
    disable_keyring_file disable_remote_exec disable_update_check discard_check_output discovery_max_stale dns_config domain
    enable_acl_replication enable_agent_tls_for_checks enable_central_service_config enable_debug enable_local_script_checks
    enable_script_checks enable_syslog enable_xds_load_balancing encrypt encrypt_verify_incoming encrypt_verify_outgoing experiments
    gossip_lan gossip_wan http_config key_file leave_on_terminate license_path limits locality log_file log_json log_level
    log_rotate_bytes log_rotate_duration log_rotate_max_files max_query_time node_id node_meta node_name non_voting_server partition
    peering performance pid_file ports primary_datacenter primary_gateways primary_gateways_interval protocol raft_boltdb raft_logstore
    raft_prevote_disabled raft_protocol raft_snapshot_interval raft_snapshot_threshold raft_trailing_logs read_replica
    reconnect_timeout reconnect_timeout_wan recursor recursors rejoin_after_leave reporting retry_interval retry_interval_wan
    retry_join retry_join_wan retry_max retry_max_wan rpc segment segments serf_lan serf_lan_allowed_cidrs serf_wan
    serf_wan_allowed_cidrs server server_name server_rejoin_age_max session_ttl_min skip_leave_on_interrupt start_join start_join_wan
    syslog_facility tagged_addresses telemetry tls tls_cipher_suites tls_min_version tls_prefer_server_cipher_suites
    translate_wan_addrs ui ui_config ui_content_path ui_dir unix_sockets use_streaming_backend verify_incoming verify_incoming_https
    verify_incoming_rpc verify_outgoing verify_server_hostname watches xds";

type Test = fn(&Value) -> bool;

/// With these, Consul keeps some callers away from its HTTP API. Each has a path, and a test of its value. The general
/// `verify_incoming` is not among them: it leaves the port for plain HTTP open, unless another of these closes it.
const RESTRICTIONS: [(&[&str], Test); 8] = [
    (&["verify_incoming_https"], is_set),
    (&["tls", "https", "verify_incoming"], is_set),
    (&["http_config", "block_endpoints"], is_set),
    (&["http_config", "allow_write_http_from"], is_set),
    (&["addresses", "http"], is_socket),
    (&["addresses", "https"], is_socket),
    (&["client_addr"], is_socket),
    (&["ports", "http"], is_off),
];

/// What one file says about Consul's ACLs. Another file can turn them off.
#[derive(Default)]
pub(super) struct Acl {
    pub(super) is_enabled: Option<bool>,
    /// The refusal of a default policy that denies.
    pub(super) denial: Option<Problem>,
}

impl Acl {
    pub(super) fn of(fields: &Fields) -> Acl {
        let tests: [(bool, Test); 2] = [(true, is_set), (false, |value| value == false)];
        let enabled = tests.into_iter().find(|(_, test)| matches(fields, &["acl", "enabled"], *test));
        let policies: [&[&str]; 2] = [&["acl", "default_policy"], &["acl_default_policy"]];
        let denying = policies.into_iter().find(|path| matches(fields, path, denies));
        Acl {
            is_enabled: enabled.map(|(is_enabled, _)| is_enabled),
            denial: denying.map(|path| refusal(fields, path)),
        }
    }
}

/// Takes them, and returns their names. Fails if one of [`RESTRICTIONS`] restricts access that this agent would leave open.
pub(super) fn take(fields: &mut Fields, requires_tokens: bool) -> Result<Vec<String>> {
    let restriction = RESTRICTIONS.into_iter().find(|(path, test)| matches(fields, path, *test));
    if let Some((path, _)) = restriction.filter(|_| !requires_tokens) {
        return Err(refusal(fields, path));
    }
    Ok(NAMES.split_whitespace().filter(|name| fields.take(name).is_some()).map(str::to_owned).collect())
}

fn refusal(fields: &Fields, path: &[&str]) -> Problem {
    let why = "restricts access, but has no effect here; add --require-tokens, or remove the setting";
    fields.invalid(&path.join("."), why)
}

fn matches(fields: &Fields, path: &[&str], test: Test) -> bool {
    fields.peek(path[0]).is_some_and(|value| has(value, &path[1..], test))
}

/// In HCL, a block that is repeated becomes a list.
fn has(value: &Value, path: &[&str], test: Test) -> bool {
    match (value, path) {
        (_, []) => test(value),
        (Value::Array(blocks), _) => blocks.iter().any(|block| has(block, path, test)),
        (Value::Object(block), [name, rest @ ..]) => {
            Fields::new(block.clone()).peek(name).is_some_and(|inner| has(inner, rest, test))
        }
        _ => false,
    }
}

fn denies(policy: &Value) -> bool {
    policy == "deny"
}

fn is_set(value: &Value) -> bool {
    !is_empty(value)
}

fn is_off(port: &Value) -> bool {
    port.as_i64().is_some_and(|port| port <= 0)
}

/// The value is a list with spaces. Any address for TCP in it leaves Consul open too.
fn is_socket(addresses: &Value) -> bool {
    let mut all = addresses.as_str().unwrap_or_default().split_whitespace().peekable();
    all.peek().is_some() && all.all(|address| address.starts_with("unix:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(json: &str, requires_tokens: bool) -> Result<Vec<String>> {
        take(&mut Fields::new(serde_json::from_str(json).unwrap()), requires_tokens)
    }

    #[test]
    fn a_setting_is_refused_only_if_ignoring_it_would_open_access() {
        let open = r#"{"acl": {"enabled": true, "default_policy": "allow"}, "server": false, "verify_incoming": true}"#;
        assert_eq!(taken(open, false).unwrap(), ["acl", "server", "verify_incoming"]);
        assert!(taken(r#"{"client_addr": "unix:///run/consul.sock 127.0.0.1"}"#, false).is_ok());
        for (json, name) in [
            (r#"{"ports": [{"https": 8501}, {"http": 0}]}"#, "ports.http"),
            (r#"{"tls": {"https": {"verify_incoming": true}}}"#, "tls.https.verify_incoming"),
            (r#"{"addresses": {"http": "unix:///run/consul.sock"}}"#, "addresses.http"),
        ] {
            assert!(taken(json, false).unwrap_err().message.starts_with(&format!("field {name}: restricts")));
            assert_eq!(taken(json, true).unwrap().len(), 1);
        }
    }

    #[test]
    fn repeated_blocks_about_acls_count_together() {
        let json = r#"{"acl": [{"enabled": true}, {"default_policy": "deny"}]}"#;
        let acl = Acl::of(&Fields::new(serde_json::from_str(json).unwrap()));
        assert_eq!(acl.is_enabled, Some(true));
        assert!(acl.denial.unwrap().message.starts_with("field acl.default_policy: restricts"));
    }
}

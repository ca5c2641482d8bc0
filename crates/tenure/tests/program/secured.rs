//! Runs a sample of the other tests again, with mutual TLS and a limited user. `.ci/run long secured` runs all tests of commands that way.

use std::env;

use crate::harness::{
    Endpoints, Process, SECURED, Server, WAIT_TIMEOUT, Weight, is_secured, program, require_programs,
    reserve, wait_within,
};

/// Each is a part of the name of exactly one test.
const SAMPLE: [&str; 13] = [
    "a_caller_without_a_login_does_not_act_with_the_agents_certificate",
    "only_the_secured_pass_refuses_foreign_keys_and_clients_without_a_certificate",
    "a_cluster_is_restored_forced_and_extended",
    "json_and_yaml_output_is_consistent_between_commands",
    "a_set_is_published_read_and_rolled_back",
    "a_set_adds_to_the_one_that_it_extends",
    "a_temporary_item_survives_other_changes_until_it_is_removed",
    "missed_times_run_once_or_are_skipped",
    "a_deleted_or_overwritten_key_is_repaired_until_the_instance_is_deregistered",
    "a_semaphore_has_as_many_holders_as_permits",
    "concurrent_requests_of_a_visitor_lose_nothing",
    "status_and_log_warn_of_history_until_it_is_compacted",
    "situations::authentication_is_enabled",
];

#[test]
fn a_sample_of_the_tests_passes_on_secured_clusters() {
    // The situation in the sample needs it.
    require_programs!("setsid");
    reserve(Weight::Heavy);
    let mut command = program(env::current_exe().expect("a path"), &SAMPLE);
    let mut tests = Process::start(command.arg("--test-threads=2").env(SECURED, "1"));
    wait_within(10 * WAIT_TIMEOUT, "the tests end", || !tests.is_running());
    let report = tests.stdout.rest();
    assert!(report.contains(&format!("ok. {} passed", SAMPLE.len())), "{report}");
}

#[test]
fn only_the_secured_pass_refuses_foreign_keys_and_clients_without_a_certificate() {
    let server = Server::start();
    server.done(&["put", "k", "v"]);
    assert_eq!(server.run(&["put", "foreign", "v"]).2.contains("permission denied"), is_secured());
    assert_eq!(server.run(&["get", "k", "--cert=", "--key="]).0 == Some(69), is_secured());
}

//! The code of the fuzz targets. Each takes any bytes and panics if a guarantee does not hold for them.
//!
//! libFuzzer searches for such bytes with `dev/fuzz/fuzz_targets`, which is a separate package. Useful inputs are in `dev/fuzz/corpus`.
//! `tests/replay.rs` runs all of them with every `cargo test`. If the data has a checksum, most targets correct it. Otherwise the fuzzer
//! would test little besides the checksum.

mod auth;
mod checkpoint;
mod client;
mod cursor;
mod files;
mod http2;
mod keys;
mod log;
mod member;
mod peers;
mod requests;
mod snapshot;
mod text;

/// The name of a target and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets. For each there is a file in `dev/fuzz/fuzz_targets` and a directory in `dev/fuzz/corpus`.
pub const TARGETS: &[Target] = &[
    ("auth_service", auth::service),
    ("backup_file", snapshot::backup),
    ("certificate_chain", files::certificate_chain),
    ("checkpoint_file", checkpoint::file),
    ("checkpoint_rows", checkpoint::rows),
    ("client_answers", client::answers),
    ("command_line", text::command_line),
    ("config_file", text::config_file),
    ("config_flags", text::config_flags),
    ("config_set", files::config_set),
    ("etcd_snapshot", snapshot::etcd),
    ("export_file", files::export),
    ("gateway_json", text::gateway_json),
    ("grpc_requests", requests::apply),
    ("http2_authority", http2::authority),
    ("http2_guard", http2::guard),
    ("http_head", text::http_head),
    ("identity_file", text::identity_file),
    ("jwt", auth::jwt),
    ("key_ranges", keys::ranges),
    ("log_entry", log::entry),
    ("log_recovery", log::recovery),
    ("log_segment", log::segment),
    ("member", member::member),
    ("member_messages", peers::members),
    ("peer_message", peers::message),
    ("peer_stream", peers::stream),
    ("pem_file", files::pem_file),
    ("snapshot_stream", snapshot::stream),
    ("txn_script", text::txn_script),
];

/// Runs the target with this name.
///
/// # Panics
///
/// If there is no such target, or if it finds a bug.
pub fn run(name: &str, data: &[u8]) {
    let (_, target) = TARGETS.iter().find(|(known, _)| *known == name).expect("it is in the list");
    target(data);
}

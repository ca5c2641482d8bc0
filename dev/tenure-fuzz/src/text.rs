//! Fuzz targets for text: commands, configuration and the identity file.

use tenure::fuzzing as program;
use tenure_client::LeaseId;
use tenure_server::fuzzing as server;
use tenure_storage::fuzzing as storage;

/// Commands, durations and lease IDs as users type them.
pub(crate) fn command_line(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    program::command_line(text.split('\n'));
    program::duration(text);
    if let Ok(id) = text.parse::<LeaseId>() {
        assert_eq!(id.to_string().parse(), Ok(id), "{text:?}");
    }
}

pub(crate) fn txn_script(data: &[u8]) {
    if let Ok(text) = std::str::from_utf8(data) {
        program::txn_script(text);
    }
}

/// A configuration file is refused, or it gives a valid configuration.
pub(crate) fn config_file(data: &[u8]) {
    server::config_file(data);
}

/// Each line is an argument. Lines that start with `env ` are environment variables.
pub(crate) fn config_flags(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let mut args = Vec::new();
    let mut env = Vec::new();
    for line in
        text.split('\n').filter(|line| !line.to_ascii_lowercase().replace('_', "-").contains("config-file"))
    {
        match line.strip_prefix("env ").and_then(|line| line.split_once('=')) {
            Some((name, value)) => env.push((name.to_owned(), value.to_owned())),
            None => args.push(line.to_owned()),
        }
    }
    server::config_flags(args, env);
}

/// If an identity is accepted, it encodes to the same text. So the parser ignores nothing.
pub(crate) fn identity_file(data: &[u8]) {
    if let Some(again) = storage::identity(data) {
        assert_eq!(again.as_bytes(), data);
    }
    // The same data with a correct checksum.
    let mut sealed = data.to_vec();
    let crc = tenure_replica::disk::checksum::crc32c(&[data]);
    sealed.extend_from_slice(format!("crc {crc:08x}\n").as_bytes());
    if let Some(again) = storage::identity(&sealed) {
        assert_eq!(again.as_bytes(), sealed);
    }
}

/// A path of the gateway, a space, and a body. Converting the JSON to protobuf and back a second time changes nothing.
pub(crate) fn gateway_json(data: &[u8]) {
    let Some(space) = data.iter().position(|byte| *byte == b' ') else { return };
    let path = String::from_utf8_lossy(&data[..space]);
    let Some(json) = server::json_and_back(&path, &data[space + 1..]) else { return };
    assert_eq!(server::json_and_back(&path, json.as_bytes()), Some(json));
}

pub(crate) fn http_head(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (host, query) = text.split_once('?').unwrap_or((text, ""));
    server::http(host, query);
}

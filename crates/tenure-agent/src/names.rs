//! Validates the names that become part of a key: those of services, jobs, configuration sets and their items.

const NAME_BYTES_MAX: usize = 256;

/// Names can be in any script. A slash would mix keys with those of other names.
pub fn check(name: &str) -> Result<(), &'static str> {
    if name.contains('/') { Err("must not contain a slash; use a dot or a dash") } else { check_last(name) }
}

/// For a name at the end of a key, which can contain slashes.
pub fn check_last(name: &str) -> Result<(), &'static str> {
    match name {
        "" => Err("must not be empty"),
        _ if name.contains(char::is_control) => {
            Err("must not contain line breaks or other control characters")
        }
        _ if name.trim() != name => Err("must not begin or end with a space"),
        _ if name.len() > NAME_BYTES_MAX => Err("must not be longer than 256 bytes"),
        _ => Ok(()),
    }
}

//! Builds the keys under which the cluster stores configuration sets, their versions and their overrides.

/// The prefixes of all sets, versions and overrides.
pub const PREFIXES: [&str; 3] = ["/config/", "/config-history/", "/config-overrides/"];

/// The key of a set: a JSON object.
pub fn set_key(set: &str) -> String {
    format!("/config/{set}")
}

/// The key of an override, which is attached to a lease.
pub fn overrides_key(set: &str, item: &str) -> String {
    format!("/config-overrides/{set}/{item}")
}

/// What precedes the name of the item in a [`new_item_key`].
pub const NEW: &str = ".new/";

/// An empty key with the lease of an override. It says that the override creates its item. Other overrides apply only while their item is
/// published. It has the prefix of overrides, so that their permissions and watches cover it.
pub fn new_item_key(set: &str, item: &str) -> String {
    overrides_key(set, &format!("{NEW}{item}"))
}

/// This key never exists. Deleting it erases the values of the item's overrides from the timeline.
pub(super) fn forget_key(set: &str, item: &str) -> String {
    overrides_key(set, &format!(".forget/{item}"))
}

/// The prefix of the versions of a set.
pub fn history_key(set: &str) -> String {
    format!("/config-history/{set}/")
}

pub fn version_key(set: &str, version: u64) -> String {
    format!("{}{version}", history_key(set))
}

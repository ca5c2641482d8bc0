//! Finds out from the headers of a call what its client supports. Our libraries list their capabilities in the header
//! `tenure-capabilities`. Unknown names are ignored.

use tenure_proto::capabilities::{FAIL_FAST, HEADER, LOCK_WAIT};
use tonic::codegen::http::HeaderMap;

/// Whether the client tries another member after an error. A call that this member cannot serve should then fail early.
pub(super) fn wants_fail_fast(headers: &HeaderMap) -> bool {
    has(headers, FAIL_FAST)
}

/// Whether the client waits for locks after a restore by itself.
pub(super) fn handles_lock_wait(headers: &HeaderMap) -> bool {
    has(headers, LOCK_WAIT)
}

/// A proxy may split the list into several headers.
fn has(headers: &HeaderMap, name: &str) -> bool {
    let lists = headers.get_all(HEADER).into_iter();
    let mut names = lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    names.any(|listed| listed.trim_ascii() == name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_can_be_anywhere_in_the_lists() {
        for (lists, expected) in [
            (&["fail-fast,lock-wait"][..], true),
            (&["lock-wait", "fail-fast"], true),
            (&["unknown, fail-fast ,,"], true),
            (&["fail-faster"], false),
            (&[], false),
        ] {
            let mut headers = HeaderMap::new();
            for list in lists {
                headers.append(HEADER, list.parse().expect("a valid value"));
            }
            assert_eq!(wants_fail_fast(&headers), expected, "{lists:?}");
        }
    }
}

//! Tests that the client's futures stay small. Unoptimized programs copy futures on their stack, so joining many large ones can overflow
//! it.

use tenure_client::{Client, Session, Watch};

const FUTURE_BYTES_MAX: usize = 9 << 10;

fn size_of_future<T: 'static, F: Future>(_call: impl FnOnce(&'static T) -> F) -> usize {
    size_of::<F>()
}

#[test]
fn the_futures_of_locks_and_watches_stay_small() {
    let lock = size_of_future(|session: &Session| session.lock("a").acquire());
    let watch = size_of_future(|client: &Client| client.watch(Watch::key("k")));
    assert!(lock.max(watch) <= FUTURE_BYTES_MAX, "lock: {lock} bytes, watch: {watch} bytes");
}

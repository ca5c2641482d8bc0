//! The body of a cached HTTP response. The JSON of a service repeats the same fields for each instance, so it compresses well.

use bytes::Bytes;
use lz4_flex::block::{compress, decompress};

/// Each request gets its own copy of a compressed body. Larger bodies are shared, because thousands of queries can wake at once.
const COMPRESSED_BYTES_MAX: usize = 32 << 10;

#[derive(Clone)]
pub(crate) enum CachedResponse {
    Compressed { block: Box<[u8]>, body_bytes: usize },
    Shared(Bytes),
}

impl CachedResponse {
    pub(crate) fn new(body: &[u8]) -> CachedResponse {
        // The copies have no spare capacity.
        if body.len() > COMPRESSED_BYTES_MAX {
            return CachedResponse::Shared(Bytes::copy_from_slice(body));
        }
        CachedResponse::Compressed { block: compress(body).as_slice().into(), body_bytes: body.len() }
    }

    pub(crate) fn body(&self) -> Bytes {
        match self {
            CachedResponse::Compressed { block, body_bytes } => {
                decompress(block, *body_bytes).expect("`new` has compressed it").into()
            }
            CachedResponse::Shared(body) => body.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_of_any_size_comes_back_unchanged() {
        for size in [0, 2, COMPRESSED_BYTES_MAX, COMPRESSED_BYTES_MAX + 1] {
            let body = Vec::from_iter((0..=u8::MAX).cycle().take(size));
            assert_eq!(CachedResponse::new(&body).body(), body);
        }
    }

    #[test]
    fn requests_share_a_large_body() {
        let cached = CachedResponse::new(&vec![0; COMPRESSED_BYTES_MAX + 1]);
        let [one, other] = [cached.body(), cached.body()];
        assert_eq!(one.as_ptr(), other.as_ptr());
    }
}

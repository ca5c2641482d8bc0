//! Finds out whether a connection is *direct*: whether it comes from a client itself, and not from a gRPC proxy. Such a client has a
//! known value in its first HTTP/2 frame. A TCP proxy passes that frame on, but a gRPC proxy sends its own.

use tenure_proto::multiplex::DIRECT_HEADER_LIST_BYTES;
use tokio::io::AsyncRead;
use tokio_util::io::InspectReader;

use super::frame::{HEAD_BYTES, Head, PREFACE};
use crate::http::Router;

const SETTING_BYTES: usize = 6;
const MAX_HEADER_LIST_SIZE: [u8; 2] = [0, 6];
/// HTTP/2 defines fewer than 16 settings.
const OPENING_BYTES_MAX: usize = PREFACE.len() + HEAD_BYTES + 16 * SETTING_BYTES;

/// Marks the router's connection if the first bytes of the socket show that it is direct. That is before its first call.
pub(crate) fn detect<S: AsyncRead>(
    socket: S,
    router: &Router,
) -> InspectReader<S, impl FnMut(&[u8]) + use<S>> {
    let mut undecided = router.connection().map(|connection| (connection, Vec::new()));
    InspectReader::new(socket, move |bytes: &[u8]| {
        let Some((connection, opening)) = &mut undecided else { return };
        opening.extend(bytes.iter().take(OPENING_BYTES_MAX - opening.len()));
        let is_direct = has_mark(opening);
        if is_direct {
            connection.set_direct();
        }
        if is_direct || opening.len() == OPENING_BYTES_MAX {
            undecided = None;
        }
    })
}

fn has_mark(opening: &[u8]) -> bool {
    let Some((head, rest)) = opening.strip_prefix(PREFACE).and_then(<[u8]>::split_first_chunk) else {
        return false;
    };
    let settings = &rest[..rest.len().min(Head::read(head).payload_bytes)];
    let is_mark = |setting: &[u8; SETTING_BYTES]| {
        setting[..2] == MAX_HEADER_LIST_SIZE && setting[2..] == DIRECT_HEADER_LIST_BYTES.to_be_bytes()
    };
    settings.as_chunks().0.iter().any(is_mark)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_frame_can_have_the_mark() {
        let opening = |payload_bytes, rest: &[u8]| {
            [&PREFACE[..], &[0, 0, payload_bytes, 4, 0, 0, 0, 0, 0], rest].concat()
        };
        let (other, mark) = ([0, 6, 0, 1, 0, 0], [0, 6, 0, 0, 0xff, 0xf1]);
        let marked = opening(12, &[other, mark].concat());
        assert!(has_mark(&marked));
        assert!((0..marked.len()).all(|len| !has_mark(&marked[..len])));
        assert!(!has_mark(&opening(6, &[other, mark].concat())));
    }
}

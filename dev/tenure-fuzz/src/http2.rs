//! Fuzz targets for the server's own readers of HTTP/2 frames. TCP can split the bytes anywhere, and the result must not depend on that.

use tenure_server::fuzzing::{free_frames, with_valid_authorities};

use crate::cursor::Cursor;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Replacing `:authority` adds no bytes, leaves nothing to replace, and does not change other protocols.
pub(crate) fn authority(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let cut = 1 + usize::from(cursor.u8());
    let wire = cursor.rest();
    let read = with_valid_authorities(wire, wire.len() + 1);
    assert_eq!(with_valid_authorities(wire, cut), read);
    assert_eq!(with_valid_authorities(&read, cut), read);
    assert!(read.len() <= wire.len());
    assert!(wire.starts_with(PREFACE) || read == wire);
}

/// The guard counts the same frames as a simple reader that has all bytes at once.
pub(crate) fn guard(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let cut = 1 + usize::from(cursor.u8());
    let free = u32::from(cursor.u8());
    let wire = cursor.rest();
    let mut frames = Cursor::new(wire.strip_prefix(PREFACE).unwrap_or_default());
    let mut idle_count = 0;
    while let &[high, middle, low, kind, flags, _, _, _, _] = frames.take(9) {
        let len = u32::from_be_bytes([0, high, middle, low]);
        frames.take(len as usize);
        // HEADERS, WINDOW_UPDATE, and DATA with a payload or the end of a stream.
        let has_content = matches!((kind, len, flags & 1), (1 | 8, _, _) | (0, 1.., _) | (0, _, 1));
        idle_count += u32::from(!has_content);
    }
    assert_eq!(free_frames(wire, cut, free), free.checked_sub(idle_count));
}

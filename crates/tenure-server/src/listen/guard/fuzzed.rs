//! For the fuzz targets: counts the frames of a connection.

use std::time::Duration;

use super::Frames;

/// How many frames without content a client may still send after `wire`, which arrives in pieces of `cut` bytes. At first, it may send
/// `free`. `None` if it floods the server.
pub fn free_frames(wire: &[u8], cut: usize, free: u32) -> Option<u32> {
    let mut frames = Frames { free, ..Frames::new() };
    // The client earns no frames while this runs.
    frames.refilled += Duration::from_secs(86_400);
    wire.chunks(cut).for_each(|piece| frames.pass(piece));
    (!frames.is_flood()).then_some(frames.free)
}

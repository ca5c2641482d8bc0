//! Converts between messages and the bytes of a gRPC call. There, each message follows a flag for compression and its length.

use std::{iter, mem};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use crate::{
    error::RequestError,
    proto::{DiscoveryRequest, DiscoveryResponse},
};

const PREFIX_BYTES: usize = 5;
const RESOURCES_PER_PIECE: usize = 32;

/// The length of the first request with its prefix, if all of it has arrived.
pub fn request_len(buffer: &[u8], bytes_max: usize) -> Result<Option<usize>, RequestError> {
    let Some(mut prefix) = buffer.get(..PREFIX_BYTES) else { return Ok(None) };
    match prefix.get_u8() {
        0 => {}
        1 => return Err(RequestError::Compressed),
        _ => return Err(RequestError::Malformed),
    }
    let bytes = prefix.get_u32() as usize;
    if bytes > bytes_max {
        return Err(RequestError::TooLarge { bytes, bytes_max });
    }
    Ok(Some(PREFIX_BYTES + bytes).filter(|len| *len <= buffer.len()))
}

/// Removes the first request from the buffer. `len` is from [`request_len`].
pub fn decode(buffer: &mut BytesMut, len: usize) -> Result<DiscoveryRequest, RequestError> {
    let request = DiscoveryRequest::decode(&buffer[PREFIX_BYTES..len]).map_err(|_| RequestError::Malformed);
    // A stream must not keep the memory of its largest request.
    *buffer = BytesMut::from(&buffer[len..]);
    request
}

/// Encodes a response piece by piece, so that a slow client holds no copy of all assignments. This works because protobuf reads
/// concatenated messages as one.
pub fn encode(mut response: DiscoveryResponse) -> impl Iterator<Item = Bytes> {
    let mut piece = vec![0];
    piece.put_u32(u32::try_from(response.encoded_len()).unwrap_or(u32::MAX));
    let mut resources = mem::take(&mut response.resources).into_iter();
    iter::from_fn(move || {
        response.resources.extend(resources.by_ref().take(RESOURCES_PER_PIECE));
        piece.reserve(response.encoded_len());
        mem::take(&mut response).encode(&mut piece).expect("a vector grows");
        (!piece.is_empty()).then(|| mem::take(&mut piece).into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::Any;

    #[test]
    fn requests_are_decoded_however_their_bytes_arrive() {
        let bytes = b"\0\0\0\0\x03\x0a\x01a\0\0\0\0\0\0\0\0\0\x03\x0a\x01b";
        for chunk_len in 1..=bytes.len() {
            let mut buffer = BytesMut::new();
            let mut versions = Vec::new();
            for chunk in bytes.chunks(chunk_len) {
                buffer.extend_from_slice(chunk);
                while let Some(len) = request_len(&buffer, 3).unwrap() {
                    versions.push(decode(&mut buffer, len).unwrap().version_info);
                }
            }
            assert_eq!(versions, ["a", "", "b"]);
            assert_eq!(buffer.capacity(), 0);
        }
    }

    #[test]
    fn the_pieces_of_a_response_are_one_message() {
        for (count, piece_count) in [(0, 1), (1, 1), (32, 1), (33, 2), (100, 4)] {
            let resources = (0..count).map(|byte| Any { type_url: "t".into(), value: vec![byte].into() });
            let response =
                DiscoveryResponse { resources: resources.collect(), nonce: "1".into(), ..Default::default() };
            let pieces: Vec<_> = encode(response.clone()).collect();
            assert_eq!(pieces.len(), piece_count);
            let mut bytes = &pieces.concat()[..];
            assert_eq!(bytes.get_uint(PREFIX_BYTES), bytes.len() as u64);
            assert_eq!(DiscoveryResponse::decode(bytes), Ok(response));
        }
    }
}

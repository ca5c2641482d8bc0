//! Large responses. Building, encoding and freeing one takes long, and each runtime serves many clients on one thread. So the helper thread
//! of the runtime does this work for responses above a certain size, and the response is sent as encoded bytes.

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use prost::Message;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use tonic::{Response, Status};

use super::{REPLY_BYTES_MAX, encoded_body, errors};
use crate::calls::response_memory::Held;

/// Work on this much data takes less than a millisecond, even if it consists of many small keys. For less, waking the helper thread would
/// only delay the response.
const INLINE_BYTES_MAX: usize = 128 << 10;

/// Before each gRPC message, there is one byte that says whether it is compressed, and four bytes for its length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// The prefix of an uncompressed message. Fails if the message is too large to send.
pub(crate) fn prefix(len: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    if len > REPLY_BYTES_MAX {
        return Err(errors::reply_too_large(len, REPLY_BYTES_MAX));
    }
    let [.., a, b, c, d] = len.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// Whether the helper thread should work on data of this size.
pub(crate) fn is_large(bytes: usize) -> bool {
    bytes > INLINE_BYTES_MAX
}

/// A value and its approximate size. The helper thread works on large values, and frees them.
pub(crate) struct Weighed<T: Send + 'static> {
    /// `None` after it was taken.
    value: Option<T>,
    bytes: usize,
}

impl<T: Send + 'static> Weighed<T> {
    pub(crate) fn new(value: T, bytes: usize) -> Weighed<T> {
        Weighed { value: Some(value), bytes }
    }

    pub(crate) fn get(&self) -> &T {
        self.value.as_ref().expect("only the methods that consume it take the value")
    }

    /// For changes that add `bytes` to the size.
    pub(crate) fn grow(&mut self, bytes: usize) -> &mut T {
        self.bytes += bytes;
        self.value.as_mut().expect("only the methods that consume it take the value")
    }

    pub(crate) fn take(mut self) -> (T, usize) {
        (self.value.take().expect("only the methods that consume it take the value"), self.bytes)
    }

    fn is_large(&self) -> bool {
        is_large(self.bytes)
    }

    /// Applies `work` to the value. Fails only if the server stops.
    pub(crate) async fn map<R: Send + 'static>(
        self,
        work: impl FnOnce(T) -> R + Send + 'static,
    ) -> Result<R, Status> {
        let is_large = self.is_large();
        let (value, _) = self.take();
        if is_large {
            spawn_blocking(move || work(value)).await.map_err(|_| errors::stopped())
        } else {
            Ok(work(value))
        }
    }

    /// Converts the value to the response of a unary request. `held` is released when the response was delivered.
    pub(crate) async fn respond<M: Message + Default + 'static>(
        self,
        held: Option<Held>,
        make: impl FnOnce(T) -> M + Send + 'static,
    ) -> Result<Response<M>, Status> {
        let mut response = if self.is_large() {
            let encoded = self.map(move |value| encode(&make(value))).await??;
            in_pieces(encoded.len() - PREFIX_BYTES, stream::iter([Ok(encoded)]))
        } else {
            Response::new(self.map(make).await?)
        };
        if let Some(held) = held {
            response.extensions_mut().insert(held);
        }
        Ok(response)
    }
}

impl<T: Send + 'static> Drop for Weighed<T> {
    fn drop(&mut self) {
        if self.is_large()
            && let Some(value) = self.value.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(value));
        }
    }
}

impl AsRef<[u8]> for Weighed<Vec<u8>> {
    fn as_ref(&self) -> &[u8] {
        self.get()
    }
}

/// The length of a message that is not in its response, but in an encoded body.
#[derive(Clone)]
pub(super) struct Encoded(usize);

/// The response to a unary request. The pieces have the prefix, and a message of this length.
pub(super) fn in_pieces<M: Default>(
    len: usize,
    pieces: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<M> {
    let mut response = encoded_body::replace(Response::new(M::default()), encoded_body::of(pieces));
    response.extensions_mut().insert(Encoded(len));
    response
}

/// Encodes a message with its prefix.
pub(super) fn encode(message: &impl Message) -> Result<Bytes, Status> {
    let len = message.encoded_len();
    let prefix = prefix(len)?;
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + len);
    bytes.extend(prefix);
    message.encode_raw(&mut bytes);
    Ok(shared(bytes))
}

/// Makes the bytes shareable without a copy.
pub(crate) fn shared(bytes: Vec<u8>) -> Bytes {
    let weighed = Weighed { bytes: bytes.len(), value: Some(bytes) };
    if weighed.is_large() { Bytes::from_owner(weighed) } else { weighed.take().0.into() }
}

/// The length of the message in `response`.
pub(super) fn message_len<M: Message>(response: &Response<M>) -> usize {
    match response.extensions().get::<Encoded>() {
        Some(Encoded(len)) => *len,
        None => response.get_ref().encoded_len(),
    }
}

#[cfg(test)]
mod tests;

use std::iter::repeat_n;
use std::thread::{self, ThreadId};

use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;

use super::*;
use crate::telemetry::metrics::grpc::{Kind, METHODS};

const MAX: usize = 256 << 10;

/// Reads the whole request. Returns its size and the thread that read it.
#[derive(Clone)]
struct Reader;

impl Service<http::Request<Body>> for Reader {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(async move {
            let read = request.into_body().collect().await.map(|body| body.to_bytes().len());
            let mut response = Response::default();
            response.extensions_mut().insert((read.ok(), thread::current().id()));
            // Like a call that waits for the replica.
            tokio::task::yield_now().await;
            Ok(response)
        })
    }
}

/// Sends a message in frames of `cut` bytes. If it is late, the reader must wait for each frame. Returns how many bytes were read,
/// and by which thread.
async fn send(path: &str, flag: u8, bytes: usize, cut: usize, is_late: bool) -> (Option<usize>, ThreadId) {
    let length = u32::try_from(bytes).expect("it is small").to_be_bytes();
    let message: Vec<u8> = [flag].into_iter().chain(length).chain(repeat_n(7, bytes)).collect();
    let frames =
        message.chunks(cut).map(|data| Ok::<_, Infallible>(Frame::data(Bytes::copy_from_slice(data))));
    let arrive = move |frame| async move {
        if is_late {
            tokio::task::yield_now().await;
        }
        frame
    };
    let frames: Vec<_> = frames.collect();
    let body = Body::new(StreamBody::new(stream::iter(frames).then(arrive)));
    let request = http::Request::builder().uri(path).body(body).expect("the path is valid");
    let response = Decoding::new(Reader, MAX).call(request).await.expect("it never fails");
    *response.extensions().get().expect("the reader tells")
}

#[tokio::test]
async fn the_helper_thread_decodes_what_is_large_or_compressed() {
    let here = thread::current().id();
    let large = 200 << 10;
    for (flag, bytes, is_here) in [
        (0, 0, true),
        (0, 100, true),
        (0, 20 << 10, true),
        (0, large, false),
        (1, 100, false),
        (0, MAX, false),
        (0, MAX + 1, true),
    ] {
        for (cut, is_late) in
            [3, 16 << 10, usize::MAX].into_iter().flat_map(|cut| [(cut, false), (cut, true)])
        {
            let (read, by) = send("/etcdserverpb.KV/Txn", flag, bytes, cut, is_late).await;
            assert_eq!(
                (read, by == here),
                (Some(large::PREFIX_BYTES + bytes), is_here),
                "{flag} {bytes} {cut} {is_late}"
            );
        }
    }
}

#[tokio::test]
async fn streams_are_left_alone() {
    let streams = METHODS.iter().filter(|(_, kind)| *kind == Kind::BidiStream).map(|(path, _)| *path);
    // The watch service is not generated.
    assert!(streams.eq(["/etcdserverpb.Watch/Watch"].into_iter().chain(STREAMS)));
    for stream in STREAMS {
        let (_, by) = send(stream, 1, 100, usize::MAX, false).await;
        assert_eq!(by, thread::current().id());
    }
}

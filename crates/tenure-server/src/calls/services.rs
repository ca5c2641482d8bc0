//! Finds the service of a call. There are few services, so a list is faster than tonic's router, which copies all of them for each call.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// The services of an API. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Services {
    /// With their names. Those that are called most are first.
    list: Arc<[Named]>,
}

pub(crate) type Named = (&'static str, Box<dyn Callable>);

/// A service that can be called without a lock or a copy of the list.
pub(crate) trait Callable: Send + Sync {
    fn call(&self, request: Request) -> BoxFuture<Response, Infallible>;
}

impl<S> Callable for S
where
    S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + Sync,
    S::Future: Send + 'static,
{
    fn call(&self, request: Request) -> BoxFuture<Response, Infallible> {
        Box::pin(Service::call(&mut self.clone(), request))
    }
}

/// An entry for [`Services::new`].
pub(crate) fn named<S: Callable + NamedService + 'static>(service: S) -> Named {
    (S::NAME, Box::new(service))
}

/// Like [`named`], but the first call builds the service.
pub(crate) fn named_lazily<S: Callable + NamedService + 'static>(build: fn() -> S) -> Named {
    (S::NAME, Box::new(Lazy(LazyLock::new(build))))
}

struct Lazy<S>(LazyLock<S>);

impl<S: Callable> Callable for Lazy<S> {
    fn call(&self, request: Request) -> BoxFuture<Response, Infallible> {
        S::call(&self.0, request)
    }
}

impl Services {
    pub(crate) fn new(list: Vec<Named>) -> Services {
        Services { list: list.into() }
    }

    pub(crate) fn call(&self, request: Request) -> BoxFuture<Response, Infallible> {
        let service = request.uri().path().strip_prefix('/').and_then(|path| path.split('/').next());
        let service = service.unwrap_or_default();
        match self.list.iter().find(|(name, _)| *name == service) {
            Some((_, found)) => found.call(request),
            None => {
                // As grpc-go says it.
                let unknown = Status::unimplemented(format!("unknown service {service}")).into_http();
                Box::pin(std::future::ready(Ok(unknown)))
            }
        }
    }
}

#[cfg(test)]
impl From<Services> for tonic::service::Routes {
    /// For tests that serve calls with tonic's own server.
    fn from(services: Services) -> Self {
        let call = move |request: http::Request<axum::body::Body>| services.call(request.map(Body::new));
        axum::Router::new().fallback_service(tower::service_fn(call)).into()
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll};

    use tonic::Code;

    use super::*;

    /// Responds with its own name as an error.
    #[derive(Clone)]
    struct Named<const KV: bool>;

    impl<const KV: bool> NamedService for Named<KV> {
        const NAME: &'static str = if KV { "etcdserverpb.KV" } else { "etcdserverpb.KVs" };
    }

    impl<const KV: bool> Service<Request> for Named<KV> {
        type Response = Response;
        type Error = Infallible;
        type Future = std::future::Ready<Result<Response, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: Request) -> Self::Future {
            std::future::ready(Ok(Status::aborted(Self::NAME).into_http()))
        }
    }

    #[tokio::test]
    async fn calls_reach_the_service_in_their_path_and_others_are_unimplemented() {
        let services = Services::new(vec![named(Named::<true>), named(Named::<false>)]);
        for (path, code, message) in [
            ("/etcdserverpb.KV/Range", Code::Aborted, "etcdserverpb.KV"),
            ("/etcdserverpb.KVs/Range", Code::Aborted, "etcdserverpb.KVs"),
            ("/etcdserverpb.K/Range", Code::Unimplemented, "unknown service etcdserverpb.K"),
            ("/", Code::Unimplemented, "unknown service "),
        ] {
            let request = http::Request::post(path).body(Body::empty()).expect("a request");
            let Ok(response) = services.call(request).await;
            let status = Status::from_header_map(response.headers()).expect("a status");
            assert_eq!((status.code(), status.message()), (code, message), "{path}");
        }
    }
}

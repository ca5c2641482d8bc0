//! gRPC checks, with the standard health service.

use std::{
    error::Error,
    future::Future,
    sync::{Arc, Mutex},
};

use hyper::rt::Executor;
use tenure_client::health::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tokio::task::JoinSet;
use tonic::{Code, transport::Endpoint};

use super::{ProbeOptions, Server, connect, resolve, unreachable};

pub(super) async fn check(server: &Server, options: &ProbeOptions, service: &str) -> Result<String, String> {
    let endpoint = endpoint(server, options).await?;
    let tasks = Tasks::default();
    let _end = Guard(tasks.clone());
    let connecting = Endpoint::try_from(format!("http://{endpoint}"))
        .map_err(|error| format!("invalid address {endpoint}: {error}"))?
        .executor(tasks);
    let failed = |error: &dyn Error| {
        let why = error.source().map_or(error.to_string(), ToString::to_string);
        format!("cannot connect to {endpoint}: {why}")
    };
    let channel =
        if server.uses_tls { options.tls.connect(&connecting).await } else { connecting.connect().await };
    let channel = channel.map_err(|error| failed(&error))?;
    let request = HealthCheckRequest { service: service.to_owned() };
    match HealthClient::new(channel).check(request).await {
        Ok(response) => match response.into_inner().status() {
            ServingStatus::Serving => Ok("SERVING".to_owned()),
            other => Err(other.as_str_name().to_owned()),
        },
        Err(status) if status.code() == Code::NotFound => {
            Err(format!("the server does not know the service {service:?}"))
        }
        Err(status) if status.code() == Code::Unimplemented => {
            Err("the server does not implement grpc.health.v1".to_owned())
        }
        // Only errors of the connection have a source.
        Err(status) if status.source().is_some() && !server.uses_tls => {
            Err(format!("{endpoint} does not answer with gRPC; does it need TLS?"))
        }
        Err(status) if options.reach.is_some() => Err(status.code().to_string()),
        Err(status) => Err(format!("{}: {}", status.code(), status.message())),
    }
}

/// With a limited reach, this is an address that is known to be within it. tonic would resolve a name again.
async fn endpoint(server: &Server, options: &ProbeOptions) -> Result<String, String> {
    if options.reach.is_none() {
        return Ok(server.endpoint());
    }
    let address = match resolve(server, options).await?[..] {
        [only] => only,
        _ => connect(server, options).await?.peer_addr().map_err(|error| unreachable(server, error))?,
    };
    Ok(address.to_string())
}

/// The tasks of a connection. Without this, those of a server that hangs would outlive the check.
#[derive(Clone, Default)]
struct Tasks(Arc<Mutex<JoinSet<()>>>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, task: F) {
        self.0.lock().expect("nothing panics while it is locked").spawn(task);
    }
}

/// Ends the tasks when it is dropped. They refer to each other, so they do not end by themselves.
struct Guard(Tasks);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.0.lock().expect("nothing panics while it is locked").abort_all();
    }
}

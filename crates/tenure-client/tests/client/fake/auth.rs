//! Authentication of the fake: it accepts one password, and one token at a time.

use std::time::Duration;

use tenure_client::etcdserverpb::{self as pb, auth_server::Auth};
use tonic::{Request, Response, Status};

use super::Member;

/// Which login the member requires, and how often it was asked for one.
#[derive(Debug, Default)]
pub struct Guard {
    /// `None` if authentication is off.
    pub password: Option<&'static str>,
    /// The number in the valid token. A new one makes all older tokens invalid.
    pub token: usize,
    pub logins: usize,
    /// How many calls had the valid token.
    pub admitted: usize,
    /// How long the member checks a password.
    pub delay: Duration,
    /// The error for all logins, if set.
    pub refusal: Option<Status>,
}

impl Member {
    /// Refuses requests without the valid token.
    pub fn admit(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let guard = &mut self.script().guard;
        if guard.password.is_none() {
            return Ok(request);
        }
        match request.metadata().get("token") {
            None => Err(Status::invalid_argument("etcdserver: user name is empty")),
            Some(token) if *token == *format!("token.{}", guard.token) => {
                guard.admitted += 1;
                Ok(request)
            }
            Some(_) => Err(Status::unauthenticated("etcdserver: invalid auth token")),
        }
    }
}

#[tonic::async_trait]
impl Auth for Member {
    /// As etcd 3.4 answers.
    async fn auth_status(
        &self,
        _: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        Err(Status::unimplemented("unknown method AuthStatus for service etcdserverpb.Auth"))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let delay = self.script().guard.delay;
        tokio::time::sleep(delay).await;
        let guard = &mut self.script().guard;
        guard.logins += 1;
        if let Some(status) = &guard.refusal {
            return Err(status.clone());
        }
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        match guard.password {
            None => Err(Status::failed_precondition("etcdserver: authentication is not enabled")),
            Some(lease_state) if name == "alice" && password == lease_state => {
                let token = format!("token.{}", guard.token);
                Ok(Response::new(pb::AuthenticateResponse { header: None, token }))
            }
            Some(_) => Err(Status::invalid_argument(
                "etcdserver: authentication failed, invalid user ID or password",
            )),
        }
    }
}

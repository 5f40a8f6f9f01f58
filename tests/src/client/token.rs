//! The token that a client sends with each call, once it has logged in.

use std::sync::{Arc, OnceLock};
use tonic::service::Interceptor;
use tonic::{Request, Status};

#[derive(Clone, Default)]
pub(super) struct Token(pub(super) Arc<OnceLock<String>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.get() {
            request.metadata_mut().insert("token", token.parse().expect("a token is ASCII"));
        }
        Ok(request)
    }
}

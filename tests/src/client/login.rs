//! Who a client is, and the channel that sends its token with each call.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use etcd_proto::etcdserverpb::AuthenticateRequest;
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::transport::{Channel, Error};
use tonic::{Code, Status};

/// The credentials of a client; none by default. Clones share their token.
#[derive(Clone, Default)]
pub struct Login(Credentials);

#[derive(Clone, Default)]
enum Credentials {
    #[default]
    None,
    Token(String),
    Password(Arc<Session>),
}

struct Session {
    request: AuthenticateRequest,
    /// It stays locked during a login, so that concurrent calls share one.
    token: Mutex<Option<String>>,
}

/// A connection whose calls have the token of a [`Login`].
#[derive(Clone)]
pub(crate) struct LoginChannel {
    pub(crate) channel: Channel,
    pub(crate) login: Login,
}

impl Login {
    /// Sends this token, also after it has become invalid.
    pub fn with_token(token: String) -> Login {
        Login(Credentials::Token(token))
    }

    /// Logs in before the first call, and again after a call has found the token invalid or the connection broken.
    /// That call fails. If a login fails, the call has no token.
    pub fn as_user(name: &str, password: &str) -> Login {
        let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        Login(Credentials::Password(Arc::new(Session { request, token: Mutex::default() })))
    }

    /// The same user, for another cluster: it does not share the token of a password.
    #[must_use]
    pub fn separate(&self) -> Login {
        self.user().map_or_else(|| self.clone(), |(name, password)| Login::as_user(name, password))
    }

    /// The name and the password of [`Login::as_user`].
    pub(crate) fn user(&self) -> Option<(&str, &str)> {
        let Credentials::Password(session) = &self.0 else { return None };
        Some((&session.request.name, &session.request.password))
    }

    /// The token of [`Login::with_token`].
    pub(super) fn fixed_token(&self) -> Option<&str> {
        let Credentials::Token(token) = &self.0 else { return None };
        Some(token)
    }

    async fn token(&self, channel: Channel) -> Option<String> {
        let Credentials::Password(session) = &self.0 else {
            return self.fixed_token().map(str::to_owned);
        };
        let mut token = session.token.lock().await;
        if token.is_none() {
            let response = AuthClient::new(channel).authenticate(session.request.clone()).await;
            *token = response.ok().map(|response| response.into_inner().token);
        }
        token.clone()
    }

    /// Another call may have replaced the token already, or be logging in.
    fn forget(&self, used: &str) {
        if let Credentials::Password(session) = &self.0
            && let Ok(mut token) = session.token.try_lock()
        {
            token.take_if(|token| token.as_str() == used);
        }
    }
}

impl Service<http::Request<Body>> for LoginChannel {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let LoginChannel { mut channel, login } = self.clone();
        Box::pin(async move {
            let token = login.token(channel.clone()).await;
            if let Some(token) = &token {
                request.headers_mut().insert("token", token.parse().expect("a token is ASCII"));
            }
            poll_fn(|context| channel.poll_ready(context)).await?;
            let response = channel.call(request).await;
            // A restored member does not refuse a token at once: it waits for the token's index in its shorter log.
            if let Some(token) = token
                && response.as_ref().ok().is_none_or(is_unauthenticated)
            {
                login.forget(&token);
            }
            response
        })
    }
}

fn is_unauthenticated(response: &http::Response<Body>) -> bool {
    let status = Status::from_header_map(response.headers());
    status.is_some_and(|status| status.code() == Code::Unauthenticated)
}

//! Keeps clients from a member until authentication is on. The member runs with ports that only this process knows,
//! which passes on its metrics but not its readiness, so the pod is not ready. Then it restarts with the usual ports.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use etcd_client_core::Client;
use etcd_client_core::config::{Config, Credentials};
use etcd_client_core::log::log;
use etcd_client_core::users;
use etcd_proto::etcdserverpb::AuthStatusRequest;
use tokio::time::sleep;

use super::context::Context;
use super::progress::INTERVAL;
use super::rules::start::Start;
use super::{joining, placeholder};
use crate::Result;

/// How a cluster with authentication refuses a client without a password.
const REFUSALS: [&str; 3] = ["user name is empty", "user name not found", "permission denied"];

/// What the pod answers in place of the server.
const NOT_READY: &str = "this pod has yet to see that authentication is on\n";

pub(super) struct PrivatePort {
    url: String,
    metrics: SocketAddr,
    metrics_url: String,
}

impl PrivatePort {
    /// `None` if the member may serve at once. Where another member is ready, authentication is enabled through that.
    pub(super) async fn if_needed(context: &Context, start: &Start) -> Result<Option<PrivatePort>> {
        let is_safe = match start {
            _ if !context.enables_auth => true,
            Start::Found(_) => false,
            Start::Restart if context.volume.is_protected() => true,
            Start::Restart | Start::Join(_) => match context.peers.ready_voter().await {
                Some(pod) => enable_at(context, &context.names.client_url(pod)).await.is_ok(),
                None => false,
            },
        };
        if is_safe {
            return Ok(None);
        }
        // Both are bound at once, so that they differ.
        let for_clients = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let for_metrics = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let url = format!("http://{}", for_clients.local_addr()?);
        let metrics = for_metrics.local_addr()?;
        Ok(Some(PrivatePort { url, metrics, metrics_url: format!("http://{metrics}") }))
    }

    pub(super) fn variables(&self) -> [(&str, &str); 3] {
        [
            ("ETCD_LISTEN_CLIENT_URLS", &self.url),
            ("ETCD_LISTEN_CLIENT_HTTP_URLS", ""),
            ("ETCD_LISTEN_METRICS_URLS", &self.metrics_url),
        ]
    }

    /// Completes once authentication is on.
    pub(super) async fn enable(&self, context: &Context) {
        tokio::select! {
            () = self.keep_trying(context) => {}
            error = placeholder::serve(NOT_READY, Some(self.metrics)) => {
                log("warn", &format!("the metrics port: {error}"), &[]);
                self.keep_trying(context).await;
            }
        }
    }

    async fn keep_trying(&self, context: &Context) {
        loop {
            // A learner takes no such calls, and a removed member has no quorum.
            let url = context.peers.ready_voter().await.map(|pod| context.names.client_url(pod));
            if let Some(url) = url
                && enable_at(context, &url).await.is_ok()
            {
                break;
            }
            let Err(failure) = enable_at(context, &self.url).await else { break };
            context.waiting.set(Some(format!(
                "waiting to serve: {}; authentication is still to be checked: {}",
                joining::advice(context).await,
                failure.message
            )));
            sleep(INTERVAL).await;
        }
        context.waiting.set(None);
    }
}

/// This needs no password, which may have been changed.
pub(super) async fn is_enabled(config: &Config) -> Result<bool> {
    let client =
        Client::connect(Config { credentials: Credentials::None, ..config.clone() }).await?;
    match client.timed().call(AuthStatusRequest {}).await {
        Err(error) if REFUSALS.iter().any(|text| error.is(text)) => Ok(true),
        status => Ok(status?.enabled),
    }
}

/// Says so if the member refuses the secret's password, as it then does for the jobs. A login is expensive, so the
/// `accepted` password is not tried again.
pub(super) async fn check_password(context: &Context, accepted: &mut String) -> Option<String> {
    const ADVICE: &str = "the secret does not have root's password, so jobs and scaling fail: see \
                          deploy/manual/root-password.md#change-the-password";
    let config = context.peers.config(&context.names.client_url(context.own));
    let Credentials::Password { password, .. } = config.credentials.clone() else { return None };
    if password != *accepted
        && let Err(failure) = Client::connect(config).await
    {
        return failure.message.contains("authentication failed").then(|| ADVICE.to_owned());
    }
    *accepted = password;
    None
}

async fn enable_at(context: &Context, url: &str) -> Result {
    let config = context.peers.config(url);
    if is_enabled(&config).await? {
        return Ok(());
    }
    users::enable(&Client::connect(config).await?).await
}

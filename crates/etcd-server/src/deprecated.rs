//! What exists only for programs that were written against an earlier release.

use etcd_config::{Config, ResourceLimits};

use crate::embedded::Embedded;
use crate::server::background::Process;
use crate::{Error, Server, systemd};

impl Server {
    /// Starts a member as the program does, but without a backup, an audit log or limits of its own.
    ///
    /// # Errors
    /// As [`Server::embed`].
    #[deprecated(note = "use `Server::embed`, whose configuration has all flags")]
    #[expect(deprecated, reason = "both remain for the same programs")]
    pub async fn start(config: Config) -> Result<Server, Error> {
        Server::start_with_limits(config, ResourceLimits::default()).await
    }

    /// Starts a member as the program does: it budgets the whole process, and notifies systemd.
    ///
    /// # Errors
    /// As [`Server::embed`].
    #[deprecated(note = "use `Server::embed`")]
    pub async fn start_with_limits(
        config: Config,
        limits: ResourceLimits,
    ) -> Result<Server, Error> {
        let server = Embedded::bind((config, limits).into()).await?.start(Process::Own).await?;
        systemd::notify_ready();
        Ok(server)
    }
}

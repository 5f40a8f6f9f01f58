//! Follows `--limits-file`. Every member takes the rates of its own file. The quotas are
//! replicated: the leader proposes those of its file.

use std::path::Path;
use std::time::Duration;

use etcd_apply::{PrefixQuota, PrefixQuotas, Reply, Views};
use etcd_bootstrap::{Error, blocking};
use etcd_budget::{Rate, RateLimits};
use etcd_config::{Limits, LimitsFile};
use etcd_raft::RaftInternals;
use tokio::time::{Instant, sleep};

/// How often the file is read.
const INTERVAL: Duration = Duration::from_secs(1);
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The limits of users and prefixes, as they were last read.
pub struct TenantLimits {
    flags: Limits,
    file: LimitsFile,
}

/// What the limits are applied to.
struct Target {
    raft: RaftInternals<Reply>,
    views: Views,
    request_timeout: Duration,
}

impl TenantLimits {
    /// Reads the file that the flags name, if any.
    ///
    /// # Errors
    /// `Configuration` if the file cannot be read or is invalid.
    pub fn read(flags: Limits) -> Result<TenantLimits, Error> {
        let file =
            flags.limits_file.as_deref().map(read).transpose().map_err(Error::Configuration)?;
        Ok(TenantLimits { flags, file: file.unwrap_or_default() })
    }

    /// Puts the rates into force. The future follows the file until it is dropped.
    pub fn start(
        self,
        raft: RaftInternals<Reply>,
        views: Views,
        request_timeout: Duration,
    ) -> impl Future<Output = ()> {
        let target = Target { raft, views, request_timeout };
        self.apply(&target);
        self.follow(target)
    }

    async fn follow(mut self, target: Target) {
        let Some(path) = self.flags.limits_file.clone() else { return };
        let mut logged = None;
        loop {
            sleep(INTERVAL).await;
            let path = path.clone();
            let reloaded = blocking(move || read(&path)).await.map(|file| {
                if file != self.file {
                    self.file = file;
                    self.apply(&target);
                    tracing::info!("reloaded the limits file");
                }
            });
            let failure = reloaded.and(replicate(&target, self.quotas()).await).err();
            if failure != logged
                && let Some(error) = &failure
            {
                tracing::warn!(error, "failed to apply the limits file; the previous limits stay");
            }
            logged = failure;
        }
    }

    fn apply(&self, target: &Target) {
        target.views.budget().set_rates(self.rates());
        let names = self.file.prefixes.keys().chain(self.file.users.keys());
        let names: Vec<_> = names.filter(|name| name.contains('*')).collect();
        if !names.is_empty() {
            tracing::warn!(?names, "the limits file has no wildcards: * matches only itself");
        }
    }

    fn rates(&self) -> RateLimits {
        let users = self.file.users.iter().map(|(name, user)| {
            (
                name.clone(),
                Rate { requests: user.requests_per_second, bytes: user.bytes_per_second },
            )
        });
        let prefixes = self.file.prefixes.iter().map(|(name, prefix)| {
            (
                name.clone(),
                Rate { requests: prefix.requests_per_second, bytes: prefix.bytes_per_second },
            )
        });
        RateLimits {
            default: Rate {
                requests: self.flags.max_user_requests_per_second,
                bytes: self.flags.max_user_bytes_per_second,
            },
            users: users.collect(),
            prefixes: prefixes.filter(|(_, rate)| *rate != Rate::default()).collect(),
        }
    }

    fn quotas(&self) -> PrefixQuotas {
        let signed = |limit| i64::try_from(limit).unwrap_or(i64::MAX);
        let quotas = self.file.prefixes.iter().map(|(prefix, limits)| PrefixQuota {
            prefix: prefix.clone().into(),
            max_keys: signed(limits.max_keys),
            max_bytes: signed(limits.max_bytes),
        });
        PrefixQuotas {
            quotas: quotas.filter(|quota| quota.max_keys > 0 || quota.max_bytes > 0).collect(),
        }
    }
}

fn read(path: &Path) -> Result<LimitsFile, String> {
    let text = etcd_input::read_file(path, MAX_FILE_BYTES).map_err(|error| error.to_string());
    let parsed = text.and_then(|text| LimitsFile::from_bytes(&text));
    parsed.map_err(|reason| format!("--limits-file {}: {reason}", path.display()))
}

/// Proposes the wanted quotas if this member leads and they differ from the current ones.
async fn replicate(target: &Target, wanted: PrefixQuotas) -> Result<(), String> {
    let current = target.views.prefix_quotas();
    if !target.raft.status().is_leader()
        || current.iter().map(|usage| &usage.quota).eq(&wanted.quotas)
    {
        return Ok(());
    }
    let deadline = Instant::now() + target.request_timeout;
    let reply = target.raft.propose(wanted.command(), deadline).await;
    reply.map_err(|error| error.to_string())?.map_err(|refusal| refusal.to_string())?;
    tracing::info!(prefixes = wanted.quotas.len(), "updated the quotas of prefixes");
    Ok(())
}

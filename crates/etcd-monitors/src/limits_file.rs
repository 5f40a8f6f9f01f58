//! Follows `--limits-file` until the cluster has replicated limits. Every member takes the rates of its own file, and
//! the leader proposes the quotas of its file.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use etcd_apply::{LimitsCommand, Views};
use etcd_bootstrap::{Error, blocking};
use etcd_budget::Rate;
use etcd_config::{Limits, LimitsFile};
use etcd_gateway::AppState;
use etcd_input::{quote, quote_list};
use etcd_metrics::families;
use etcd_proto::etcdserverpb::{FileQuotas, PrefixLimit, TenantLimits, UserLimit, UserRates};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// How often the file is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// The limits of the flags, and those of the file as it was last read.
pub struct LocalLimits {
    flags: Limits,
    file: TenantLimits,
}

impl LocalLimits {
    /// Reads the file that the flags name, if any.
    ///
    /// # Errors
    /// `Configuration` if the file cannot be read or is invalid.
    pub fn read(flags: Limits) -> Result<LocalLimits, Error> {
        let file =
            flags.limits_file.as_deref().map(read).transpose().map_err(Error::Configuration)?;
        Ok(LocalLimits { flags, file: file.unwrap_or_default() })
    }

    /// Like [`LocalLimits::read`], but leaves the file alone if the limits are replicated.
    ///
    /// # Errors
    /// As [`LocalLimits::read`].
    pub fn read_if_needed(flags: Limits, views: &Views) -> Result<LocalLimits, Error> {
        match views.tenants().is_replicated() {
            true => Ok(LocalLimits { flags, file: TenantLimits::default() }),
            false => LocalLimits::read(flags),
        }
    }

    /// Puts the limits into force, and registers their metrics. The future follows the file until it is dropped.
    pub fn start(self, member: &AppState) -> impl Future<Output = ()> + use<> {
        self.apply(&member.views);
        let (checksum, latest) = watch::channel(self.checksum());
        let views = member.views.clone();
        families::register(&member.registry, "limits_file", move |families| {
            families.int_gauge(
                "etcd_member_limits_file_checksum",
                "A checksum of the limits in the member's limits file; 0 without that flag.",
                *latest.borrow(),
            );
            families.int_gauge(
                "etcd_member_limits_replicated",
                "Whether the cluster stores all limits, so that the member ignores a limits file.",
                views.tenants().is_replicated().into(),
            );
        });
        self.follow(member.clone(), checksum)
    }

    async fn follow(mut self, member: AppState, checksum: watch::Sender<u64>) {
        let Some(path) = self.flags.limits_file.clone() else { return };
        let mut logged = None;
        loop {
            sleep(INTERVAL).await;
            if member.views.tenants().is_replicated() {
                return tracing::warn!(
                    "the cluster has replicated limits, so --limits-file is ignored"
                );
            }
            let path = path.clone();
            let reloaded = blocking(move || read(&path)).await.map(|file| {
                if file != self.file {
                    self.file = file;
                    self.apply(&member.views);
                    checksum.send_replace(self.checksum());
                    tracing::info!("reloaded the limits file");
                }
            });
            let failure = reloaded.and(self.replicate(&member).await).err();
            if failure != logged
                && let Some(error) = &failure
            {
                tracing::warn!(error, "failed to apply the limits file; the previous limits stay");
            }
            logged = failure;
        }
    }

    fn apply(&self, views: &Views) {
        let default_rate = Rate {
            requests: self.flags.max_user_requests_per_second,
            bytes: self.flags.max_user_bytes_per_second,
        };
        views.tenants().configure(default_rate, self.file.clone());
        let prefixes = self.file.prefixes.iter().map(|it| String::from_utf8_lossy(&it.prefix));
        let names = prefixes.chain(self.file.users.iter().map(|it| it.name.as_str().into()));
        let names: Vec<_> = names.filter(|name| name.contains('*')).collect();
        if !names.is_empty() {
            let names = quote_list(names.iter().map(|name| name.as_bytes()));
            tracing::warn!(%names, "the limits file has no wildcards: * matches only itself");
        }
    }

    /// It is 1 for a file without limits.
    fn checksum(&self) -> u64 {
        let of_file = |_| u64::from(crc32c::crc32c(&self.file.encode_to_vec())) + 1;
        self.flags.limits_file.as_ref().map_or(0, of_file)
    }

    /// Proposes the file's quotas if this member leads and they differ from the stored ones.
    async fn replicate(&self, member: &AppState) -> Result<(), String> {
        let quotas = quotas_of(&self.file);
        if !member.raft.status().is_leader()
            || quotas_of(&member.views.tenants().limits()) == quotas
        {
            return Ok(());
        }
        let (prefixes, deadline) = (quotas.len(), Instant::now() + member.request_timeout);
        let command = LimitsCommand::FromFile(FileQuotas { quotas });
        let reply = member.raft.propose(command.encode(), deadline).await;
        reply.map_err(|error| error.to_string())?.map_err(|refusal| refusal.to_string())?;
        tracing::info!(prefixes, "updated the quotas of prefixes");
        Ok(())
    }
}

fn quotas_of(limits: &TenantLimits) -> Vec<PrefixLimit> {
    let with_quota = limits.prefixes.iter().filter(|it| it.max_keys > 0 || it.max_bytes > 0);
    with_quota
        .map(|it| PrefixLimit { requests_per_second: 0, bytes_per_second: 0, ..it.clone() })
        .collect()
}

fn read(path: &Path) -> Result<TenantLimits, String> {
    let file = File::open(path).map_err(|error| error.to_string()).and_then(LimitsFile::read);
    file.and_then(convert).map_err(|reason| format!("--limits-file {}: {reason}", path.display()))
}

fn convert(file: LimitsFile) -> Result<TenantLimits, String> {
    if let Some((name, _)) = file.users.iter().find(|(_, user)| user.has_rights()) {
        return Err(format!(
            "user {} has permissions, which only `etcdctl tenant apply` sets",
            quote(name)
        ));
    }
    if let Some((name, _)) = file.users.iter().find(|(_, user)| user.max_leases.is_some()) {
        return Err(format!(
            "user {} has max-leases, which only `etcdctl tenant apply` sets",
            quote(name)
        ));
    }
    let signed = |limit: Option<u64>| i64::try_from(limit.unwrap_or(0)).unwrap_or(i64::MAX);
    let prefixes = file.prefixes.into_iter().map(|(prefix, it)| PrefixLimit {
        prefix: prefix.into(),
        max_keys: signed(it.max_keys),
        max_bytes: signed(it.max_bytes),
        requests_per_second: it.requests_per_second.unwrap_or(0),
        bytes_per_second: it.bytes_per_second.unwrap_or(0),
    });
    let users = file.users.into_iter().map(|(name, it)| UserLimit {
        name,
        rates: it.has_rates().then(|| UserRates {
            requests_per_second: it.requests_per_second.unwrap_or(0),
            bytes_per_second: it.bytes_per_second.unwrap_or(0),
        }),
        max_watchers: it.max_watchers.unwrap_or(0),
        max_leases: None,
    });
    Ok(TenantLimits {
        prefixes: prefixes.collect(),
        users: users.collect(),
        ..TenantLimits::default()
    })
}

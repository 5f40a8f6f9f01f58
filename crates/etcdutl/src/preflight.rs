//! The command `preflight`: would this server start in the place of an etcd?

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use chrono::{DateTime, Utc};
use etcd_auth::{Jwt, JwtOptions};
use etcd_backup::Archive;
use etcd_bootstrap::tls::{Generate, is_used_for_clients, open_client, open_peer};
use etcd_cli::{Failure, ParsedArgs, size};
use etcd_config::{Action, AuthToken, LogOutput, ServerConfig, TlsSettings, Url, WarningLevel};
use etcd_membership::PeerUrls;
use etcd_migration::{DataPaths, Inspection};
use etcd_transport::{Expiry, ServerTls};

use crate::debian;
use crate::settings::invocation::Invocation;
use crate::settings::unit::Unit;

/// The speed of a modest disk, for the estimate.
const IMPORT_BYTES_PER_SECOND: u64 = 100_000_000;
/// Room for the first segments of the log, and the reserve without which a member refuses puts.
const SPARE_BYTES: u64 = 128 << 20;

/// What `ProtectSystem=full` makes read-only.
const READ_ONLY: [&str; 4] = ["/usr", "/etc", "/boot", "/efi"];

#[derive(Default)]
struct Checks {
    lines: String,
    has_failed: bool,
    /// The absolute path, once the settings are accepted.
    data_dir: Option<PathBuf>,
    /// Whether it is enabled in the data.
    has_authentication: bool,
}

/// Prints one line for each check, and fails if any does.
pub(crate) fn preflight(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (invocation, unit) = Invocation::of(parsed, &parsed.arguments)?;
    // The thread of the checks becomes the unit's user for good.
    let checked = thread::scope(|it| it.spawn(|| check(parsed, &invocation, unit.as_ref())).join());
    let mut checks = checked.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let confirmed = checks.data_dir.as_deref().filter(|_| !checks.has_failed);
    if let Some(Err(error)) = unit.map(|unit| debian::confirm(&unit, confirmed)) {
        checks.note(&format!(
            "the package cannot learn this result, and may hold the first start: {error}; run this as root"
        ));
    }
    match checks.has_failed {
        true => Err(Failure::error(format!("a check has failed\n{}", checks.lines.trim_end()))),
        false => Ok(checks.lines),
    }
}

fn check(parsed: &ParsedArgs, invocation: &Invocation, unit: Option<&Unit>) -> Checks {
    let mut checks = Checks::default();
    if let Some(unit) = unit {
        if let Some(outcome) = debian::check_installation(unit) {
            checks.add("package", outcome);
        }
        checks.add("user", unit.impersonate());
    }
    if let Some(config) = checks.flags(invocation) {
        let listeners = checks.client_certificates(&config).zip(checks.peer_certificates(&config));
        checks.add("tokens", tokens(&config));
        checks.backup_key(&config.backup);
        match unit {
            Some(unit) => checks.add("sandbox", sandbox(unit, &config)),
            None if !parsed.is_set("manifest") => {
                checks.note("if systemd starts the member, check its unit too: give --unit");
            }
            None => {}
        }
        checks.data(&config);
        if checks.has_authentication
            && listeners.is_some_and(|(client, peer)| peers_trust_clients(&client, &peer))
        {
            checks.note(
                "the peer port trusts a CA of the clients, so those clients can read and change all \
                 data despite its roles: give peers a CA of their own, or set --peer-cert-allowed-cn",
            );
        }
    }
    checks
}

impl Checks {
    fn add(&mut self, subject: &str, outcome: Result<String, String>) {
        self.has_failed |= outcome.is_err();
        self.lines += &match outcome {
            Ok(text) => format!("ok    {subject}: {text}\n"),
            Err(text) => format!("FAIL  {subject}: {text}\n"),
        };
    }

    fn note(&mut self, text: &str) {
        self.lines += &format!("note  {text}\n");
    }

    fn flags(&mut self, invocation: &Invocation) -> Option<ServerConfig> {
        let reason = match invocation.load() {
            Ok(Action::Run { config, warnings }) => {
                self.add("flags", Ok("accepted".to_owned()));
                for warning in warnings.iter().filter(|it| it.level == WarningLevel::Warn) {
                    let fields = warning.fields.iter().map(|(name, it)| format!(" {name}={it}"));
                    self.note(&format!("{}{}", warning.message, fields.collect::<String>()));
                }
                return Some(*config);
            }
            Ok(_) => "they start no server".to_owned(),
            Err(error) => error.to_string(),
        };
        let reason = reason.split("Usage:").next().unwrap_or_default().trim_end();
        self.add("flags", Err(format!("{reason} (etcd-rust has the flags of etcd 3.7)")));
        None
    }

    /// As in etcd, files that no listener needs do not keep the member from starting.
    fn client_certificates(&mut self, config: &ServerConfig) -> Option<ServerTls> {
        let ServerConfig { member, security, monitoring, .. } = config;
        let lists = [&member.listen_client_urls, &member.listen_client_http_urls];
        let urls = lists.into_iter().flatten().chain(&monitoring.listen_metrics_urls);
        let opened = open_client(config, Generate::No).map_err(|error| error.to_string());
        let outcome = opened.clone().and_then(|listener| {
            certificates(&security.client, urls, listener.iter().map(ServerTls::expiry))
        });
        match outcome {
            Err(reason) if !is_used_for_clients(config) => {
                self.note(&format!(
                    "no client URL uses TLS, so this does not matter yet: {reason}"
                ));
            }
            outcome => self.add("client certificates", outcome),
        }
        opened.ok()?.filter(|_| is_used_for_clients(config))
    }

    fn peer_certificates(&mut self, config: &ServerConfig) -> Option<ServerTls> {
        let urls = &config.member.listen_peer_urls;
        let opened = open_peer(config, Generate::No).map_err(|error| error.to_string());
        let outcome = opened.clone().and_then(|(listener, dialer)| {
            let expiries = listener.iter().map(ServerTls::expiry).chain([dialer.expiry()]);
            certificates(&config.security.peer, urls.iter(), expiries)
        });
        self.add("peer certificates", outcome);
        opened.ok()?.0.filter(|_| urls.iter().any(|url| url.scheme().is_tls()))
    }

    /// Without a key file, a member that imports etcd's data starts with a directory, but not with a bucket.
    fn backup_key(&mut self, backup: &etcd_config::Backup) {
        if backup.backup_url.is_empty() || backup.backup_key_file.is_some() {
            return;
        }
        let advice = "whoever reads the backup can read all data: give --backup-key-file a file with \
                      a key, or with the word none to accept that";
        match Archive::is_bucket(&backup.backup_url) {
            true => self.add("backup", Err(advice.to_owned())),
            false => self.note(advice),
        }
    }

    fn data(&mut self, ServerConfig { member, clustering, tuning, .. }: &ServerConfig) {
        let paths =
            DataPaths { data_dir: member.data_dir.clone(), wal_dir: member.wal_dir.clone() };
        // The package's postinst reads this line.
        let directory = std::path::absolute(&paths.data_dir).unwrap_or(paths.data_dir.clone());
        self.note(&format!("the data directory is {}", directory.display()));
        self.data_dir = Some(directory);
        let started = Instant::now();
        let found = match Inspection::of(&paths, tuning.max_learners) {
            Ok(found) => found,
            Err(error) => return self.add("data", Err(error.to_string())),
        };
        let Inspection { ref cluster_version, members, database_bytes, log_bytes, .. } = found;
        self.has_authentication = found.has_authentication;
        let bytes = database_bytes + log_bytes;
        let seconds = started.elapsed().as_secs() + bytes.div_ceil(IMPORT_BYTES_PER_SECOND);
        let version = cluster_version.as_deref().unwrap_or("unknown");
        self.add("data", Ok(format!("{}, cluster version {version}", size(bytes))));
        self.add("quota", quota(&found, member.quota_backend_bytes));
        self.peer_urls(&found, &clustering.initial_advertise_peer_urls);
        self.permissions(&found, &paths);
        self.add("free space", free_space(&paths.member(), bytes));
        if let Some(wal_dir) = &paths.wal_dir {
            self.add("free space", free_space(wal_dir, log_bytes));
        }
        if let Err(reason) = free_space(&paths.member(), 3 * bytes) {
            self.note(&format!("too little space to roll back with the later writes: {reason}"));
        }
        self.note(&format!(
            "the import takes about {seconds} s at {}/s",
            size(IMPORT_BYTES_PER_SECOND)
        ));
        if found.has_doubtful_txn {
            self.note("the import may refuse a txn that etcd has yet to apply: if etcd was killed, start and stop it before the migration");
        }
        if members > 1 {
            self.note("compare the members with `etcdctl doctor`: etcd-rust stops a member whose data differ");
            self.note(&format!(
                "stop all {members} members of etcd before you start etcd-rust on any"
            ));
        }
        self.note("the cluster will report version 3.7, and a copy of member/snap/db will fail; the manual lists all differences");
    }

    fn peer_urls(&mut self, found: &Inspection, advertised: &[Url]) {
        let advertised: Vec<&str> = advertised.iter().map(Url::as_str).collect();
        let stored = found.peer_urls.join(",");
        if PeerUrls::parse(&found.peer_urls).ok() == PeerUrls::parse(&advertised).ok() {
            return self.add("peer URLs", Ok(format!("{stored}, as stored")));
        }
        let difference = format!(
            "the data have {stored}, and --initial-advertise-peer-urls has {}",
            advertised.join(",")
        );
        if found.members == 1 {
            return self.note(&format!("{difference}: that matters once you add a member"));
        }
        let reason = format!(
            "{difference}. Members dial the stored URLs: put them into the flag if they stay \
             reachable, or else change them with `etcdctl member update`"
        );
        self.add("peer URLs", Err(reason));
    }

    fn permissions(&mut self, found: &Inspection, paths: &DataPaths) {
        let user = rustix::process::getuid().as_raw();
        let outcome = match found.check_permissions() {
            Ok(()) => Ok(format!("user {user} may write to the data")),
            Err(error) => Err(format!("for user {user}: {error}")),
        };
        self.add("permissions", outcome);
        let owner = fs::metadata(paths.member()).map_or(user, |it| it.uid());
        if owner != user {
            self.note(&format!(
                "the data belong to user {owner}: run this as the user that will run the member"
            ));
        }
    }
}

/// Fails if the member must write where the package's unit does not let it.
fn sandbox(unit: &Unit, config: &ServerConfig) -> Result<String, String> {
    let ServerConfig { member, logging, audit, backup, .. } = config;
    let logs = logging.log_outputs.iter().filter_map(|output| match output {
        LogOutput::File(path) => Some(path),
        _ => None,
    });
    let archive = backup.backup_url.strip_prefix("file://").unwrap_or(&backup.backup_url);
    let written = logs.chain(&audit.audit_log).filter_map(|file| file.parent());
    let written = written
        .chain([member.data_dir.as_path(), Path::new(archive)])
        .chain(member.wal_dir.as_deref());
    let mut denied: Vec<_> = written.filter_map(|path| path.canonicalize().ok()).collect();
    denied.retain(|path| {
        READ_ONLY.iter().any(|it| path.starts_with(it))
            && !unit.writable_paths.iter().any(|it| path.starts_with(it))
    });
    if denied.is_empty() {
        return Ok("the package's unit may write wherever the member does".to_owned());
    }
    let denied: Vec<_> = denied.iter().map(|path| path.display().to_string()).collect();
    Err(format!(
        "the package's unit may not write below {}: run `systemctl edit etcd`, and add the lines \
         [Service] and ReadWritePaths={}",
        READ_ONLY.join(", "),
        denied.join(" ")
    ))
}

fn quota(found: &Inspection, quota_bytes: i64) -> Result<String, String> {
    found.check_quota(quota_bytes).map_err(|error| format!("{error}, or defragment etcd"))?;
    Ok(match u64::try_from(quota_bytes) {
        Ok(quota) if found.database_bytes < quota => {
            format!("{} of {}", size(found.database_bytes), size(quota))
        }
        Ok(_) => "it is used up, and etcd's NOSPACE alarm will stay".to_owned(),
        Err(_) => "none".to_owned(),
    })
}

/// Fails if a URL lacks a certificate, or if the first one has expired.
fn certificates<'u>(
    given: &TlsSettings,
    mut urls: impl Iterator<Item = &'u Url>,
    expiries: impl Iterator<Item = Expiry>,
) -> Result<String, String> {
    if let Some(url) = urls.find(|url| url.scheme().is_tls() && !given.is_enabled()) {
        return Err(format!("{} needs a certificate and a key", url.as_str()));
    }
    let end = expiries.filter_map(|it| it.certificate).min();
    match end.and_then(|seconds| DateTime::from_timestamp(seconds, 0)) {
        Some(end) if end < Utc::now() => Err(format!("expired at {end}: renew them")),
        Some(end) => Ok(format!("valid until {end}")),
        None => Ok("no files are needed".to_owned()),
    }
}

/// Whether the peer port accepts all certificates of a CA of the clients.
fn peers_trust_clients(client: &ServerTls, peer: &ServerTls) -> bool {
    let check = async { peer.client_check().await.covers(&client.client_check().await) };
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.is_ok_and(|runtime| runtime.block_on(check))
}

fn tokens(config: &ServerConfig) -> Result<String, String> {
    let AuthToken::Jwt(options) = config.auth.token()? else {
        return Ok("no keys are needed".to_owned());
    };
    let etcd_config::JwtOptions { sign_method, public_key, private_key, ttl, .. } = options;
    let opened = Jwt::open(&JwtOptions { sign_method, public_key, private_key, ttl });
    opened.map(|_| "the keys are readable".to_owned()).map_err(|error| error.to_string())
}

fn free_space(directory: &Path, bytes: u64) -> Result<String, String> {
    let path = directory.display();
    let free = etcd_storage::Disk::measure(directory).map_err(|error| error.to_string())?.free;
    let needed = bytes + SPARE_BYTES;
    let text = format!("{path} needs {}, and has {}", size(needed), size(free));
    if free >= needed { Ok(text) } else { Err(text) }
}

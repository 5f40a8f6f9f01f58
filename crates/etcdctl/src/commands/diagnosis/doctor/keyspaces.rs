//! The findings about keyspaces: those that do not serve, and the history that their own compactions leave in the store.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_cli::{shell_word, size};
use etcd_client_core::Client;
use etcd_console::output::word;
use etcd_history::usage::Usage;
use etcd_history::{EARLIER_TIMELINE, commands_for_earlier_timeline};
use etcd_proto::MIN_KEYSPACE_RETENTION_SECONDS;
use etcd_proto::etcdserverpb::{AuthStatusRequest, TenantListRequest, TenantListResponse};
use futures_util::future::join_all;

use super::finding::Finding;
use super::sample::Sample;
use super::survey::{Health, Member, Survey};
use super::tenants::bounded;

/// The longest time between two automatic compactions.
const MAX_COMPACTION_INTERVAL: Duration = Duration::from_hours(1);
const PUT_BYTES: &str = "etcd_debugging_mvcc_total_put_size_in_bytes";

pub(super) async fn check(survey: &Survey) -> Vec<Finding> {
    let tenants = &survey.tenants;
    let has_user = tenants.users.iter().any(|user| !user.keyspace.is_empty());
    let has_keyspaces = has_user || !tenants.keyspaces.is_empty();
    let Some(client) = survey.voter.as_ref().filter(|_| has_keyspaces) else { return Vec::new() };
    let mut findings = Vec::from_iter(without_authentication(client).await);
    findings.extend(bounded(closed(tenants)));
    findings.extend(bounded(missing(tenants)));
    let voters = survey.with_health(Health::Serving).filter(|it| !it.record.is_learner);
    let retentions = join_all(voters.map(|member| short_retention(client, member))).await;
    findings.extend(retentions.into_iter().flatten());
    findings.extend(growing_history(survey, client).await);
    findings
}

async fn without_authentication(client: &Client) -> Option<Finding> {
    let status = client.timed().call(AuthStatusRequest {}).await.ok()?;
    (!status.enabled).then(|| {
        let message = "authentication is off, so the users of keyspaces do not find their keys, and can use all others";
        Finding::new("keyspaces-without-auth", message)
            .note("Stop their clients, and start them again after this:")
            .run("etcdctl auth enable")
    })
}

fn closed(tenants: &TenantListResponse) -> Vec<Finding> {
    let closed = tenants.keyspaces.iter().filter(|it| !it.is_open);
    closed
        .map(|keyspace| {
            let message =
                format!("the keyspace {} is closed, so its calls fail", word(&keyspace.prefix));
            let finding = Finding::new("keyspace-closed", message).note(
                "Unless its `etcdctl tenant restore` is still running, run that command again.",
            );
            let Some(user) = tenants.users.iter().find(|it| it.keyspace == keyspace.prefix) else {
                return finding;
            };
            let [save, restore] = commands_for_earlier_timeline(&user.name);
            finding.note(EARLIER_TIMELINE).run(save).run(restore)
        })
        .collect()
}

fn missing(tenants: &TenantListResponse) -> Vec<Finding> {
    let stored = BTreeSet::from_iter(tenants.keyspaces.iter().map(|it| &it.prefix));
    let users = tenants.users.iter().filter(|it| !it.keyspace.is_empty());
    users
        .filter(|user| !stored.contains(&user.keyspace))
        .map(|user| {
            let message = format!(
                "the keyspace {} of the user {} is newer than the restored keys, so its calls fail",
                word(&user.keyspace),
                word(&user.name)
            );
            let name = shell_word(user.name.as_bytes());
            Finding::new("keyspace-missing", message)
                .note("Restore it from its own snapshot. If it has moved from a prefix of this cluster, use root's new snapshot.")
                .note("Only if it may be empty, use `etcdctl tenant apply --force`.")
                .run(format!("etcdctl tenant restore {name} --from-snapshot FILE --prefix PREFIX"))
        })
        .collect()
}

/// Only the leader compacts, but each voter may become the leader.
async fn short_retention(client: &Client, member: &Member) -> Option<Finding> {
    let client = client.at(&member.record.client_urls).ok()?;
    let list = client.timed().call(TenantListRequest { limits_only: true }).await.ok()?;
    (list.retention_seconds < MIN_KEYSPACE_RETENTION_SECONDS).then(|| {
        let predicate = "has no periodic retention of ten minutes or more, which keyspaces need";
        Finding::about(member, "keyspace-retention", predicate)
            .note("Their own compactions free no space, and their clients need some minutes of history.")
            .note("Start it with --auto-compaction-mode=periodic --auto-compaction-retention=1h.")
    })
}

/// Extrapolates the writes between the two looks at the leader.
async fn growing_history(survey: &Survey, client: &Client) -> Option<Finding> {
    let leader = survey.members.iter().find(|member| member.last.leads())?;
    let quota_bytes = leader.last.status.as_ref()?.db_size_quota;
    let growth = |metric| {
        let total = |sample: &Sample| sample.metrics.total(metric);
        Some(total(&leader.last)? - total(&leader.first)?)
    };
    let seconds = growth("etcd_member_time_seconds").filter(|it| *it > 0.0)?;
    let bytes_per_second = growth(PUT_BYTES)? / seconds;
    let retention = Duration::from_secs(survey.tenants.retention_seconds.unsigned_abs());
    let history_bytes = peak_history_bytes(bytes_per_second, retention);
    if quota_bytes <= 0 || history_bytes == 0 {
        return None;
    }
    let usage = Usage::ask(client, &Usage::request(b"", 0)).await.ok()?;
    let live_bytes: u64 = usage.prefixes().map(|sum| sum.live_bytes).sum();
    (live_bytes + history_bytes > quota_bytes.unsigned_abs()).then(|| {
        let message = format!(
            "at the present {} a second, the history grows to {}, which does not fit into the quota of {} beside {} of keys",
            size(bytes_per_second as u64),
            size(history_bytes),
            size(quota_bytes.unsigned_abs()),
            size(live_bytes)
        );
        Finding::new("keyspace-history", message)
            .note("Unless this is a short burst, raise --quota-backend-bytes, or lower --auto-compaction-retention.")
    })
}

/// The history just before an automatic compaction: that of the retention, and of the time since the last one.
fn peak_history_bytes(bytes_per_second: f64, retention: Duration) -> u64 {
    let kept = retention + retention.min(MAX_COMPACTION_INTERVAL);
    (bytes_per_second * kept.as_secs_f64()) as u64
}

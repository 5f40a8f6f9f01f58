//! The findings about the certificates of connected clients.

use std::collections::BTreeSet;

use etcd_cli::printable;
use etcd_console::output::word;
use etcd_proto::clientspb::{Certificate, Client, ClientListResponse};

use super::finding::Finding;
use super::sample::now;
use super::survey::{Member, Survey};
use super::upkeep::{CERTIFICATE_DAYS, DAY_SECONDS};

/// Tools renew a certificate after two thirds of its life. So a short-lived one is reported only in this last part.
const LAST_PART: f64 = 0.1;
/// The most clients that a finding names.
const NAMED_CLIENTS: usize = 5;

pub(super) fn check(survey: &Survey) -> Vec<Finding> {
    let lists = || survey.members.iter().filter_map(|it| Some((it, it.clients.as_ref()?)));
    let connected = || lists().flat_map(|(_, list)| with_certificates(list));
    let refused = connected().filter(|(_, it)| !it.refusal.is_empty());
    let refused = names(refused).map(|names| {
        let message = format!("the next handshake of these connected clients would fail: {names}");
        Finding::new("client-refused", message)
            .note("Unless you mean to lock them out, renew their certificates and reconnect them before any member restarts. This shows the reasons:")
            .run("etcdctl clients")
    });
    let expiring = connected().filter(|(_, it)| it.refusal.is_empty() && expires_soon(it, now()));
    let expiring = names(expiring).map(|names| {
        let message = format!("the certificates of these connected clients expire soon: {names}");
        Finding::new("client-certificate", message)
            .note("Renew them, and reconnect the clients. This shows the dates:")
            .run("etcdctl clients")
    });
    let trusting = lists().filter(|(_, list)| list.peer_port_trusts_clients).map(|(it, _)| it);
    [refused, expiring, peer_port(trusting.collect())].into_iter().flatten().collect()
}

fn with_certificates(list: &ClientListResponse) -> impl Iterator<Item = (&Client, &Certificate)> {
    let open = list.clients.iter().filter(|client| !client.closed);
    open.filter_map(|client| Some((client, client.certificate.as_ref()?)))
}

fn expires_soon(certificate: &Certificate, now: f64) -> bool {
    let (start, end) = (certificate.start_seconds as f64, certificate.expiry_seconds as f64);
    end - now < f64::min(CERTIFICATE_DAYS * DAY_SECONDS, LAST_PART * (end - start))
}

/// Names each certificate and host once; `None` if there is no client.
fn names<'c>(clients: impl Iterator<Item = (&'c Client, &'c Certificate)>) -> Option<String> {
    let all = BTreeSet::from_iter(clients.map(|(client, certificate)| {
        let host = client.address.rsplit_once(':').map_or("a local socket", |(host, _)| host);
        let (name, issuer) = (word(&certificate.common_name), word(&certificate.issuer));
        format!("{name} at {} (certificate of {issuer})", printable(host))
    }));
    let more = all.len().saturating_sub(NAMED_CLIENTS);
    let more = (more > 0).then(|| format!("and {more} more"));
    all.into_iter().take(NAMED_CLIENTS).chain(more).reduce(|all, next| format!("{all}, {next}"))
}

fn peer_port(members: Vec<&Member>) -> Option<Finding> {
    let names = members.into_iter().map(Member::name).reduce(|all, it| format!("{all}, {it}"))?;
    let message = format!(
        "the peer port of {names} trusts a CA of the clients, so those clients can read and change all \
         data despite its roles"
    );
    Some(Finding::new("peer-trusts-clients", message).note(
        "Give peers a CA of their own, or name their certificates in --peer-cert-allowed-cn. Then restart one member at a time.",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_lived_certificate_is_reported_only_when_its_renewal_is_overdue() {
        for (life_days, days_left, is_soon) in [
            (365, 22.0, false),
            (365, 20.0, true),
            (90, 20.0, false),
            (1, 0.3, false),
            (1, 0.05, true),
        ] {
            let certificate =
                Certificate { expiry_seconds: life_days * 86_400, ..Default::default() };
            let now = certificate.expiry_seconds as f64 - days_left * DAY_SECONDS;
            assert_eq!(expires_soon(&certificate, now), is_soon, "{life_days}, {days_left}");
        }
    }
}

//! The advice if no endpoint lists the members, so that there is no report.

use etcd_cli::Failure;

use super::endpoints::Endpoint;

/// The command that finds the copy to recover from.
pub(super) const COMPARE: &str = "etcdutl compare DATA_DIR BACKUP_URL SNAPSHOT_FILE";

/// A cluster that has a leader is not out of reach.
pub(super) fn failure(error: &str, endpoints: &[Endpoint], has_leader: bool) -> Failure {
    let errors = endpoints.iter().filter_map(|endpoint| endpoint.sample.error.as_deref());
    let advice = match errors.chain([error]).find_map(renewal) {
        Some(advice) => advice.to_owned(),
        None if has_leader => {
            "If authentication is on, give the --user and the password of any user".to_owned()
        }
        None => format!(
            "A member that was started without a quorum answers only at its --listen-metrics-urls: name those, \
             as in --metrics-urls http://:2381\nIf the members cannot start since their data are lost or damaged, \
             find the copy with the most writes, on each host:\n  {COMPARE}"
        ),
    };
    let message = format!("no endpoint lists the members: {error}\n{advice}");
    match has_leader {
        true => Failure::error(format!("the cluster has a leader, but {message}")),
        false => Failure::bad_connection(message),
    }
}

/// What to do if a connection has failed for an expired certificate.
pub(super) fn renewal(error: &str) -> Option<&'static str> {
    if error.contains("x509: certificate has expired") {
        Some(
            "Check this machine's clock. If it is right, renew the member's --cert-file, and check its \
             --peer-cert-file. The member needs no restart.",
        )
    } else if error.contains("tls: expired certificate") {
        Some("Renew the client certificate that this command has as --cert.")
    } else {
        None
    }
}

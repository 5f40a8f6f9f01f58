//! The command `follow`.

use std::path::PathBuf;

use etcd_cli::{Failure, ParsedArgs};
use etcd_follow::{Credentials, NewCluster, Options, SourceOptions};

/// Copies a running etcd and follows it, until a new cluster takes its place.
pub(crate) fn follow(parsed: &ParsedArgs) -> Result<String, Failure> {
    let path = |name: &str| Some(parsed.text(name)).filter(|path| !path.is_empty());
    let path = |name: &str| path(name).map(PathBuf::from);
    let source = SourceOptions {
        endpoints: parsed.text("from").split(',').map(str::to_owned).collect(),
        cacert: path("cacert"),
        cert: path("cert"),
        key: path("key"),
        insecure_skip_tls_verify: parsed.is_true("insecure-skip-tls-verify"),
        credentials: credentials(parsed)?,
    };
    let cluster = NewCluster {
        name: parsed.text("name"),
        initial_cluster: parsed.text("initial-cluster"),
        initial_cluster_token: parsed.text("initial-cluster-token"),
        initial_advertise_peer_urls: parsed.text("initial-advertise-peer-urls"),
    };
    let options = Options {
        source,
        data_dir: parsed.text("data-dir").into(),
        cluster,
        cut_over: parsed.is_true("cut-over"),
        verify: parsed.is_true("verify"),
        ignore_auth_changes: parsed.is_true("ignore-auth-changes"),
    };
    let done = etcd_follow::follow(&options).map_err(Failure::error)?;
    let (revision, leases) = (done.revision, done.leases);
    let mut text = format!("cut over at revision {revision} with {leases} leases\n");
    for data_dir in done.data_dirs {
        text += &format!("{}\n", data_dir.display());
    }
    Ok(text)
}

/// Reads `--user name:password`, or `--user` and `--password`.
fn credentials(parsed: &ParsedArgs) -> Result<Option<Credentials>, Failure> {
    let (user, password) = (parsed.text("user"), parsed.text("password"));
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = match user.split_once(':') {
        Some((name, rest)) if password.is_empty() => (name.to_owned(), rest.to_owned()),
        None if password.is_empty() => {
            let message = "no password: give --user name:password, or --password";
            return Err(Failure::bad_arguments(message));
        }
        _ => (user, password),
    };
    Ok(Some(Credentials { name, password }))
}

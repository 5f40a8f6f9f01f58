//! The command `follow`.

use std::fs::File;
use std::io::BufReader;

use etcd_cli::{Failure, ParsedArgs};
use etcd_follow::{Credentials, CutOverOptions, Error, NewCluster, Options, SourceOptions};
use etcd_input::read_password;

use crate::arguments;
use crate::progress::{print, print_error};

const HOW_TO_LIFT: &str = "To abandon the migration, delete all new directories, and run `etcdctl alarm disarm` at the source";

/// Copies a running etcd and follows it, until a new cluster takes its place.
pub(crate) fn follow(parsed: &ParsedArgs) -> Result<String, Failure> {
    let options = Options {
        source: source(parsed)?,
        data_dir: parsed.text("data-dir").into(),
        cluster: new_cluster(parsed),
        cut_over: parsed.is_true("cut-over"),
        verify: parsed.is_true("verify"),
        ignore_auth_changes: parsed.is_true("ignore-auth-changes"),
    };
    let mut cut_over = CutOverOptions::default();
    cut_over.fence = parsed.is_true("fence");
    cut_over.wal_dir = arguments::path(parsed, "wal-dir");
    cut_over.etcd_version = arguments::target_version(parsed)?;
    cut_over.trigger_file = arguments::path(parsed, "trigger-file");
    if cut_over.fence == parsed.is_true("copy-only") {
        return Err(Failure::bad_arguments(
            "give either --fence, which stops the source's writes at the cut-over, or --copy-only, \
             which leaves the source as it is, and its later writes out of the copy",
        ));
    }
    if options.cut_over && cut_over.trigger_file.is_some() {
        return Err(Failure::bad_arguments("give only one of --cut-over and --trigger-file"));
    }
    let done = etcd_follow::follow_with(&options, &cut_over).map_err(|error| {
        // Another host, or an earlier run, may have fenced the source too.
        match cut_over.fence && !matches!(error, Error::Options(_)) {
            true => Failure::error(format!(
                "{error}\nIf `etcdctl alarm list` shows CORRUPT, the source is fenced: run this command \
                 again. {HOW_TO_LIFT}"
            )),
            false => Failure::error(error),
        }
    })?;
    let (revision, leases) = (done.revision, done.leases);
    let mut text = format!("cut over at revision {revision} with {leases} leases\n");
    for data_dir in done.data_dirs {
        text += &format!("{}\n", data_dir.display());
    }
    if !cut_over.fence {
        return Ok(text);
    }
    // The advice comes last, and even if stdout is closed.
    let _ = print(&text);
    print_error(&format!("The source stays fenced, and takes no writes. {HOW_TO_LIFT}\n"));
    Ok(String::new())
}

pub(crate) fn source(parsed: &ParsedArgs) -> Result<SourceOptions, Failure> {
    let path = |flag| arguments::path(parsed, flag);
    Ok(SourceOptions {
        endpoints: parsed.text("from").split(',').map(str::to_owned).collect(),
        cacert: path("cacert"),
        cert: path("cert"),
        key: path("key"),
        insecure_skip_tls_verify: parsed.is_true("insecure-skip-tls-verify"),
        credentials: credentials(parsed)?,
    })
}

pub(crate) fn new_cluster(parsed: &ParsedArgs) -> NewCluster {
    NewCluster {
        name: parsed.text("name"),
        initial_cluster: parsed.text("initial-cluster"),
        initial_cluster_token: parsed.text("initial-cluster-token"),
        initial_advertise_peer_urls: parsed.text("initial-advertise-peer-urls"),
    }
}

/// Reads `--user name:password`, or `--user` and a password from elsewhere.
fn credentials(parsed: &ParsedArgs) -> Result<Option<Credentials>, Failure> {
    let (user, mut password) = (parsed.text("user"), parsed.text("password"));
    if user.is_empty() {
        return Ok(None);
    }
    if let Some(path) = arguments::path(parsed, "password-file") {
        let read = File::open(&path).and_then(|file| read_password(BufReader::new(file)));
        password = read.map_err(|error| Failure::io("open", &path, &error))?;
    } else if password.is_empty() && !user.contains(':') {
        password = std::env::var("ETCDCTL_PASSWORD").unwrap_or_default();
    }
    let (name, password) = match user.split_once(':') {
        Some((name, rest)) if password.is_empty() => (name.to_owned(), rest.to_owned()),
        None if password.is_empty() => {
            let message = "no password: give --password-file, or set ETCDCTL_PASSWORD";
            return Err(Failure::bad_arguments(message));
        }
        _ => (user, password),
    };
    Ok(Some(Credentials { name, password }))
}

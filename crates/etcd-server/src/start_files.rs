//! Lists the files that a start reads, each kind with the function that reads it then.

use etcd_apply::Views;
use etcd_bootstrap::tls;
use etcd_config::{AuthToken, Security, ServerConfig};
use etcd_monitors::limits_file::LocalLimits;
use etcd_monitors::start_files::StartFiles;
use etcd_transport::Tls;

use crate::authentication;
use crate::backup::MemberBackup;

pub(crate) fn list(config: &ServerConfig, views: &Views) -> Vec<StartFiles> {
    let mut all = vec![limits(config, views.clone()), jwt(config), backup_key(config)];
    all.extend(client_tls(config));
    all.extend(peer_tls(&config.security));
    all
}

fn limits(config: &ServerConfig, views: Views) -> StartFiles {
    let flags = config.limits.clone();
    StartFiles::new("limits", flags.limits_file.clone(), move || {
        LocalLimits::read_if_needed(flags.clone(), &views).map(drop)
    })
}

fn jwt(config: &ServerConfig) -> StartFiles {
    let auth = config.auth.clone();
    let paths = match auth.token() {
        Ok(AuthToken::Jwt(options)) => [options.private_key, options.public_key],
        _ => [None, None],
    };
    StartFiles::new("jwt", paths.into_iter().flatten(), move || {
        authentication::open(&auth, false).map(drop)
    })
}

fn backup_key(config: &ServerConfig) -> StartFiles {
    let flags = config.backup.clone();
    StartFiles::new("backup-key", flags.backup_key_file.clone(), move || {
        MemberBackup::open(&flags).map(drop)
    })
}

fn client_tls(config: &ServerConfig) -> Option<StartFiles> {
    let given = &config.security.client;
    let files = without_revocations(tls::client_settings(&config.security));
    let paths = [&given.cert_file, &given.key_file, &given.trusted_ca_file];
    (given.cert_file.is_some() && tls::is_used_for_clients(config)).then(|| {
        StartFiles::new("client-tls", paths.into_iter().flatten().cloned(), move || {
            Ok(files.clone().server().map(drop)?)
        })
    })
}

/// A generated certificate replaces all files, and a start generates it again if it is gone.
fn peer_tls(security: &Security) -> Option<StartFiles> {
    if security.peer.auto_tls && security.peer.cert_file.is_none() {
        return None;
    }
    let files = without_revocations(tls::peer_settings(security));
    let Tls { cert_file, key_file, client_cert_file, client_key_file, trusted_ca_file, .. } =
        files.clone();
    let paths = [cert_file, key_file, client_cert_file, client_key_file, trusted_ca_file];
    Some(StartFiles::new("peer-tls", paths.into_iter().flatten(), move || {
        if files.cert_file.is_some() {
            files.clone().server()?;
        }
        Ok(files.clone().client().map(drop)?)
    }))
}

/// A member starts without its revocation list.
fn without_revocations(tls: Tls) -> Tls {
    Tls { crl_file: None, ..tls }
}

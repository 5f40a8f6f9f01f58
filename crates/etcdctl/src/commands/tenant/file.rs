//! Reads and checks the file of `tenant apply`, with the passwords that it names.

use std::fs::File;
use std::io;
use std::path::Path;

use etcd_client_core::log::log;
use etcd_client_core::users::ROOT;
use etcd_config::{LimitsFile, UserLimits};
use etcd_input::{read_password, read_text};
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb::TenantUser;

use super::rights::{Rights, permissions};

/// bcrypt takes no longer password.
const MAX_PASSWORD_BYTES: usize = 72;
const MAX_PASSWORD_FILE_BYTES: u64 = 4 << 10;

pub(super) struct TenantFile {
    pub(super) limits: LimitsFile,
    /// Of the users that have any.
    pub(super) rights: Vec<Rights>,
}

impl TenantFile {
    /// `name` is a path, or `-`. The paths in the file start at its directory.
    pub(super) fn read(name: &str, role_prefix: &str) -> Result<TenantFile, String> {
        let limits = match name {
            "-" => LimitsFile::read(io::stdin()),
            path => LimitsFile::read(File::open(path).map_err(|error| error.to_string())?),
        }?;
        if limits.users.contains_key("") {
            return Err("a user has no name".to_owned());
        }
        let directory = Path::new(name).parent().unwrap_or(Path::new(""));
        let users = limits.users.iter().filter(|(_, entry)| entry.has_rights());
        let rights = users.map(|(user, entry)| {
            rights(user, entry, directory, role_prefix).map_err(|it| format!("user {user:?}: {it}"))
        });
        let rights = rights.collect::<Result<_, _>>()?;
        let granted = limits.users.values().flat_map(|it| it.read.iter().chain(&it.read_write));
        let names = granted.flatten().chain(limits.users.keys()).chain(limits.prefixes.keys());
        for name in names.filter(|name| name.contains('*')) {
            log("warn", "the file has no wildcards: * matches only itself", &[("name", name)]);
        }
        Ok(TenantFile { limits, rights })
    }

    /// A server accepts a password for a user without one, and drops it.
    pub(super) fn check_passwords(&self, users: &[TenantUser]) -> Result<(), String> {
        let gets_password =
            |name| self.limits.users.get(name).is_some_and(|it| it.password_file.is_some());
        match users.iter().find(|user| user.no_password && gets_password(&user.name)) {
            Some(TenantUser { name, .. }) => Err(format!(
                "user {name:?} was added without a password, and cannot get one: delete the user first"
            )),
            None => Ok(()),
        }
    }
}

fn rights(
    user: &str,
    entry: &UserLimits,
    directory: &Path,
    role_prefix: &str,
) -> Result<Rights, String> {
    if user == ROOT {
        return Err("it has all rights, and `etcdctl user passwd` sets its password".to_owned());
    }
    let password = entry.password_file.as_ref().map(|path| {
        let path = directory.join(path);
        password(&path).map_err(|reason| format!("password-file {}: {reason}", path.display()))
    });
    let [read, read_write] = [&entry.read, &entry.read_write].map(Option::as_deref);
    Ok(Rights {
        user: user.to_owned(),
        role: read.or(read_write).map(|_| format!("{role_prefix}{user}")),
        permissions: Some(permissions(read.unwrap_or_default(), read_write.unwrap_or_default())),
        unnamed: read.map_or(Some(Type::Read), |_| read_write.is_none().then_some(Type::Readwrite)),
        password: password.transpose()?,
        replaces_password: true,
    })
}

/// The password in a file that has only one line.
fn password(path: &Path) -> Result<String, String> {
    let text = read_text(path, MAX_PASSWORD_FILE_BYTES).map_err(|error| error.to_string())?;
    if text.trim_end().contains(['\r', '\n']) {
        return Err("it has more than one line".to_owned());
    }
    let password = read_password(text.as_bytes()).map_err(|error| error.to_string())?;
    match password.len() {
        0 => Err("it is empty".to_owned()),
        1..=MAX_PASSWORD_BYTES => Ok(password),
        _ => Err(format!("the password has more than {MAX_PASSWORD_BYTES} bytes")),
    }
}

//! Reads and checks the file of `tenant apply`, with the passwords that it names.

use std::fs::File;
use std::io;
use std::path::Path;

use etcd_cli::quote;
use etcd_client_core::log::log;
use etcd_client_core::users::ROOT;
use etcd_config::{LimitsFile, UserLimits};
use etcd_input::{read_password, read_text};
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb::TenantUser;

use super::ranges::permissions;
use super::rights::Rights;

/// `tenant apply` owns the roles whose names start so. The members know their users as tenants by that.
pub(super) const TENANT_ROLE_PREFIX: &str = "etcdctl-tenant/";
/// The same for the chart's job.
pub(crate) const CHART_ROLE_PREFIX: &str = "etcdctl-setup/";
/// bcrypt takes no longer password.
const MAX_PASSWORD_BYTES: usize = 72;
const MAX_PASSWORD_FILE_BYTES: u64 = 4 << 10;

/// What the cluster shall have.
#[derive(Clone)]
pub(crate) struct TenantFile {
    pub(crate) limits: LimitsFile,
    /// Of the users that have any.
    pub(crate) rights: Vec<Rights>,
    /// Whether all other limits are removed.
    pub(crate) prunes_limits: bool,
    /// All other roles that start so are deleted.
    pub(crate) pruned_roles: Option<&'static str>,
}

impl TenantFile {
    /// `name` is a path, or `-`. The paths in the file start at its directory.
    pub(super) fn read(name: &str) -> Result<TenantFile, String> {
        let limits = match name {
            "-" => LimitsFile::read_without_blanks(io::stdin()),
            path => LimitsFile::read_without_blanks(File::open(path).map_err(|it| it.to_string())?),
        }?;
        if limits.users.contains_key("") {
            return Err("a user has no name".to_owned());
        }
        let directory = Path::new(name).parent().unwrap_or(Path::new(""));
        let users = limits.users.iter().filter(|(_, entry)| entry.has_rights());
        let rights = users.map(|(user, entry)| {
            rights(user, entry, directory).map_err(|it| format!("user {}: {it}", quote(user)))
        });
        let rights = rights.collect::<Result<_, _>>()?;
        let granted = limits.users.values().flat_map(|it| it.read.iter().chain(&it.read_write));
        let names = granted.flatten().chain(limits.users.keys()).chain(limits.prefixes.keys());
        for name in names.filter(|name| name.contains('*')) {
            log("warn", "the file has no wildcards: * matches only itself", &[("name", name)]);
        }
        Ok(TenantFile { limits, rights, prunes_limits: false, pruned_roles: None })
    }

    /// Takes the file for the whole truth, so that a missing list is no mistake either.
    pub(super) fn prune(&mut self) {
        self.prunes_limits = true;
        self.pruned_roles = Some(TENANT_ROLE_PREFIX);
        for user in &mut self.rights {
            user.missing_list = None;
        }
    }

    /// A server accepts a password for a user without one, and drops it.
    pub(super) fn check_passwords(&self, users: &[TenantUser]) -> Result<(), String> {
        let gets_password =
            |name| self.limits.users.get(name).is_some_and(|it| it.password_file.is_some());
        match users.iter().find(|user| user.no_password && gets_password(&user.name)) {
            Some(TenantUser { name, .. }) => Err(format!(
                "user {} was added without a password, and cannot get one: delete the user first",
                quote(name)
            )),
            None => Ok(()),
        }
    }
}

fn rights(user: &str, entry: &UserLimits, directory: &Path) -> Result<Rights, String> {
    if user == ROOT {
        return Err(
            "it has all permissions, and `etcdctl user passwd` sets its password".to_owned()
        );
    }
    let password = entry.password_file.as_ref().map(|path| {
        let path = directory.join(path);
        password(&path).map_err(|reason| format!("password-file {}: {reason}", path.display()))
    });
    let [read, read_write] = [&entry.read, &entry.read_write].map(Option::as_deref);
    let has_role = entry.has_lists() || entry.keyspace.is_some();
    Ok(Rights {
        user: user.to_owned(),
        role: has_role.then(|| format!("{TENANT_ROLE_PREFIX}{user}")),
        keyspace: entry.keyspace.clone(),
        permissions: permissions(read.unwrap_or_default(), read_write.unwrap_or_default()),
        missing_list: match (read, read_write) {
            (None, None) => None,
            (None, _) => Some(Type::Read),
            (_, None) => Some(Type::Readwrite),
            _ => None,
        },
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

//! Keeps a salvaged state closed if it was closed, and gives its operator a way in.

use std::io::Write as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use etcd_proto::authpb::User;
use etcd_recovery::{Access, AuthState, Options};
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;

use super::DamageReport;
use super::table_rules::ROOT;
use crate::auth_tables::load_store;
use crate::import::password;
use crate::{Error, files};

const ENABLED: &[u8] = b"authEnabled";
/// Stands in for the hash of root's lost password. No password matches it.
const LOST_PASSWORD: &[u8] = b"lost";
const PASSWORD_BYTES: usize = 18;
const LOST: &str = "the damage hides whether authentication was on, so nothing was saved: give \
    --auth=on or --auth=off. It was on only if somebody has run `etcdctl auth enable`, which Kubernetes does not";
const OPENED: &str = "AUTHENTICATION IS OFF in this snapshot, but was on: anybody can read and write after a restore";
const HAS_KEYSPACES: &str = "the data have keyspaces, whose users would find an empty store without \
    authentication, so nothing was saved: give --auth=on";

/// Whether a salvaged snapshot has authentication on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authentication {
    /// As the member had it.
    Unchanged,
    /// On.
    On,
    /// Off, so that anybody can read and write.
    Off,
}

pub(super) fn is_on(storage: &Storage) -> Result<bool, Error> {
    Ok(storage.get(Table::Auth, ENABLED)?.is_some_and(|row| row[..] == [1]))
}

/// Whether the state says that it is on or off. One that never had it on has no such row.
pub(super) fn has_row(storage: &Storage) -> Result<bool, Error> {
    Ok(storage.get(Table::Auth, ENABLED)?.is_some())
}

pub(super) fn has_root(storage: &Storage) -> Result<bool, Error> {
    Ok(root(storage)?.is_some())
}

/// Sets it as wanted, unless that may open access unasked. Returns a sentence if it is known to have been closed.
pub(super) fn decide(
    storage: &Storage,
    wanted: Authentication,
    report: &DamageReport,
    data_dir: &Path,
) -> Result<Option<String>, Error> {
    let found = report.copy.auth;
    set(storage, wanted)?;
    if !is_on(storage)? && load_store(storage)?.has_keyspaces() {
        return Err(Error::data(data_dir, HAS_KEYSPACES));
    }
    let salvaged = AuthState { is_enabled: is_on(storage)?, ..found };
    let before =
        AuthState { is_enabled: found.is_enabled || report.is_authentication_lost, ..found };
    let options = Options { wants_old_users: wanted == Authentication::Off, ..Options::default() };
    match Access::decide(salvaged, before, &options) {
        Access::Kept => Ok(None),
        Access::Opened => Ok(found.is_enabled.then(|| OPENED.to_owned())),
        Access::Refused => Err(Error::data(data_dir, LOST)),
    }
}

pub(super) fn set(storage: &Storage, wanted: Authentication) -> Result<(), Error> {
    let wants_on = wanted == Authentication::On;
    if wanted == Authentication::Unchanged || is_on(storage)? == wants_on {
        return Ok(());
    }
    put(storage, Table::Auth, ENABLED, &[u8::from(wants_on)])
}

/// If authentication is on, gives the state the user root with the role root, without which nobody could manage it.
pub(super) fn restore_root(storage: &Storage) -> Result<(), Error> {
    let lost = || User { name: ROOT.into(), password: LOST_PASSWORD.into(), ..User::default() };
    let mut user = root(storage)?.unwrap_or_else(lost);
    if !is_on(storage)? || user.roles.iter().any(|role| role == ROOT) {
        return Ok(());
    }
    user.roles.push(ROOT.to_owned());
    user.roles.sort();
    put(storage, Table::AuthUsers, ROOT.as_bytes(), &user.encode_to_vec())
}

/// Replaces a lost password of root, and returns a sentence that says where the new one is. That is a private file
/// beside the snapshot, since the output may go to a log.
pub(super) fn give_root_a_password(
    storage: &Storage,
    snapshot: &Path,
) -> Result<Option<String>, Error> {
    restore_root(storage)?;
    let Some(user) = root(storage)?.filter(|it| it.password == LOST_PASSWORD) else {
        return Ok(None);
    };
    let path = files::with_suffix(snapshot, ".password");
    let mut random = [0; PASSWORD_BYTES];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| Error::data(&path, "no random bytes for it"))?;
    let password = URL_SAFE_NO_PAD.encode(random);
    let hash = password::hash(&password, ROOT, 0).map_err(|reason| Error::data(&path, reason))?;
    let mut file =
        tempfile::NamedTempFile::new_in(files::parent(&path)).map_err(Error::io(&path))?;
    writeln!(file, "{password}")
        .and_then(|()| file.as_file().sync_all())
        .map_err(Error::io(&path))?;
    file.persist(&path).map_err(|failed| Error::io(&path)(failed.error))?;
    let user = User { password: hash.into(), ..user };
    put(storage, Table::AuthUsers, ROOT.as_bytes(), &user.encode_to_vec())?;
    Ok(Some(format!(
        "the user root was lost, and is added again with the password in {}",
        path.display()
    )))
}

fn root(storage: &Storage) -> Result<Option<User>, Error> {
    Ok(storage.get(Table::AuthUsers, ROOT.as_bytes())?.and_then(|row| User::decode(row).ok()))
}

fn put(storage: &Storage, table: Table, key: &[u8], value: &[u8]) -> Result<(), Error> {
    let mut batch = Batch::new();
    batch.put(table, key, value);
    Ok(storage.commit(batch)?)
}

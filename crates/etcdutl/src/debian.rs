//! Keeps a member's settings when this server's package takes the place of Debian's `etcd-server`, or the reverse.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use etcd_cli::Failure;
use etcd_input::{MAX_FILE_BYTES, read_file};

use crate::settings::unit::Unit;

/// Both packages have their unit here.
const UNIT_FILES: [&str; 2] =
    ["/lib/systemd/system/etcd.service", "/usr/lib/systemd/system/etcd.service"];
const PACKAGE: &str = "etcd-rust";
const DEBIANS_PACKAGE: &str = "etcd-server";
/// Has the data directory that a preflight has found under Debian's package. Without it, the package's postinst holds
/// the first start.
const CONFIRMATION: &str = "/run/etcd-preflight";
/// Only this package's unit reads these.
const OWN_FILES: [&str; 2] = ["/etc/etcd/etcd.conf", "/etc/etcd/backup.env"];
/// Both units read this one, and it overrides the others.
const SHARED_FILE: &str = "/etc/default/etcd";

/// Installs etcd. Without the option, dpkg would offer to replace the member's settings.
pub(crate) const INSTALL_ETCD: &str =
    "apt-get install -o Dpkg::Options::=--force-confold etcd-server etcd-client";

/// Whether this server's package is installed.
pub(crate) fn has_package() -> bool {
    unit_package().as_deref() == Some(PACKAGE)
}

/// Checks that the installation of this server's package changes no setting. `None` if it leaves the unit as it is.
pub(crate) fn check_installation(unit: &Unit) -> Option<Result<String, String>> {
    let package = unit_package().filter(|it| it != PACKAGE)?;
    if !is_packaged(unit) {
        return check_own_unit(unit).map(Err);
    }
    let file = unit.file.display();
    let reason = if package.is_empty() || dpkg(&["--verify", &package])?.contains("/etcd.service") {
        format!("it would replace {file}, which is not as Debian ships it")
    } else if !unit.reads_first(SHARED_FILE) {
        "a drop-in clears EnvironmentFile=, where it has the name and the data directory".to_owned()
    } else if unit.variables.get("DAEMON_ARGS").is_some_and(|it| !it.trim().is_empty()) {
        "its unit does not pass DAEMON_ARGS".to_owned()
    } else {
        match changed_variables(unit) {
            Ok(names) if names.is_empty() => return Some(Ok("it changes no setting".to_owned())),
            Ok(names) => {
                format!("with the files in /etc/etcd, it would change {}", names.join(", "))
            }
            Err(failure) => return Some(Err(failure.message)),
        }
    };
    Some(Err(format!(
        "{reason}. To keep your unit, run:\n  cp {file} /etc/systemd/system && systemctl daemon-reload"
    )))
}

/// Tells the package's postinst the data directory of a member that has passed all checks, or with `None` that it has
/// not. Does nothing once Debian's package is gone, since the edits of its unit have gone with it.
pub(crate) fn confirm(unit: &Unit, data_dir: Option<&Path>) -> io::Result<()> {
    if !unit.file.ends_with("etcd.service") || unit_package().as_deref() != Some(DEBIANS_PACKAGE) {
        return Ok(());
    }
    fs::write(CONFIRMATION, data_dir.map(|it| it.display().to_string()).unwrap_or_default())
}

/// The package leaves such a unit alone, but may bring a file that the unit reads. Returns what to do about that.
fn check_own_unit(unit: &Unit) -> Option<String> {
    let (settings, file) = (OWN_FILES[0], unit.file.display());
    (unit.reads(settings) && !Path::new(settings).exists()).then(|| {
        format!(
            "it would create {settings}, which sets the data directory. Remove \
             EnvironmentFile=-{settings} from {file} or its drop-in, and run `systemctl daemon-reload`"
        )
    })
}

fn changed_variables(unit: &Unit) -> Result<Vec<String>, Failure> {
    let mut after = variables(&OWN_FILES)?;
    // The package writes the defaults of Debian's unit only into a new file.
    if Path::new(OWN_FILES[0]).exists() {
        let host = read("/proc/sys/kernel/hostname")?;
        for (name, default) in
            [("ETCD_NAME", host.trim()), ("ETCD_DATA_DIR", "/var/lib/etcd/default")]
        {
            if unit.variables.get(name).is_some_and(|value| value == default) {
                after.entry(name.to_owned()).or_default();
            }
        }
    }
    // etcd has no backup whose settings could change.
    after.retain(|name, _| name.starts_with("ETCD_") && !name.starts_with("ETCD_BACKUP_"));
    after.retain(|name, value| !unit.is_in_files(name) && unit.variables.get(name) != Some(value));
    Ok(after.into_keys().collect())
}

/// Copies the settings that Debian's unit would miss to the file that it reads. That changes none of this server's.
/// Returns a line about it, if there were any.
pub(crate) fn hand_settings_over(unit: &Unit, member_name: &str) -> Result<String, Failure> {
    if !is_packaged(unit) || !has_package() {
        return Ok(String::new());
    }
    let mut missing = variables(&OWN_FILES[..1])?;
    // Debian's unit would name the member after its host.
    if member_name == "default" && !unit.variables.contains_key("ETCD_NAME") {
        missing.insert("ETCD_NAME".to_owned(), member_name.to_owned());
    }
    let present = variables(&[SHARED_FILE])?;
    missing.retain(|name, _| !present.contains_key(name) && !name.starts_with("ETCD_BACKUP_"));
    if missing.is_empty() {
        return Ok(String::new());
    }
    let mut text =
        format!("{}\n# Copied from {} by etcdutl rollback.\n", read(SHARED_FILE)?, OWN_FILES[0]);
    for (name, value) in missing {
        text += &format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\""));
    }
    replace_shared_file(&text)
        .map_err(|error| Failure::io("write", Path::new(SHARED_FILE), &error))?;
    Ok(format!("The settings of {} are now in {SHARED_FILE}, which overrides it\n", OWN_FILES[0]))
}

/// The new file is as private as the two whose settings it has.
fn replace_shared_file(text: &str) -> io::Result<()> {
    let sources = [SHARED_FILE, OWN_FILES[0]].into_iter().flat_map(fs::metadata);
    let mode = sources.fold(0o644, |mode, file| mode & file.permissions().mode());
    let path = fs::canonicalize(SHARED_FILE).unwrap_or_else(|_| SHARED_FILE.into());
    let unfinished = path.with_extension("rollback.tmp");
    let mut file = File::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()?;
    fs::rename(unfinished, &path)?;
    File::open(path.with_file_name(""))?.sync_all()
}

fn is_packaged(unit: &Unit) -> bool {
    UNIT_FILES.iter().any(|file| unit.file == Path::new(file))
}

/// The package that has the unit; empty if none has, and `None` without dpkg.
fn unit_package() -> Option<String> {
    Some(dpkg(&["--search", UNIT_FILES[0], UNIT_FILES[1]])?.split(':').next()?.to_owned())
}

fn dpkg(arguments: &[&str]) -> Option<String> {
    let output = Command::new("dpkg").args(arguments).output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn variables(files: &[&str]) -> Result<BTreeMap<String, String>, Failure> {
    let texts = files.iter().map(|file| read(file)).collect::<Result<Vec<_>, _>>()?;
    Ok(texts.iter().flat_map(|text| etcd_config::variables_of_environment_file(text)).collect())
}

/// A missing file is empty.
fn read(path: &str) -> Result<String, Failure> {
    match read_file(path, MAX_FILE_BYTES) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(Failure::io("open", Path::new(path), &error)),
    }
}

//! etcd 3.4 and promtool, unpacked from the distribution's packages. Installing them would start a service.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::programs::golang::target_folder;

/// Needs no root. If the package lists of apt are missing or old, it downloads a private copy.
const UNPACK: &str = r#"
apt-get download "$1" || {
    mkdir -p lists/partial
    printf 'Dir::State::lists "%s/lists"; Dir::Cache "%s";\n' "$PWD" "$PWD" > apt.conf
    apt-get -c apt.conf update || true
    apt-get -c apt.conf download "$1"
}
dpkg-deb --extract "$1"_"$2"*.deb .
"#;

/// Returns the path of a program of etcd 3.4, which is unpacked into the target directory once.
pub(crate) fn unpack(package: &str, name: &str) -> PathBuf {
    unpack_to("etcdctl/3.4", package, "3.4.", name).unwrap_or_else(|error| panic!("{error}"))
}

/// Later distributions have it in a package of its own.
pub(crate) fn promtool() -> PathBuf {
    let from = |package| unpack_to("promtool", package, "", "promtool");
    from("prometheus").or_else(|_| from("promtool")).unwrap_or_else(|error| panic!("{error}"))
}

/// The package's version must begin with `version`.
fn unpack_to(folder: &str, package: &str, version: &str, name: &str) -> Result<PathBuf, String> {
    let directory = target_folder().join(folder);
    let program = directory.join(name);
    if program.is_file() {
        return Ok(program);
    }
    fs::create_dir_all(&directory).expect("the target directory can be written");
    let scratch = tempfile::tempdir_in(&directory).expect("a temporary directory");
    let mut shell = Command::new("sh");
    let output = shell.args(["-ec", UNPACK, "sh", package, version]).current_dir(&scratch).output();
    let reason = String::from_utf8_lossy(&output.expect("sh runs").stderr).into_owned();
    fs::rename(scratch.path().join("usr/bin").join(name), &program).map_err(|_| {
        format!(
            "this system offers no {package} {version}*; copy {name} to {}\n{reason}",
            program.display()
        )
    })?;
    Ok(program)
}

//! Programs from the packages of Debian 12, the last release with etcd 3.4. They are only unpacked,
//! since installing them would start a service.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::programs::golang::target_folder;
use crate::tier::Tier;

/// Needs no root. If the machine's own sources lack the release, apt gets private sources and
/// lists: those of Debian's mirrors, and then those of its archive.
const UNPACK: &str = r#"
mkdir -p lists/partial
for setting in Etc::SourceList=sources.list Etc::SourceParts=none State::lists=lists Cache=.; do
    echo "Dir::${setting%=*} \"$PWD/${setting#*=}\";"
done > apt.conf
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
apt-get download "$1/bookworm" || for host in deb.debian.org archive.debian.org; do
    echo "deb [signed-by=$keyring] http://$host/debian bookworm main" > sources.list
    apt-get -c apt.conf update || true
    apt-get -c apt.conf download "$1/bookworm" && break
done
dpkg-deb --extract "$1"_*.deb .
"#;

/// Returns the path of a package's program, which is unpacked once into this folder of the target
/// directory.
pub(crate) fn unpack(package: &str, name: &str, folder: &str) -> PathBuf {
    Tier::Extended.require(&format!("Debian's {name}"));
    let directory = target_folder().join(folder);
    let program = directory.join(name);
    if program.is_file() {
        return program;
    }
    fs::create_dir_all(&directory).expect("the target directory can be written");
    let scratch = tempfile::tempdir_in(&directory).expect("a temporary directory");
    let output =
        Command::new("sh").args(["-ec", UNPACK, "sh", package]).current_dir(&scratch).output();
    let reason = String::from_utf8_lossy(&output.expect("sh runs").stderr).into_owned();
    assert!(
        fs::rename(scratch.path().join("usr/bin").join(name), &program).is_ok(),
        "Debian 12's package {package} cannot be fetched; copy its {name} to {}\n{reason}",
        program.display()
    );
    program
}

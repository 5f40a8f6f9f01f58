//! etcd 3.4, unpacked from the distribution's packages. Installing them would start a service.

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
dpkg-deb --extract "$1"_3.4.*.deb .
"#;

/// Returns the path of a package's program, which is unpacked into the target directory once.
pub(crate) fn unpack(package: &str, name: &str) -> PathBuf {
    let directory = target_folder().join("etcdctl/3.4");
    let program = directory.join(name);
    if program.is_file() {
        return program;
    }
    fs::create_dir_all(&directory).expect("the target directory can be written");
    let scratch = tempfile::tempdir_in(&directory).expect("a temporary directory");
    let mut shell = Command::new("sh");
    let output = shell.args(["-ec", UNPACK, "sh", package]).current_dir(&scratch).output();
    let output = output.expect("sh runs");
    assert!(
        output.status.success(),
        "this system offers no {package} 3.4; copy {name} 3.4 to {}\n{}",
        program.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    fs::rename(scratch.path().join("usr/bin").join(name), &program).expect("the package has it");
    program
}

//! Programs from the packages of Debian 12, the last release with etcd 3.4. They are only unpacked,
//! since installing them would start a service.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::programs::golang::target_folder;
use crate::tier::Tier;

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
    let output = Command::new("sh")
        .args(["-ec", xtask_launcher::UNPACK_DEBIAN, "sh", package])
        .current_dir(&scratch)
        .output();
    let reason = String::from_utf8_lossy(&output.expect("sh runs").stderr).into_owned();
    assert!(
        fs::rename(scratch.path().join("usr/bin").join(name), &program).is_ok(),
        "Debian 12's package {package} cannot be fetched; copy its {name} to {}\n{reason}",
        program.display()
    );
    program
}

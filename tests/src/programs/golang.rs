//! Programs that the tests build from Go modules, each once, into the target directory.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::SystemTime;

use crate::process::profile_directory;
use crate::tier::Tier;

/// Builds a package as `target/etcdctl/NAME`, unless that file exists. A local package of
/// `tests/go`, whose path starts with `./`, is rebuilt when its source is newer.
///
/// # Panics
///
/// When Go is not installed or cannot build it.
pub fn build(package: &str, name: &str) -> PathBuf {
    build_in(".", package, name)
}

/// Like [`build`], but uses the Go module in the directory `tests/go/MODULE`.
///
/// # Panics
///
/// When Go is not installed or cannot build it.
pub fn build_in(module: &str, package: &str, name: &str) -> PathBuf {
    Tier::Extended.require(name);
    // The threads of a process would write the same unfinished file.
    static BUILDING: Mutex<()> = Mutex::new(());
    let _building = BUILDING.lock();
    let directory = target_folder().join("etcdctl");
    let program = directory.join(name);
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("go").join(module);
    let source = module.join(package).join("main.go");
    if modified_at(&program)
        .is_some_and(|built| modified_at(&source).is_none_or(|time| time < built))
    {
        return program;
    }
    std::fs::create_dir_all(&directory).expect("the target directory can be written");
    let unfinished = program.with_extension(std::process::id().to_string());
    let output = Command::new("go")
        .current_dir(module)
        .env("PATH", xtask_launcher::go::search_path().expect("a directory for the cache"))
        .env("GOTOOLCHAIN", xtask_launcher::go::ETCD_TOOLCHAIN)
        .env("GOFLAGS", "-mod=mod")
        .arg("build")
        .arg("-o")
        .arg(&unfinished)
        .arg(package)
        .output()
        .unwrap_or_else(|error| panic!("cannot run Go to build {name}: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} cannot be built: {errors}");
    // Two test processes may build at once. The rename ensures that the file is complete.
    std::fs::rename(&unfinished, &program).expect("both are in one directory");
    program
}

fn modified_at(file: &Path) -> Option<SystemTime> {
    file.metadata().ok()?.modified().ok()
}

/// Cargo's target directory.
///
/// # Panics
///
/// When the running program is not below one.
pub fn target_folder() -> PathBuf {
    profile_directory().parent().expect("a profile has a target directory").to_path_buf()
}

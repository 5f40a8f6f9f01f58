//! Compiles the libraries that tests preload into programs.

use std::path::Path;
use std::process::Command;

/// Compiles a file of C with these further flags.
///
/// # Panics
///
/// When there is no C compiler, or `tiers.yaml` does not mark the test. Static programs ignore the library, so a run
/// on them has to leave the test out.
#[track_caller]
pub fn compile(source: &Path, library: &Path, flags: &[&str]) {
    compile_all(&[source], library, flags);
}

/// Like [`compile`], for a library of several files.
#[track_caller]
pub(crate) fn compile_all(sources: &[impl AsRef<Path>], library: &Path, flags: &[&str]) {
    assert!(
        !std::env::var("ETCD_TEST_PRELOADS").is_ok_and(|it| it == "false"),
        "this test preloads a library: list it under `preloads` in tests/tiers.yaml"
    );
    let mut compiler = Command::new("cc");
    compiler.args(flags).args(["-shared", "-fPIC", "-o"]).arg(library);
    compiler.args(sources.iter().map(AsRef::as_ref));
    let status = compiler.status().expect("cc is installed, which the build needs too");
    assert!(status.success(), "{} does not compile", library.display());
}

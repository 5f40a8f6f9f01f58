//! A tool or library that a command needs, and how to tell that the machine has it.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A required tool or library, and its Debian and Ubuntu package.
#[derive(Clone, Copy)]
pub(crate) struct Prerequisite {
    pub(crate) kind: Kind,
    pub(crate) package: &'static str,
    /// Completes the sentence "needed …".
    pub(crate) purpose: &'static str,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// A program on the search path.
    Program(&'static str),
    /// A file with this absolute path.
    File(&'static str),
    /// The shared library that bindgen loads, with the compiler's own headers.
    Libclang,
    /// Python's `venv` support, which Debian packages separately.
    PythonVenv,
}

impl Prerequisite {
    pub(crate) fn is_installed(&self) -> bool {
        match self.kind {
            Kind::Program(name) => has_program(name),
            Kind::File(path) => Path::new(path).is_file(),
            Kind::PythonVenv => {
                let import =
                    Command::new("python3").args(["-c", "import ensurepip, venv"]).output();
                import.is_ok_and(|output| output.status.success())
            }
            Kind::Libclang => {
                let directories = libclang_directories();
                let overridden = ["LIBCLANG_PATH", "BINDGEN_EXTRA_CLANG_ARGS"]
                    .iter()
                    .any(|variable| std::env::var_os(variable).is_some());
                directories.iter().any(|directory| has_libclang(directory))
                    && (overridden
                        || directories.iter().any(|directory| has_clang_headers(directory)))
            }
        }
    }
}

pub(crate) fn has_program(name: &str) -> bool {
    find_program(name, &std::env::var_os("PATH").unwrap_or_default()).is_some()
}

fn find_program(name: &str, path: &OsStr) -> Option<PathBuf> {
    // `ip` is in the sbin directories, which are not on every user's `PATH`.
    std::env::split_paths(path)
        .chain([PathBuf::from("/usr/sbin"), PathBuf::from("/sbin")])
        .map(|directory| directory.join(name))
        .find(|file| {
            let metadata = fs::metadata(file);
            metadata.is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
        })
}

/// Where bindgen looks for libclang.
fn libclang_directories() -> Vec<PathBuf> {
    if let Some(directory) = std::env::var_os("LIBCLANG_PATH") {
        return vec![directory.into()];
    }
    let mut directories: Vec<PathBuf> =
        ["/usr/lib64", "/usr/lib", "/usr/local/lib"].iter().map(PathBuf::from).collect();
    for entry in fs::read_dir("/usr/lib").into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("llvm") {
            directories.push(entry.path().join("lib"));
        } else if name.ends_with("-linux-gnu") {
            directories.push(entry.path());
        }
    }
    directories
}

/// Whether the directory has a library that bindgen accepts: `libclang.so` or `libclang-14.so.1`,
/// but not the C++ interface `libclang-cpp.so`.
fn has_libclang(directory: &Path) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        let named = name.starts_with("libclang.so") || name.starts_with("libclang-");
        named && name.contains(".so") && !name.starts_with("libclang-cpp")
    })
}

/// Whether the compiler's own headers are here, as `clang/14/include/stddef.h`. Some packages of
/// the library come without them.
fn has_clang_headers(directory: &Path) -> bool {
    let versions = fs::read_dir(directory.join("clang")).into_iter().flatten().flatten();
    versions.into_iter().any(|version| version.path().join("include/stddef.h").is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_found_only_when_it_can_run() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("some-tool");
        fs::write(&file, "").unwrap();
        let path = directory.path().as_os_str();
        assert_eq!(find_program("some-tool", path), None);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(find_program("some-tool", path), Some(file));
        assert_eq!(find_program("another-tool", path), None);
    }

    #[test]
    fn libclang_is_not_taken_for_its_cpp_interface() {
        let check = |name: &str| {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join(name), "").unwrap();
            has_libclang(directory.path())
        };
        assert!(check("libclang.so"));
        assert!(check("libclang-14.so.1"));
        assert!(!check("libclang-cpp.so.14"));
        assert!(!check("libclang-14.a"));
    }

    #[test]
    fn headers_are_found_below_any_version() {
        let directory = tempfile::tempdir().unwrap();
        let include = directory.path().join("clang/14.0.6/include");
        fs::create_dir_all(&include).unwrap();
        assert!(!has_clang_headers(directory.path()));
        fs::write(include.join("stddef.h"), "").unwrap();
        assert!(has_clang_headers(directory.path()));
    }
}

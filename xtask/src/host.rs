//! The system packages that the commands need. Missing ones are installed with apt-get where that
//! is permitted, and reported otherwise.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// A required tool or library, and its Debian and Ubuntu package.
pub(crate) struct Prerequisite {
    kind: Kind,
    package: &'static str,
    /// Completes the sentence "needed …".
    purpose: &'static str,
}

enum Kind {
    /// A program on the search path.
    Program(&'static str),
    /// The shared library that bindgen loads, with the compiler's own headers.
    Libclang,
    /// Python's `venv` support, which Debian packages separately.
    PythonVenv,
}

/// Needed to build the server.
pub(crate) const BUILD: &[Prerequisite] = &[
    Prerequisite { kind: Kind::Program("g++"), package: "g++", purpose: "to compile RocksDB" },
    Prerequisite { kind: Kind::Program("make"), package: "make", purpose: "to build jemalloc" },
    Prerequisite {
        kind: Kind::Libclang,
        package: "libclang-dev",
        purpose: "to read RocksDB's header",
    },
];

/// Needed to run the tests.
pub(crate) const TESTS: &[Prerequisite] = &[
    Prerequisite { kind: Kind::Program("script"), package: "bsdutils", purpose: "as a terminal" },
    Prerequisite { kind: Kind::Program("curl"), package: "curl", purpose: "as an HTTP client" },
    Prerequisite {
        kind: Kind::Program("ip"),
        package: "iproute2",
        purpose: "for network namespaces",
    },
    Prerequisite {
        kind: Kind::Program("mkfs.ext4"),
        package: "e2fsprogs",
        purpose: "for small disks",
    },
    Prerequisite {
        kind: Kind::Program("openssl"),
        package: "openssl",
        purpose: "to make certificates",
    },
    Prerequisite { kind: Kind::Program("go"), package: "golang-go", purpose: "to build etcd" },
];

/// Needed to run the test suites of third-party clients.
pub(crate) const SUITES: &[Prerequisite] = &[
    Prerequisite {
        kind: Kind::Program("etcdctl"),
        package: "etcd-client",
        purpose: "to prepare servers, and for a suite's own use",
    },
    Prerequisite {
        kind: Kind::Program("ip"),
        package: "iproute2",
        purpose: "for network namespaces",
    },
    Prerequisite {
        kind: Kind::Program("protoc"),
        package: "protobuf-compiler",
        purpose: "to build the crate etcd-client",
    },
    Prerequisite {
        kind: Kind::Program("python3"),
        package: "python3-venv",
        purpose: "for etcd3's tests",
    },
];

/// Needed by `deploy-check`.
pub(crate) const DEPLOY: &[Prerequisite] = &[
    Prerequisite {
        kind: Kind::Program("ip"),
        package: "iproute2",
        purpose: "for network namespaces",
    },
    Prerequisite { kind: Kind::Program("curl"), package: "curl", purpose: "to run HTTP probes" },
    Prerequisite {
        kind: Kind::Program("go"),
        package: "golang-go",
        purpose: "to fetch tools and schemas",
    },
    Prerequisite {
        kind: Kind::PythonVenv,
        package: "python3-venv",
        purpose: "to check manifests against Kubernetes' schemas",
    },
];

/// Needed by `codegen`.
pub(crate) const CODEGEN: &[Prerequisite] = &[Prerequisite {
    kind: Kind::Program("curl"),
    package: "curl",
    purpose: "to read the metrics",
}];

/// Needed by `manual-check`.
pub(crate) const MANUAL: &[Prerequisite] = &[
    Prerequisite { kind: Kind::Program("ip"), package: "iproute2", purpose: "for the hosts" },
    Prerequisite { kind: Kind::Program("curl"), package: "curl", purpose: "to run HTTP probes" },
    Prerequisite { kind: Kind::Program("openssl"), package: "openssl", purpose: "for TLS" },
    Prerequisite { kind: Kind::Program("jq"), package: "jq", purpose: "to read responses" },
    Prerequisite { kind: Kind::Program("go"), package: "golang-go", purpose: "for etcd's etcdutl" },
];

/// Also needed by `deploy-check --control-plane`.
pub(crate) const CONTROL_PLANE: &[Prerequisite] = &[
    Prerequisite { kind: Kind::Program("jq"), package: "jq", purpose: "to read resources" },
    Prerequisite {
        kind: Kind::Program("openssl"),
        package: "openssl",
        purpose: "to issue certificates",
    },
    Prerequisite {
        kind: Kind::Program("systemd-sysusers"),
        package: "systemd",
        purpose: "to create the unit's user",
    },
];

/// Needed by `dist`.
pub(crate) const DIST: &[Prerequisite] = &[
    Prerequisite { kind: Kind::Program("g++"), package: "g++", purpose: "for its libraries" },
    Prerequisite { kind: Kind::Program("dpkg-deb"), package: "dpkg", purpose: "to make a package" },
    Prerequisite {
        kind: Kind::Program("update-ca-certificates"),
        package: "ca-certificates",
        purpose: "for the image",
    },
];

/// Needed by `dist-check`.
pub(crate) const DIST_CHECK: &[Prerequisite] = &[
    Prerequisite {
        kind: Kind::Program("ip"),
        package: "iproute2",
        purpose: "for network namespaces",
    },
    Prerequisite {
        kind: Kind::Program("debootstrap"),
        package: "debootstrap",
        purpose: "for a fresh Debian",
    },
    Prerequisite { kind: Kind::Program("umoci"), package: "umoci", purpose: "to unpack the image" },
    Prerequisite { kind: Kind::Program("skopeo"), package: "skopeo", purpose: "to copy the image" },
    Prerequisite { kind: Kind::Program("zsh"), package: "zsh", purpose: "to try completions" },
    Prerequisite { kind: Kind::Program("fish"), package: "fish", purpose: "to try completions" },
    Prerequisite {
        kind: Kind::Program("systemd-sysusers"),
        package: "systemd",
        purpose: "to install the package",
    },
];

/// Needed by `profile`.
pub(crate) const PROFILE: &[Prerequisite] = &[Prerequisite {
    kind: Kind::Program("perf"),
    package: "linux-perf",
    purpose: "to profile the server",
}];

/// Installs what is missing, or fails and names it.
pub(crate) fn provide(prerequisites: &[Prerequisite]) -> Result<()> {
    let missing: Vec<_> =
        prerequisites.iter().filter(|prerequisite| !prerequisite.kind.is_installed()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    for prerequisite in &missing {
        say!("Missing: {} ({})", prerequisite.package, prerequisite.purpose);
    }
    let packages: Vec<_> = missing.iter().map(|prerequisite| prerequisite.package).collect();
    match Installer::find() {
        Some(installer) => installer.install(&packages)?,
        None => bail!("{}", advice(&packages)),
    }
    match missing.iter().find(|prerequisite| !prerequisite.kind.is_installed()) {
        Some(prerequisite) => {
            bail!("{} is installed, but its files were not found", prerequisite.package)
        }
        None => Ok(()),
    }
}

fn advice(packages: &[&str]) -> String {
    format!(
        "install these packages and try again: {list}\n\
         On Debian or Ubuntu: sudo apt-get install {list}\n\
         Elsewhere they may have other names.",
        list = packages.join(" ")
    )
}

impl Kind {
    fn is_installed(&self) -> bool {
        match self {
            Kind::Program(name) => {
                find_program(name, std::env::var_os("PATH").as_deref()).is_some()
            }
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

fn find_program(name: &str, path: Option<&OsStr>) -> Option<PathBuf> {
    // `ip` is in the sbin directories, which are not on every user's `PATH`.
    let directories = path.into_iter().flat_map(std::env::split_paths);
    directories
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

/// Runs apt-get as root.
struct Installer {
    /// `sudo -n`, or nothing for root.
    prefix: &'static [&'static str],
}

impl Installer {
    fn find() -> Option<Installer> {
        let path = std::env::var_os("PATH");
        find_program("apt-get", path.as_deref())?;
        if rustix::process::geteuid().is_root() {
            return Some(Installer { prefix: &[] });
        }
        find_program("sudo", path.as_deref())?;
        let installer = Installer { prefix: &["sudo", "-n"] };
        let passwordless = installer.command("true").stderr(Stdio::null()).status();
        passwordless.is_ok_and(|status| status.success()).then_some(installer)
    }

    fn command(&self, program: &str) -> Command {
        let mut arguments = self.prefix.iter().copied().chain([program]);
        let mut command = Command::new(arguments.next().expect("at least the program is there"));
        command.args(arguments);
        command
    }

    fn install(&self, packages: &[&str]) -> Result<()> {
        say!("Installing {}", packages.join(" "));

        // A fresh machine has no package lists.
        if let Err(error) = self.apt(&["update", "-qq"]) {
            say!("{error:#}; continuing with the existing package lists");
        }
        let arguments = ["install", "-y", "-qq", "--no-install-recommends"];
        let policy = Policy::forbid_services(self)?;
        let result = self.apt(&[&arguments, packages].concat());
        policy.restore(self)?;
        result
    }

    fn apt(&self, arguments: &[&str]) -> Result<()> {
        // Sets the variables with `env`, because sudo drops the caller's environment.
        let fixed = ["DEBIAN_FRONTEND=noninteractive", "RUNLEVEL=1", "apt-get"];
        self.run("env", &[&fixed, arguments].concat())
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<()> {
        let status = self
            .command(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .status()
            .with_context(|| format!("running {program}"))?;
        if !status.success() {
            bail!("`{program} {}` failed: {status}", arguments.join(" "));
        }
        Ok(())
    }
}

const POLICY: &str = "/usr/sbin/policy-rc.d";

/// The `policy-rc.d` script, Debian's way to keep packages from starting services.
enum Policy {
    Temporary,
    /// The machine already has a script, which is left unchanged.
    Preexisting,
}

impl Policy {
    fn forbid_services(installer: &Installer) -> Result<Policy> {
        if Path::new(POLICY).exists() {
            return Ok(Policy::Preexisting);
        }
        let script = format!("printf '#!/bin/sh\\nexit 101\\n' > {POLICY} && chmod 755 {POLICY}");
        installer.run("sh", &["-c", &script])?;
        Ok(Policy::Temporary)
    }

    fn restore(self, installer: &Installer) -> Result<()> {
        match self {
            Policy::Temporary => installer.run("rm", &[POLICY]),
            Policy::Preexisting => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_found_only_when_it_can_run() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("some-tool");
        fs::write(&file, "").unwrap();
        let path = Some(directory.path().as_os_str());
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

    #[test]
    fn the_advice_names_every_package() {
        assert!(advice(&["g++", "make"]).contains("apt-get install g++ make"));
    }
}

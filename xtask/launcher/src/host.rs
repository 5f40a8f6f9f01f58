//! What each command of xtask needs on the machine. Missing packages are installed where that is
//! permitted, and reported otherwise.

use std::io;

use crate::apt::Apt;
use crate::go;
use crate::prerequisite::{Kind, Prerequisite};

/// What the README's two commands need. The first installs it all, so that the second needs no root.
const BASE: &[Prerequisite] = &[
    program("g++", "g++", "to compile RocksDB"),
    program("make", "make", "to build jemalloc"),
    Prerequisite {
        kind: Kind::Libclang,
        package: "libclang-dev",
        purpose: "to read RocksDB's header",
    },
    program("ip", "iproute2", "for the network namespaces of tests"),
];
const CURL: Prerequisite = program("curl", "curl", "as an HTTP client");
const GO_DOWNLOAD: &[Prerequisite] = &[CURL, program("unzip", "unzip", "to unpack Go")];
const CLUSTER_TESTS: &[Prerequisite] = &[
    CURL,
    program("script", "bsdutils", "as a terminal"),
    program("mkfs.ext4", "e2fsprogs", "for small disks"),
    program("openssl", "openssl", "to make certificates"),
    DEBIAN_KEYRING,
];
const DEBIAN_KEYRING: Prerequisite = Prerequisite {
    kind: Kind::File("/usr/share/keyrings/debian-archive-keyring.gpg"),
    package: "debian-archive-keyring",
    purpose: "to verify the programs that come from Debian 12",
};
const AUTHORITIES: Prerequisite =
    program("update-ca-certificates", "ca-certificates", "for the image");
const PYTHON: Prerequisite =
    Prerequisite { kind: Kind::PythonVenv, package: "python3-venv", purpose: "for Python's tools" };
const MANUAL: &[Prerequisite] = &[
    CURL,
    program("openssl", "openssl", "to make certificates"),
    program("jq", "jq", "to read responses"),
    DEBOOTSTRAP,
    DEBIAN_KEYRING,
    program("systemd-nspawn", "systemd-container", "to boot hosts"),
];
const NFT: Prerequisite =
    program("nft", "nftables", "for firewalls, and the Services of a Kubernetes node");
const NODE: &[Prerequisite] = &[AUTHORITIES, DEBIAN_KEYRING, NFT];
const QEMU: Prerequisite = program("qemu-x86_64", "qemu-user", "to emulate a plain processor");
const SYSUSERS: Prerequisite = program("systemd-sysusers", "systemd", "to create the unit's user");
const SUITES: &[Prerequisite] = &[
    PYTHON,
    program("etcdctl", "etcd-client", "to prepare servers, and for a suite's own use"),
    program("protoc", "protobuf-compiler", "to build the crate etcd-client"),
    Prerequisite {
        kind: Kind::File("/usr/include/google/protobuf/descriptor.proto"),
        package: "libprotobuf-dev",
        purpose: "for the types that etcd-client's protocol imports",
    },
];
const DIST: &[Prerequisite] = &[program("dpkg-deb", "dpkg", "to make a package"), AUTHORITIES];
const DEBOOTSTRAP: Prerequisite = program("debootstrap", "debootstrap", "for a fresh Debian");
const DIST_CHECK: &[Prerequisite] = &[
    SYSUSERS,
    program("umoci", "umoci", "to unpack the image"),
    program("skopeo", "skopeo", "to copy the image"),
    program("zsh", "zsh", "to try completions"),
    program("fish", "fish", "to try completions"),
];

/// The commands that need not even [`BASE`].
const WITHOUT_BUILD: &[&str] = &[
    "help",
    "tidy",
    "manual",
    "cluster-status",
    "cluster-kill",
    "cluster-restart",
    "cluster-down",
];

/// The commands that need Go. The words are a command's name, and flags that it has.
const GO_COMMANDS: &[&str] = &[
    "test --extended",
    "test --full",
    "test --check=drivers",
    "parity",
    "sweep",
    "upgrade",
    "figures",
    "suites",
    "manual-check",
    "deploy-check",
];

/// The packages that commands need beside [`BASE`]. Each part of `release` and `nightly` is a command of its own.
const PACKAGES: &[(&str, &[&[Prerequisite]])] = &[
    ("test --extended", &[CLUSTER_TESTS, MANUAL, NODE, &[PYTHON]]),
    ("test --full", &[CLUSTER_TESTS, MANUAL, NODE, SUITES, &[QEMU]]),
    ("parity", &[CLUSTER_TESTS]),
    ("sweep", &[CLUSTER_TESTS, &[NFT]]),
    ("figures", &[CLUSTER_TESTS]),
    ("torture", &[CLUSTER_TESTS]),
    ("upgrade", &[CLUSTER_TESTS, &[NFT]]),
    ("codegen", &[&[CURL]]),
    ("suites", &[SUITES]),
    ("manual-check", &[MANUAL]),
    ("deploy-check", &[&[CURL, PYTHON]]),
    ("deploy-check --control-plane", &[MANUAL, NODE]),
    ("dist", &[DIST]),
    ("dist-check", &[MANUAL, DIST_CHECK]),
    ("readme-check", &[&[DEBOOTSTRAP]]),
    ("profile", &[&[program("perf", "linux-perf", "to profile the server")]]),
];

const fn program(name: &'static str, package: &'static str, purpose: &'static str) -> Prerequisite {
    Prerequisite { kind: Kind::Program(name), package, purpose }
}

/// Installs what xtask needs when it has these arguments.
///
/// # Errors
///
/// When something is missing and cannot be installed. The error names it.
pub fn provide(arguments: &[&str]) -> io::Result<()> {
    let builds_nothing = arguments.first().is_none_or(|name| WITHOUT_BUILD.contains(name));
    if builds_nothing || arguments.iter().any(|it| ["--help", "-h"].contains(it)) {
        return Ok(());
    }
    let needs_go = GO_COMMANDS.iter().any(|command| is_command(arguments, command));
    let lacks_go = needs_go && !go::is_installed()?;
    let mut wanted = packages(arguments);
    if lacks_go {
        wanted.extend(GO_DOWNLOAD);
    }
    install_missing(wanted)?;
    if lacks_go { go::fetch() } else { Ok(()) }
}

fn packages(arguments: &[&str]) -> Vec<Prerequisite> {
    let rows = PACKAGES.iter().filter(|(command, _)| is_command(arguments, command));
    rows.flat_map(|(_, lists)| lists.concat()).chain(BASE.iter().copied()).collect()
}

fn is_command(arguments: &[&str], command: &str) -> bool {
    let mut words = command.split(' ');
    words.next() == arguments.first().copied() && words.all(|flag| arguments.contains(&flag))
}

fn install_missing(mut missing: Vec<Prerequisite>) -> io::Result<()> {
    missing.sort_by_key(|prerequisite| prerequisite.package);
    missing.dedup_by_key(|prerequisite| prerequisite.package);
    missing.retain(|prerequisite| !prerequisite.is_installed());
    if missing.is_empty() {
        return Ok(());
    }
    for prerequisite in &missing {
        say!("Missing: {} ({})", prerequisite.package, prerequisite.purpose);
    }
    let packages: Vec<_> = missing.iter().map(|prerequisite| prerequisite.package).collect();
    Apt::find().ok_or_else(|| io::Error::other(advice(&packages)))?.install(&packages)?;
    match missing.iter().find(|prerequisite| !prerequisite.is_installed()) {
        Some(Prerequisite { package, .. }) => {
            Err(io::Error::other(format!("{package} is installed, but its files were not found")))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn names(line: &str) -> Vec<&'static str> {
        packages(&Vec::from_iter(line.split(' '))).iter().map(|it| it.package).collect()
    }

    #[test]
    fn the_second_command_needs_only_what_the_first_has_installed() {
        assert_eq!(names("test"), names("cluster-up"));
        assert!(!GO_COMMANDS.iter().any(|command| is_command(&["test"], command)));
    }

    #[test]
    fn flags_add_packages_in_any_order_but_a_suite_is_no_command() {
        assert!(names("deploy-check --without-image --control-plane").contains(&"jq"));
        assert!(names("deploy-check --control-plane").contains(&"python3-venv"));
        assert!(!names("deploy-check").contains(&"jq"));
        assert_eq!(names("test --release"), names("test"));
        assert_eq!(names("test torture"), names("test"));
    }

    #[test]
    fn the_advice_names_every_package() {
        assert!(advice(&["g++", "make"]).contains("apt-get install g++ make"));
    }
}

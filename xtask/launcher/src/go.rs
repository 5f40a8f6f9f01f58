//! The Go toolchain that builds etcd for the comparisons. Where the machine's own is missing or too
//! old, as on Debian 12 and 13, a pinned one is fetched into the cache.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

use crate::cache;

/// etcd 3.7.5 is released with this Go. Go 1.27 accepts certificates that etcd refuses, so it only downloads this one.
pub const ETCD_TOOLCHAIN: &str = "go1.26.12";
/// The highest minor version that a module in `tests/go` requires.
const MIN_MINOR_VERSION: u32 = 27;
const PINNED_VERSION: &str = "1.27.5";
/// Rust's and Go's name of an architecture, and the SHA-256 of its toolchain.
const ARCHIVES: [(&str, &str, &str); 2] = [
    ("x86_64", "amd64", "4759eb3a2fe575e774414e1d470f4ba6306dabcd41721064d788ef09836a1476"),
    ("aarch64", "arm64", "925e6c32e83fc4081e5728484cfb43feefb530e39d38ee355a9753dba7d0993e"),
];
const DEFAULT_PROXY: &str = "https://proxy.golang.org";

/// Takes a URL, its checksum and a destination. A module cannot contain other modules, so the
/// toolchain's own `go.mod` files are packed as `_go.mod`.
const UNPACK: &str = r#"
work=$(mktemp -d "$3.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM
cd "$work"
curl --fail --silent --show-error --location --retry 3 --speed-time 60 --output go.zip "$1"
echo "$2  go.zip" | sha256sum --check --quiet
unzip -q go.zip
find . -name _go.mod -exec sh -c 'cp "$0" "${0%_go.mod}go.mod"' {} ';'
mv -T golang.org/toolchain@* "$3" || test -x "$3/bin/go"
"#;

/// Returns this process's search path, with the pinned toolchain's directory in front.
///
/// # Errors
///
/// When there is no cache directory, or its name has a colon.
pub fn search_path() -> io::Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = [pinned_root()?.join("bin")].into_iter().chain(env::split_paths(&path));
    env::join_paths(directories).map_err(io::Error::other)
}

/// Whether [`search_path`] has a Go that can build the modules.
pub(crate) fn is_installed() -> io::Result<bool> {
    let output = Command::new("go").arg("version").env("PATH", search_path()?).output();
    Ok(output.is_ok_and(|output| is_new_enough(&String::from_utf8_lossy(&output.stdout))))
}

/// Fetches the pinned toolchain from the module proxy, as Go itself does from version 1.21 on.
pub(crate) fn fetch() -> io::Result<()> {
    let advice = format!("Install Go 1.{MIN_MINOR_VERSION} or later, and try again");
    let Some((_, architecture, checksum)) = ARCHIVES.iter().find(|it| it.0 == env::consts::ARCH)
    else {
        return Err(io::Error::other(advice));
    };
    let proxies = env::var("GOPROXY").ok().filter(|it| !it.is_empty());
    let mut proxies = proxies.as_deref().unwrap_or(DEFAULT_PROXY).split([',', '|']);
    let Some(proxy) = proxies.find(|it| it.contains("://")) else {
        return Err(io::Error::other(format!("GOPROXY names no proxy. {advice}")));
    };
    let file = format!("v0.0.1-go{PINNED_VERSION}.linux-{architecture}.zip");
    let url = format!("{}/golang.org/toolchain/@v/{file}", proxy.trim_end_matches('/'));
    let root = pinned_root()?;
    say!("Fetching Go {PINNED_VERSION} into {}", root.display());
    fs::create_dir_all(cache::directory()?)?;
    let mut unpack = Command::new("sh");
    if !unpack.args(["-ec", UNPACK, "sh", &url, checksum]).arg(root).status()?.success() {
        return Err(io::Error::other(format!("Go could not be fetched. {advice}")));
    }
    Ok(())
}

fn pinned_root() -> io::Result<PathBuf> {
    Ok(cache::directory()?.join(format!("go-{PINNED_VERSION}")))
}

/// Takes the output of `go version`.
fn is_new_enough(output: &str) -> bool {
    let version = output.split_once("go1.").map_or("", |(_, version)| version);
    let minor = version.split(|character: char| !character.is_ascii_digit()).next();
    minor.and_then(|minor| minor.parse::<u32>().ok()) >= Some(MIN_MINOR_VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_versions_of_debian_are_too_old() {
        assert!(!is_new_enough("go version go1.19.8 linux/amd64"));
        assert!(!is_new_enough("go version go1.24.4 linux/amd64"));
        assert!(!is_new_enough("go version go1.9 linux/amd64"));
        assert!(!is_new_enough(""));
        assert!(is_new_enough("go version go1.27.0 linux/arm64"));
        assert!(is_new_enough(&format!("go version go{PINNED_VERSION} linux/amd64")));
    }

    #[test]
    fn the_least_version_is_that_of_the_suites() {
        let module = include_str!("../../../tests/go/suites/go.mod");
        assert!(module.contains(&format!("\ngo 1.{MIN_MINOR_VERSION}.0\n")));
    }
}

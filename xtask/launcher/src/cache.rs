//! The directory for what is built or fetched once for a machine, and shared by all checkouts.

use std::ffi::OsString;
use std::path::PathBuf;
use std::{env, io};

/// Returns the directory, which may not exist yet.
///
/// # Errors
///
/// When neither `XDG_CACHE_HOME` nor `HOME` is an absolute path.
pub fn directory() -> io::Result<PathBuf> {
    choose(env::var_os("XDG_CACHE_HOME"), env::var_os("HOME")).ok_or_else(|| {
        io::Error::other("neither HOME nor XDG_CACHE_HOME names a directory for the cache")
    })
}

fn choose(xdg: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    let usable = |value: Option<OsString>| value.map(PathBuf::from).filter(|it| it.is_absolute());
    Some(usable(xdg).or_else(|| Some(usable(home)?.join(".cache")))?.join("etcd-rust"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(xdg: Option<&str>, home: Option<&str>, expected: Option<&str>) {
        let found = choose(xdg.map(OsString::from), home.map(OsString::from));
        assert_eq!(found, expected.map(PathBuf::from));
    }

    #[test]
    fn the_cache_follows_xdg_then_home() {
        check(Some("/x"), Some("/h"), Some("/x/etcd-rust"));
        check(None, Some("/h"), Some("/h/.cache/etcd-rust"));
        check(Some(""), Some("/h"), Some("/h/.cache/etcd-rust"));
        check(None, None, None);
    }
}

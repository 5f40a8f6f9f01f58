//! File permissions. The files of a member contain values, password hashes and tokens.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use etcd_input::quote;

/// The permission bits of everybody but the owner.
const OTHERS: u32 = 0o077;

/// Logs etcd's warning if an existing directory or log file is accessible to others.
pub fn warn_if_not_private(path: &Path) {
    let Ok(metadata) = fs::metadata(path) else { return };
    let mode = metadata.permissions().mode();
    let (kind, recommended) = match () {
        () if metadata.is_dir() => ("directory", 0o700),
        () if metadata.is_file() => ("file", 0o600),
        // A terminal or a pipe stores nothing.
        () => return,
    };
    if mode & OTHERS != 0 {
        let letter = if metadata.is_dir() { 'd' } else { '-' };
        let path = quote(path.as_os_str().as_encoded_bytes());
        let error = format!(
            "{kind} {path} exist, but the permission is \"{letter}{}\". The recommended permission \
             is \"-{}\" to prevent possible unprivileged access to the data",
            format_mode(mode),
            format_mode(recommended),
        );
        tracing::warn!(error, "check file permission");
    }
}

/// The permissions as text, such as `rwxr-x---`.
fn format_mode(mode: u32) -> String {
    let is_set = |index: usize| mode >> (8 - index) & 1 == 1;
    let symbols = "rwxrwxrwx".chars().enumerate();
    symbols.map(|(index, letter)| if is_set(index) { letter } else { '-' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_formatted_as_by_ls() {
        assert_eq!(
            [0o750, 0o604, 0o7777].map(format_mode),
            ["rwxr-x---", "rw----r--", "rwxrwxrwx"]
        );
    }
}

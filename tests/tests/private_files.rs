//! Only the user that runs a member can read the files that it writes.

use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Signal};
use std::fs::{self, Permissions};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Lists a directory recursively, with the mode of each entry.
fn modes(directory: &Path) -> Vec<(PathBuf, u32)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let entry = entry.expect("an entry");
        // RocksDB may have replaced a file meanwhile.
        let Ok(metadata) = entry.metadata() else { continue };
        // The mode of a link means nothing.
        if metadata.is_symlink() {
            continue;
        }
        found.push((entry.path(), metadata.mode() & 0o777));
        if metadata.is_dir() {
            found.extend(modes(&entry.path()));
        }
    }
    found
}

/// Creates a directory with mode 0755, as an operator's script or a mounted disk would.
fn world_readable_directory(path: PathBuf) -> PathBuf {
    fs::create_dir(&path).expect("a directory");
    fs::set_permissions(&path, Permissions::from_mode(0o755)).expect("the test owns the directory");
    path
}

#[test]
fn files_are_private_even_in_world_readable_directories() {
    // The log files of a real etcd are world-readable.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let data = world_readable_directory(fixture.home().join("data"));
    let wal_dir = world_readable_directory(fixture.home().join("log"));
    let log_file = fixture.home().join("member.log");
    let socket = fixture.home().join("clients.sock");
    let mut member = fixture.member(&[
        &format!("--wal-dir={}", wal_dir.display()),
        &format!("--log-outputs=stderr,{}", log_file.display()),
        "--snapshot-count=5",
        "--peer-auto-tls",
    ]);
    member.set_data_dir(data.clone());
    let urls = format!("{},unix://{}", member.client_url, socket.display());
    member.set_flag("--listen-client-urls", &urls);
    let peer_url = member.peer_url.replace("http:", "https:");
    for flag in ["--listen-peer-urls", "--initial-advertise-peer-urls"] {
        member.set_flag(flag, &peer_url);
    }
    member.set_flag("--initial-cluster", &format!("alone={peer_url}"));
    let client = member.start_serving();
    for number in 0..20 {
        client.put(&format!("k{number}"), "secret").expect("the member serves");
    }
    for directory in [&data, &wal_dir] {
        let warning =
            member.process().wait_for_line(&format!("{:?}", directory).replace('"', "\\\""));
        assert!(warning.contains("check file permission"), "{warning}");
        assert!(warning.contains("drwxr-xr-x"), "{warning}");
    }
    let socket_mode = fs::metadata(&socket).expect("it listens there");
    assert!(socket_mode.file_type().is_socket());
    assert_eq!(socket_mode.mode() & 0o777, 0o755, "sockets follow the inherited umask");
    member.stop(Signal::TERM);

    let mut found = [modes(&data), modes(&wal_dir)].concat();
    let exists = |name: &str| found.iter().any(|(path, _)| path.to_string_lossy().contains(name));
    for name in ["log/0", "MANIFEST", "fixtures/peer/key.pem"] {
        assert!(exists(name), "no {name} in {found:?}");
    }
    found.push((log_file.clone(), fs::metadata(&log_file).expect("a log file").mode() & 0o777));
    found.retain(|(path, mode)| *mode != if path.is_dir() { 0o700 } else { 0o600 });
    assert!(found.is_empty(), "open to others: {found:?}");
}

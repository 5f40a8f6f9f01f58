//! Tests of the commands on a data directory of this project's server.

use std::path::Path;
use std::process::Command;

use etcd_migration::{DataPaths, Defragmentation, EtcdDirectory};

use crate::program::{assert_fails, fixture_dir, restore_two, succeed};

/// Converts the data in `d`, as the server does at its first start.
fn import(directory: &Path) -> DataPaths {
    let paths = DataPaths { data_dir: directory.join("d"), wal_dir: None };
    let found = EtcdDirectory::find(&paths, 1).expect("the data are valid");
    found.expect("there are data of an etcd").import().expect("the import succeeds");
    paths
}

#[test]
fn a_comparison_of_a_directory_says_to_go_on_with_only_one_host() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    import(directory.path());
    let text = succeed(directory.path(), "compare d");
    assert!(text.contains("only one host") && text.contains("force-new-cluster"), "{text}");
    let text = succeed(directory.path(), "compare new.db");
    assert!(!text.contains("only one host"), "{text}");
}

#[test]
fn this_servers_data_are_read_like_those_of_an_etcd() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    let stdout = |args: &str| succeed(directory.path(), args);
    let hashes = || [stdout("hashkv d"), stdout("hashkv d --rev 4")];
    let keys = || stdout("snapshot status d").split(", ").nth(2).map(str::to_owned);
    let before = (hashes(), keys());

    let paths = import(directory.path());
    assert_eq!((hashes(), keys()), before);
    stdout("defrag --data-dir d");
    assert_eq!((hashes(), keys()), before);

    let args = "migrate --data-dir d --target-version 3.6";
    assert_fails(directory.path(), args, "there is nothing to migrate");
    let _member = Defragmentation::open(&paths, None).expect("the data are not locked");
    for args in ["hashkv d --timeout 1ms", "defrag --data-dir d --timeout 1ms"] {
        assert_fails(directory.path(), args, "d/member/state is in use by a running etcd");
    }
}

#[test]
fn a_members_name_stays_text() {
    let directory = fixture_dir();
    let name = "a\u{1b}[2J\nb";
    let url = "http://localhost:2380";
    let restore = format!("snapshot restore new.db --data-dir d --name {name} --initial-cluster");
    succeed(directory.path(), &format!("{restore} {name}={url}"));
    import(directory.path());
    let text = succeed(directory.path(), "export --data-dir d --to e");
    assert!(text.starts_with(r"e: a\x1b[2J\nb ("), "{text:?}");
    assert_fails(directory.path(), "export --data-dir d --to f --member c", r"(a\x1b[2J\nb)");
}

#[test]
fn a_state_may_have_more_files_than_the_soft_limit_allows() {
    let directory = fixture_dir();
    restore_two(directory.path(), "");
    import(directory.path());
    let script = ["-c", r#"ulimit -Sn 6 && exec "$0" hashkv d"#, env!("CARGO_BIN_EXE_etcdutl")];
    let output = Command::new("sh").args(script).current_dir(&directory).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

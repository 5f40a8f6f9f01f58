//! The binary configures its allocator, wherever it is built.
#![cfg(feature = "jemalloc")]

use std::process::Command;

#[test]
fn the_binary_has_the_settings_of_the_checkout() {
    let mut server = Command::new(env!("CARGO_BIN_EXE_etcd-server"));
    let output = server.arg("--version").env("MALLOC_CONF", "confirm_conf:true").output().unwrap();
    let report = String::from_utf8_lossy(&output.stderr);
    let source = "the global variable malloc_conf): ";
    let (_, settings) = report.lines().find_map(|line| line.split_once(source)).unwrap();
    let line = format!("JEMALLOC_SYS_WITH_MALLOC_CONF = {settings}\n");
    assert!(include_str!("../../../.cargo/config.toml").contains(&line), "{report}");
}

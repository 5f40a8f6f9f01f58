//! Tests of the line that a long command shows on a terminal.

use std::fs::{self, File};
use std::io::Read as _;
use std::process::{Command, Stdio};

use crate::program::{fixture_dir, succeed};

#[test]
fn a_long_command_shows_its_progress_on_a_terminal_and_prints_the_same() {
    let directory = fixture_dir();
    let expected = succeed(directory.path(), "snapshot status new.db");
    // The command lasts for as long as this lock.
    let lock = File::open(directory.path().join("new.db")).expect("the fixture");
    lock.lock().expect("nobody else has it");
    let line = r#"stty cols 100 rows 40; "$ETCDUTL" snapshot status new.db --timeout 5m >status"#;
    let mut terminal = Command::new("script")
        .args(["-qefc", line, "/dev/null"])
        .envs([("ETCDUTL", env!("CARGO_BIN_EXE_etcdutl")), ("TERM", "xterm"), ("SHELL", "/bin/sh")])
        .current_dir(directory.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("util-linux has `script`");
    let mut output = terminal.stdout.take().expect("it is piped");
    let (mut screen, mut bytes) = (String::new(), [0; 1024]);
    while !screen.contains("00:00:") {
        let read = output.read(&mut bytes).expect("the terminal is readable");
        assert!(read > 0, "the command has shown no progress: {screen:?}");
        screen += &String::from_utf8_lossy(&bytes[..read]);
    }
    drop(lock);
    std::io::copy(&mut output, &mut std::io::sink()).expect("the terminal is readable");
    assert!(terminal.wait().expect("it ends").success());
    assert_eq!(fs::read_to_string(directory.path().join("status")).expect("the output"), expected);
}

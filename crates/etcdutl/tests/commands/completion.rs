//! Tests of the bash completion script.

use std::process::Command;

/// Calls the completion function and prints its result. The arguments are split as bash splits
/// them.
const COMPLETE_SCRIPT: &str = r#"
source <("$1" completion bash)
compopt() { echo "compopt $*"; }
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
__start_etcdutl
printf '%s\n' "${COMPREPLY[@]}"
"#;

#[test]
fn bash_completes_commands_flags_and_values() {
    let check = |args: &[&str], expected: &[&str]| {
        let mut command = Command::new("bash");
        command
            .args(["--norc", "-c", COMPLETE_SCRIPT, "bash", env!("CARGO_BIN_EXE_etcdutl")])
            .args(args);
        let output = command.output().expect("bash is installed");
        assert!(output.stderr.is_empty(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        let stdout = String::from_utf8(output.stdout).expect("it prints text");
        assert_eq!(stdout.split_terminator('\n').collect::<Vec<_>>(), expected, "{args:?}");
    };
    let no_files = "compopt +o default";
    let directories = "compopt -o dirnames +o default";
    check(&["snap"], &[no_files, "snapshot"]);
    check(&["snapshot", ""], &[no_files, "restore", "status"]);
    check(&["hashkv", "--write-out", "j"], &["json"]);
    check(&["hashkv", "--write-out", "=", "j"], &["json"]);
    check(&["defrag", "--data-dir", "=", "var"], &[directories, ""]);
    check(&["snapshot", "restore", "back"], &[""]);
    let url = ["--initial-cluster", "a", "=", "http", ":", "//127.0.0.1", ":", "2380"];
    let args = [&["snapshot", "restore"][..], &url, &["--data"]].concat();
    check(&args, &[no_files, "--data-dir"]);
}

//! Each line of `parity.sh` has the same output and exit code with both programs.

use super::shell::{Shell, script};
use etcd_tests::{Etcdctl, Fixture, Release, Signal};
use std::process::Output;

#[test]
fn good_and_bad_commands_print_the_same_bytes_as_with_the_go_program() {
    let script = script("parity");
    let lines: Vec<_> =
        script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    assert!(lines.len() >= 300, "{}", lines.len());
    let fixture = Fixture::new();
    // Both runs use the same URLs, and so get the same ids.
    let mut member = fixture.member(&["--bcrypt-cost=4"]);
    // This server's headers have a field of 3.8, which only the Go program keeps in protobuf output.
    member.program = Some(Release::V3_7.server());
    let [expected, actual] = [Etcdctl::newest(), Etcdctl::ours()].map(|etcdctl| {
        member.start_serving();
        let shell = Shell::new(&etcdctl, &member.client_url);
        let outputs: Vec<_> =
            lines.iter().map(|line| shell.command(line).output().expect("bash runs")).collect();
        member.stop(Signal::KILL);
        member.delete_data();
        outputs
    });
    let mut differences = String::new();
    for ((line, expected), actual) in lines.iter().zip(&expected).zip(&actual) {
        assert!(expected.status.code().is_some(), "{line} hangs");
        let (expected, actual) =
            (show(expected), without_top(&without_member_additions(&without_aids(&show(actual)))));
        assert!(!expected.contains("stderr: bash:"), "{line}\n{expected}");
        if expected != actual {
            differences += &format!("\n$ {line}\n-- expected\n{expected}-- got\n{actual}");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

/// Lists of commands have more here.
fn without_top(text: &str) -> String {
    text.split_inclusive('\n')
        .filter(|line| !line.ends_with("and by whom\n") && !line.ends_with("as new revisions\n"))
        .filter(|line| {
            !line.ends_with("or to copy\n") && !line.ends_with("them with the cluster\n")
        })
        .filter(|line| !line.ends_with("the biggest prefixes, live\n"))
        .filter(|line| !line.ends_with("teams that share the cluster\n"))
        .filter(|line| !line.ends_with("each client does\n") && !line.ends_with("joining it\n"))
        .collect()
}

fn without_member_additions(text: &str) -> String {
    let ends = [
        "fill the store\n",
        "and takes changes back\n",
        "and how to fix it\n",
        "a voter by a new member\n",
        "once it keeps up\n",
    ];
    let lines =
        text.split_inclusive('\n').filter(|line| !ends.iter().any(|end| line.ends_with(end)));
    lines.collect::<String>().replace("\nProcedures:\n", "")
}

/// Leaves out the lines on `ls`, `du`, contexts and members' names, and the cause of a failed connection.
fn without_aids(text: &str) -> String {
    let starts = ["  ls ", "ls\t", "stderr: \tls\n", "  context ", "context\t", "      --context "];
    let others = ["ETCDCTL_CONTEXT=", "A member's name can", "stderr: Likely cause: "];
    let listed = ["stderr:   ls ", "stderr:   context ", "stderr: \tdu\n"];
    let is_aid =
        |line: &&str| starts.iter().chain(&others).chain(&listed).any(|it| line.starts_with(it));
    text.split_inclusive('\n').filter(|line| !is_aid(line)).collect()
}

/// Leaves out log lines, and the complaints of the `stty` that the Go program runs for a prompt.
fn show(output: &Output) -> String {
    let stdout = output
        .stdout
        .utf8_chunks()
        .map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii()));
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr
        .split_inclusive('\n')
        .filter(|line| !line.starts_with("{\"level\"") && !line.starts_with("stty: "));
    stdout
        .chain(stderr.map(|line| format!("stderr: {line}")))
        .chain([format!("{}\n", output.status)])
        .collect()
}

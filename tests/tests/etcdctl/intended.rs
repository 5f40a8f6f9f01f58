//! The recorded commands for which this project's etcdctl differs from etcd's on purpose.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Output};

use etcd_tests::Etcdctl;

/// The one table of etcd's `endpoint status`.
const STATUS_COLUMNS: &str = "ENDPOINT,ID,VERSION,STORAGE VERSION,DB SIZE,IN USE,PERCENTAGE NOT IN USE,QUOTA,\
    IS LEADER,IS LEARNER,RAFT TERM,RAFT INDEX,RAFT APPLIED INDEX,ERRORS,DOWNGRADE TARGET VERSION,DOWNGRADE ENABLED";

/// Checks that this project's program refuses a word that etcd's drops, and returns the arguments without it.
pub(crate) fn without_surplus<'a>(etcdctl: &Etcdctl, arguments: &'a [&'a str]) -> &'a [&'a str] {
    if arguments != ["role", "grant-permission", "r", "write", "a", "b", "c"] {
        return arguments;
    }
    assert!(etcdctl.fail(arguments).contains("takes at most 4"));
    &arguments[..arguments.len() - 1]
}

/// Checks an intended difference in the output of this project's program, and takes it out.
pub(crate) fn as_recorded(arguments: &[&str], output: Output) -> Output {
    match arguments {
        ["lease", "keep-alive", "7fffffffffffffff"] => {
            assert_eq!(output.status.code(), Some(1));
            let log = output.stderr.strip_suffix(b"Error: etcdserver: requested lease not found\n");
            let stderr = log.expect("the cause").to_vec();
            Output { status: ExitStatus::from_raw(0), stderr, ..output }
        }
        ["lease", "list", "-w", "table"] => {
            let text = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && text.contains(" 1000s │"), "{text}");
            let stderr = b"Error: table not supported as output format\n".to_vec();
            Output { status: ExitStatus::from_raw(4 << 8), stdout: Vec::new(), stderr }
        }
        ["endpoint", "status", .., "-w", "table"] => {
            let stdout = one_table(&String::from_utf8_lossy(&output.stdout)).into_bytes();
            Output { stdout, ..output }
        }
        ["lock", "l", "--ttl=soon", ..] => {
            let usage = String::from_utf8_lossy(&output.stderr);
            let lines = usage.split_inclusive('\n').filter(|line| !line.contains(" --list "));
            Output { stderr: lines.collect::<String>().into_bytes(), ..output }
        }
        _ => output,
    }
}

/// Joins the narrow tables of `endpoint status`, so that each cell is still compared with etcd's.
fn one_table(tables: &str) -> String {
    assert!(tables.lines().all(|line| line.chars().count() <= 120), "{tables}");
    let mut columns = BTreeMap::new();
    for table in tables.split('┌').skip(1) {
        let rows = table.lines().filter_map(|line| line.strip_prefix('│')?.strip_suffix('│'));
        let rows = Vec::from_iter(rows.map(|row| Vec::from_iter(row.split('│').map(str::trim))));
        for (at, name) in rows[0].iter().enumerate() {
            columns.insert(*name, Vec::from_iter(rows.iter().map(|row| row[at])));
        }
    }
    let row = |at: usize| {
        let cells = STATUS_COLUMNS.split(',').map(|name| columns[name][at]);
        format!("│{}│\n", Vec::from_iter(cells).join("│"))
    };
    let body: String = (1..columns["ENDPOINT"].len()).map(row).collect();
    format!("┌\n{}├\n{body}└\n", row(0))
}

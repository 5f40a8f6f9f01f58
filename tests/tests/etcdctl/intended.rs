//! The recorded commands for which this project's etcdctl differs from etcd's on purpose.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Output};

/// Checks an intended difference in the output of this project's program, and takes it out.
pub(crate) fn as_recorded(arguments: &[&str], output: Output) -> Output {
    match arguments {
        ["lease", "keep-alive", "7fffffffffffffff"] => {
            assert_eq!(output.status.code(), Some(1));
            assert_eq!(output.stderr, b"Error: etcdserver: requested lease not found\n");
            Output { status: ExitStatus::from_raw(0), stderr: Vec::new(), ..output }
        }
        _ => output,
    }
}

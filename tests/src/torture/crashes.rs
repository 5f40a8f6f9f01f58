//! Finds the crashes that no client notices: those of a member that is stopping anyway, and panics that it survives.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use super::violation::{Property, Violation};
use crate::process::server_is_ours;
use crate::{Cluster, Signal};

/// A member that has failed in order, as it may on a failing disk, exits with this code.
const ORDERLY_FAILURE: i32 = 1;
const PANIC: &str = "panicked at";

/// Checks how a member has ended after it was sent `signal`. etcd panics on a failing disk, so it is exempt.
pub(super) fn check_stop(name: &str, signal: Signal, status: ExitStatus) -> Result<(), Violation> {
    let is_orderly =
        status.signal() == Some(signal.as_raw()) || status.code() == Some(ORDERLY_FAILURE);
    Property::NoCrash.require(is_orderly || !server_is_ours(), || {
        format!("{name} has ended with {status} after {signal:?}")
    })
}

/// Checks the logs of all processes that the members have had.
pub(super) fn check_logs(cluster: &Cluster) -> Result<(), Violation> {
    cluster.members.iter().try_for_each(|member| {
        let log = fs::read(&member.log_file).expect("each member has run");
        check_log(&member.name, &String::from_utf8_lossy(&log))
    })
}

fn check_log(name: &str, log: &str) -> Result<(), Violation> {
    // The panic's message has a line of its own.
    let panic = Vec::from_iter(log.lines().skip_while(|line| !line.contains(PANIC)).take(2));
    Property::NoCrash.require(panic.is_empty(), || format!("{name}: {}", panic.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_may_end_only_by_its_signal_or_by_an_orderly_failure() {
        let passes = |raw| check_stop("m1", Signal::TERM, ExitStatus::from_raw(raw)).is_ok();
        let exit = |code: i32| code << 8;
        assert!(passes(Signal::TERM.as_raw()));
        assert!(passes(exit(ORDERLY_FAILURE)));
        assert_eq!(passes(Signal::ABORT.as_raw()), !server_is_ours());
        assert_eq!(passes(exit(101)), !server_is_ours());
    }

    #[test]
    fn a_panic_in_a_log_is_a_violation_with_its_message() {
        check_log("m1", "ready\n").unwrap();
        let log = "ready\nthread 'apply' (7) panicked at a.rs:1:2:\nno index\nready\n";
        let evidence = check_log("m1", log).unwrap_err().evidence;
        assert_eq!(evidence, "m1: thread 'apply' (7) panicked at a.rs:1:2: no index");
    }
}

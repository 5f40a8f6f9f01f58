//! Locks the memory of the process (`--memory-mlock`).

use etcd_config::Member;
use rustix::mm::{MlockAllFlags, mlockall};

use crate::Error;

/// Prevents the pages of this process from being swapped out, if that is configured. New pages are locked at
/// their first use.
///
/// # Errors
/// The system does not allow it.
pub(crate) fn lock_if_configured(member: &Member) -> Result<(), Error> {
    if !member.memory_mlock {
        return Ok(());
    }
    let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
    mlockall(flags).map_err(|error| {
        Error::Configuration(format!(
            "cannot lock memory for --memory-mlock: {error}: raise the limit of locked memory \
             (ulimit -l, or LimitMEMLOCK= in the unit) or leave the flag out"
        ))
    })
}

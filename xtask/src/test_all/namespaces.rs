//! Gives each test its own ports and mounts, where this user may have namespaces.

use std::ffi::OsStr;
use std::process::Command;

use crate::subprocess;

/// Prepares new namespaces, and runs its arguments in them. `ip netns` writes to `/run` and reads
/// `/etc/netns`.
const SET_UP: &str = r#"
PATH=$PATH:/usr/sbin:/sbin
ip link set lo up
mount -t tmpfs tmpfs /run
if [ ! -w /etc ]; then
    mkdir -p /run/etc/netns /run/work
    mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work overlay /etc || true
fi
exec setpriv --pdeathsig KILL -- "$@"
"#;

/// Whether this user may make namespaces.
#[derive(Clone, Copy)]
pub(super) struct Namespaces {
    pub(super) are_available: bool,
}

impl Namespaces {
    pub(super) fn probe() -> Namespaces {
        Namespaces { are_available: subprocess::run_checked(&mut unshared("true")).is_ok() }
    }

    /// Returns a command that runs in new namespaces, if those are available.
    pub(super) fn isolate(self, program: impl AsRef<OsStr>) -> Command {
        if self.are_available { unshared(program) } else { Command::new(program) }
    }
}

fn unshared(program: impl AsRef<OsStr>) -> Command {
    // Linux shares the processors equally between sessions, so a flood does not starve other tests.
    let mut command = Command::new("setsid");
    command.args(["unshare", "--net", "--mount"]);
    command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
    command.args(["sh", "-ec", SET_UP, "sh"]).arg(program);
    command
}

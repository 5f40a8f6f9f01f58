//! What this user may do on this machine, and which tests that leaves out.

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

/// Something that a machine or a user namespace may not give.
struct Requirement {
    name: &'static str,
    /// A shell command that succeeds in a test's namespaces if the requirement is met.
    probe: &'static str,
    /// How the names of the tests start that need it.
    tests: &'static [&'static str],
}

const REQUIREMENTS: [Requirement; 5] = [
    Requirement {
        name: "micromamba, which fetches an S3 server",
        probe: "command -v micromamba",
        tests: &["backup::bucket::", "torture::restores_"],
    },
    Requirement {
        name: "root, to act as other users and lock memory",
        probe: "chown 1 /run",
        tests: &[
            "manual-check",
            "deploy-check",
            "moving::as_root::",
            "flags_effects::memory_mlock",
        ],
    },
    Requirement {
        name: "root, to mount loop devices",
        probe: "chown 1 /run && test -w /dev/loop-control",
        tests: &[
            "torture::",
            "durability::acknowledged_puts_survive_power_failures",
            "etcd-tests::disks::volatile_disk::",
        ],
    },
    Requirement {
        name: "access to /dev/fuse",
        probe: "test -w /dev/fuse",
        tests: &[
            "disk::failing",
            "disk::plain_file_system::",
            "slowness::slow_syncs::",
            "slowness::beyond_timeouts::slow_syncs",
        ],
    },
    Requirement { name: "an overlay on /etc", probe: "test -w /etc", tests: &["dns::"] },
];

/// The result of trying each requirement.
pub(super) struct Privileges {
    pub(super) has_namespaces: bool,
    unmet: Vec<&'static Requirement>,
}

impl Privileges {
    pub(super) fn probe() -> Privileges {
        let succeeds = |line| subprocess::run_checked(unshared("sh").args(["-c", line])).is_ok();
        Privileges {
            has_namespaces: succeeds("true"),
            unmet: REQUIREMENTS.iter().filter(|it| !succeeds(it.probe)).collect(),
        }
    }

    /// Whether the test with this name can run.
    pub(super) fn allow(&self, test: &str) -> bool {
        !self.unmet.iter().flat_map(|it| it.tests).any(|prefix| test.starts_with(prefix))
    }

    /// Returns a command with its own ports and mounts, if this user can have those.
    pub(super) fn isolate(&self, program: impl AsRef<OsStr>) -> Command {
        if self.has_namespaces { unshared(program) } else { Command::new(program) }
    }

    pub(super) fn print_left_out(&self) {
        if !self.has_namespaces {
            say!("Left out: all cluster tests. They need root, or a working `unshare -Urnm`");
        }
        for Requirement { name, tests, .. } in &self.unmet {
            say!("Left out: {}*. They need {name}", tests.join("*, "));
        }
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

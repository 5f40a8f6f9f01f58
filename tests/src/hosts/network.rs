//! Hosts whose network lacks something.

use std::fs;
use std::process::Command;

use anyhow::Result;

use super::host::{Host, wait_for_line};
use crate::operator::succeed;

/// Executes its arguments so that IPv6 sockets fail as on a kernel with `ipv6.disable=1`.
const WITHOUT_IPV6: &str = r"
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int main(int count, char **arguments) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[0])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AF_INET6, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) return 1;
    return execv(arguments[1], arguments + 1);
}
";

pub(super) fn no_ipv6(host: &mut Host) -> Result<()> {
    let source = host.path("without_ipv6.c");
    let launcher = host.path("without_ipv6");
    fs::write(&source, WITHOUT_IPV6)?;
    succeed(Command::new("cc").arg("-o").args([&launcher, &source]));
    host.launch_with(&launcher.display().to_string(), &[]);
    for flag in ["--listen-client-urls", "--listen-peer-urls"] {
        let url = host.member().flag(flag).replace("127.0.0.1", "[::]");
        host.member().set_flag(flag, &url);
    }
    host.live()
}

/// The member advertises a name, and `--initial-cluster` has its address. It asks only its own `/etc/hosts`.
pub(super) fn late_name(host: &mut Host) -> Result<()> {
    let etc = host.path("etc");
    fs::create_dir(&etc)?;
    fs::write(etc.join("nsswitch.conf"), "hosts: files\n")?;
    fs::write(etc.join("hosts"), "127.0.0.1 localhost\n")?;
    host.launch_after_mounts(r#"mount --bind "$0/etc" /etc"#);
    let url = host.member().peer_url.replace("127.0.0.1", "late.test");
    host.member().set_flag("--initial-advertise-peer-urls", &url);
    host.member().start();
    wait_for_line(host.member(), "failed to resolve URL Host")?;
    fs::write(etc.join("hosts"), "127.0.0.1 localhost late.test\n")?;
    host.wait_until_serving()?;
    host.write()?;
    host.restart()
}

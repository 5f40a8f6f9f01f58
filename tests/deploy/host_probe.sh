# Fails, with the reason, unless this machine lets this user boot a Debian 12 with systemd and this build's programs.
set -eu
[ $$ = 1 ] || exec bash "${0%/*}/node/cgroups.sh" unshare --net --uts --ipc --pid --mount-proc --kill-child bash "$0"
trap 'echo "this failed: $BASH_COMMAND" >&2' ERR
PATH=$PATH:/usr/sbin:/sbin

# Programs that were linked against a newer C library do not run there.
dpkg --compare-versions "$(getconf GNU_LIBC_VERSION | cut --delimiter ' ' --fields 2)" le 2.36
source "${0%/*}/node/mount_cgroups.sh"
[ -d /sys/fs/cgroup/systemd ] || [ -e /sys/fs/cgroup/cgroup.controllers ]
grep --quiet Seccomp: /proc/self/status
mount --types tmpfs tmpfs /run
mkdir /run/{lower,upper,work,merged}
mount --types overlay overlay /run/merged --options lowerdir=/run/lower,upperdir=/run/upper,workdir=/run/work
mknod /run/null c 1 3
ip link add hosts type bridge
ip link add host type veth

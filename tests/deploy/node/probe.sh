# Fails, with the reason, unless this machine's kernel lets this user run a Kubernetes node.
set -eu
[ $$ = 1 ] || exec bash "${0%/*}/cgroups.sh" unshare --net --uts --ipc --pid --mount-proc --kill-child bash "$0"
trap 'echo "this failed: $BASH_COMMAND" >&2' ERR
PATH=$PATH:/usr/sbin:/sbin

source "${0%/*}/mount_cgroups.sh"
for controller in cpu memory pids; do
  [ -d /sys/fs/cgroup/$controller ] || grep --quiet --word-regexp $controller /sys/fs/cgroup/cgroup.controllers
done
: < /dev/kmsg
grep --quiet Seccomp: /proc/self/status
mount --types tmpfs tmpfs /run
mkdir /run/{lower,upper,work,merged}
mount --types overlay overlay /run/merged --options lowerdir=/run/lower,upperdir=/run/upper,workdir=/run/work
ip link add pods type bridge
ip link add pod type veth
nft --file - <<END
table ip probe {
  chain output { type nat hook output priority -100; numgen random mod 2 0 dnat to 10.244.0.2; }
  chain postrouting { type nat hook postrouting priority 100; fib daddr type local masquerade; }
  chain input { type filter hook input priority 0; ct state new reject; }
}
END

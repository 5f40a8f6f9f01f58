# shellcheck shell=bash
# A key survives removing, purging and reinstalling the package of a release, on a Debian that has never had etcd.
# `cargo xtask dist-check` runs this.
export DEBIAN_RELEASE=fresh
ln "$CHECK"/dist/etcd-rust_*_"$(dpkg --print-architecture)".deb "$CHECK/etcd-rust_0.deb"
# shellcheck source=/dev/null
source "$CHECK/scripts/systemd_hosts.sh"
make_root m1
boot m1

property() { on m1 systemctl show etcd --property "$1" --value; }
is_absent() { refuses "No such file" on m1 stat "$1"; }

# The unit's start has no timeout of its own. It ends once the member has told systemd that it serves.
start_member() { on m1 timeout 120 systemctl enable --now etcd; }

# A service must end by the signal itself. In systemd's record, the code 2 means killed, and the status is the signal.
stop_member() {
  prints active property ActiveState
  prints 0 property NRestarts
  on m1 systemctl stop etcd
  prints 2 property ExecMainCode
  prints 15 property ExecMainStatus
}

say "the first installation"
on m1 dpkg --install etcd-rust_0.deb
on m1 systemd-analyze verify --man=no etcd.service etcd-backup-verify.timer
start_member
on m1 etcdctl --command-timeout 60s put key value
stop_member

say "removal and purge"
on m1 dpkg --remove etcd-rust
is_absent /usr/bin/etcd
on m1 test -e /etc/etcd/etcd.conf
on m1 dpkg --purge etcd-rust
is_absent /etc/etcd
is_absent /etc/systemd/system/multi-user.target.wants/etcd.service

say "the second installation"
on m1 dpkg --install etcd-rust_0.deb
start_member
prints value on m1 etcdctl --command-timeout 60s get key --print-value-only
stop_member

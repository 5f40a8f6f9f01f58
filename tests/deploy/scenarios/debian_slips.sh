# The package is installed without a preflight that has passed. Each host has a lone member with its data in /data/etcd, and the
# abandoned data of Debian's first start in the usual directory.
source $CHECK/scripts/systemd_hosts.sh
ctl() { on $host etcdctl --dial-timeout 60s --command-timeout 60s "$@"; }

# has_run HOST COMMAND...: makes this the current host. The command gives etcd its directory.
has_run() {
  host=$1
  make_root $host
  new_disk $host /data
  boot $host
  on $host systemctl enable --now etcd
  on "$@"
  on $host sh -ec 'systemctl daemon-reload; systemctl restart etcd'
  ctl put greeting hello
  on $host systemctl stop etcd
}
edit_unit=(sed --in-place 's|/var/lib/etcd/default|/data/etcd|' /lib/systemd/system/etcd.service)
serves() {
  prints hello ctl get greeting --print-value-only
  [ -d $ROOTS/$host/data/etcd/member/state ]
  on $host systemctl stop etcd
}
has_logged() { [[ $(journal $host) = *"$1"* ]]; }
is_held() {
  refuses "failed" on $host systemctl start etcd
  eventually has_logged "no preflight has confirmed"
  [ ! -e $ROOTS/$host/var/lib/etcd/default/member/state ]
}
serves_after_advice() {
  paste_on $host "$(printed_after 'Then run:')"
  serves
}
name_directory() { on $host sh -ec 'echo ETCD_DATA_DIR=/data/etcd >> /etc/default/etcd'; }

say "apt deletes an edited unit, and a preflight that comes too late confirms nothing"
has_run m1 "${edit_unit[@]}"
on m1 documented install/install-the-package-1 <<< y
grep --quiet --text "data directory /var/lib/etcd/default, which etcd last wrote" $COMMANDS_LOG
on m1 sh -ec 'etcdutl preflight --unit etcd; dpkg --install etcd-rust_0.deb'
is_held
say "a removal ends the hold, and the next installation begins it again"
on m1 dpkg --remove etcd-rust
[ ! -e $ROOTS/m1/etc/systemd/system/etcd.service.d ]
on m1 dpkg --install etcd-rust_0.deb
is_held
name_directory
serves_after_advice
say "a member that has imported its data is not held"
on m1 sh -ec 'dpkg --remove etcd-rust; dpkg --install etcd-rust_0.deb; systemctl start etcd'
serves

say "the directory is in DAEMON_ARGS, and preflight fails after it has passed"
has_run m2 true
unpack m2 etcdutl
on m2 etcdutl preflight --unit etcd
on m2 sh -ec 'sed -i /ETCD_DATA_DIR/d /lib/systemd/system/etcd.service
  echo DAEMON_ARGS=--data-dir=/data/etcd >> /etc/default/etcd
  cp --archive /var/lib/etcd/default /data/etcd; systemctl daemon-reload'
refuses "FAIL  package" on m2 etcdutl preflight --unit etcd
on m2 documented install/install-the-package-1 <<< y
is_held
name_directory
serves_after_advice

say "dpkg alone leaves time to keep an edited unit"
has_run m3 "${edit_unit[@]}"
on m3 dpkg --install etcd-rust_0.deb
is_held
serves_after_advice

say "a member that preflight has confirmed is not held, and no upgrade holds it"
has_run m4 sh -ec 'printf "%s\n" "data-dir: /data/etcd" "logger: zap" "log-level: warn" > /etc/etcd.yaml
  echo ETCD_CONFIG_FILE=/etc/etcd.yaml >> /etc/default/etcd'
unpack m4 etcdutl
on m4 sh -ec 'etcdutl preflight --unit etcd; for _ in 1 2; do dpkg --install etcd-rust_0.deb; done; systemctl enable --now etcd'
[ ! -e $ROOTS/m4/etc/systemd/system/etcd.service ]
serves

# The package is installed without preflight. Each host has a lone member with its data in /data/etcd, and the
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
serves_after_advice() {
  on $host documented guide/install-the-package-1 <<< y
  on $host sed --in-place /ETCD_HEARTBEAT_INTERVAL=soon/d /etc/default/etcd
  refuses "failed" on $host systemctl start etcd
  eventually has_logged "etcd last ran on /data/etcd"
  eventually has_logged "/var/lib/etcd/default: written"
  paste_on $host "$(printed_after 'Then run:')"
  serves
}

say "apt deletes an edited unit, and both directories have copies"
has_run m1 "${edit_unit[@]}"
on m1 cp --archive /data/etcd /data/later-copy
on m1 cp --recursive --preserve=ownership /var/lib/etcd/default /data/abandoned-copy
serves_after_advice
say "after the import, the member may have any directory"
on m1 sh -ec 'echo ETCD_DATA_DIR=/data/other >> /etc/default/etcd; systemctl start etcd'
on m1 dpkg --remove etcd-rust
[ ! -e $ROOTS/m1/etc/systemd/system/etcd.service.d ]

say "the directory is in DAEMON_ARGS, and a setting is wrong at first"
has_run m2 sh -ec 'sed -i /ETCD_DATA_DIR/d /lib/systemd/system/etcd.service
  echo DAEMON_ARGS=--data-dir=/data/etcd >> /etc/default/etcd'
on m2 sh -ec 'echo ETCD_HEARTBEAT_INTERVAL=soon >> /etc/default/etcd'
serves_after_advice

say "dpkg alone leaves time to keep an edited unit"
has_run m3 "${edit_unit[@]}"
on m3 sh -ec 'dpkg --install etcd-rust_0.deb; systemctl enable --now etcd'
serves

say "a member that keeps its settings is held up neither by later copies, nor by a journal that names only the first directory"
has_run m4 sh -ec 'printf "%s\n" "data-dir: /data/etcd" "logger: zap" "log-level: warn" > /etc/etcd.yaml
  echo ETCD_CONFIG_FILE=/etc/etcd.yaml >> /etc/default/etcd'
on m4 cp --archive /data/etcd /data/archived
on m4 cp --recursive --preserve=ownership /data/etcd /data/copy
on m4 sh -ec 'dpkg --install etcd-rust_0.deb; systemctl enable --now etcd'
[ ! -e $ROOTS/m4/etc/systemd/system/etcd.service ]
serves

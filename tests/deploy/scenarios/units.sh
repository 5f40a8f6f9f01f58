# `etcdutl member restore --unit` takes effect on each form of unit, at once or after the advice of its refusal.
source $CHECK/scripts/systemd_hosts.sh
make_root m1
unpack m1 etcd etcdctl etcdutl
boot m1
etcd=/usr/local/bin/etcd
ctl() { on m1 etcdctl --dial-timeout 60s --command-timeout 60s "$@"; }

# has_run NAME LINE...: makes this the current unit. Its member has a write that saved.db lacks.
has_run() {
  say "the unit $1"
  unit=$1
  printf '%s\n' '[Install]' WantedBy=multi-user.target '[Service]' Type=notify "${@:2}" > $ROOTS/m1/etc/systemd/system/$unit.service
  on m1 systemctl enable --now $unit
  [ -e $HOSTS/m1/saved.db ] || { ctl put greeting saved; ctl snapshot save saved.db; }
  ctl put greeting later
  on m1 systemctl stop $unit
}
restore() { on m1 etcdutl member restore saved.db --unit $unit "$@"; }
is_restored() {
  restore "$@"
  on m1 systemctl enable --now $unit
  prints saved ctl get greeting --print-value-only
  on m1 systemctl stop $unit
}

has_run shell Environment=ETCD_DATA_DIR=/srv/shell "ExecStart=/bin/bash -c \"GOMAXPROCS=\$(nproc) $etcd\""
is_restored
on m1 etcdutl compare --unit $unit
shows runbook-lost-quorum/on-hosts-1
paste_on m1 "$(printed_after 'To do that')"
prints saved ctl get greeting --print-value-only
on m1 systemctl stop $unit
advice=$(on m1 etcdutl salvage --to salvaged.db --unit $unit | grep ^Snapshot | cut --delimiter '`' --fields 2)
paste_on m1 "$advice"

has_run empty-argument "ExecStart=$etcd --wal-dir '' --data-dir=/srv/empty"
is_restored

install <(printf '%s\n' '#!/bin/sh' "exec $etcd --data-dir /srv/script --wal-dir /srv/log") $ROOTS/m1/opt/etcd
has_run script ExecStart=/opt/etcd
refuses "-- --data-dir DIR" restore
refuses "--wal-dir DIR" restore -- --data-dir /srv/script
is_restored -- --data-dir /srv/script --wal-dir /srv/log
paste_on m1 "etcdutl member restore /srv/script/replaced-1 --unit $unit -- --data-dir /srv/script --wal-dir /srv/log"
on m1 systemctl start $unit
eventually prints later ctl get greeting --print-value-only
on m1 systemctl stop $unit

has_run variable StateDirectory=member "ExecStart=$etcd --data-dir \${STATE_DIRECTORY}"
refuses "-- --data-dir DIR" restore
is_restored -- --data-dir /var/lib/member

has_run edited "ExecStart=$etcd --data-dir /srv/first"
on m1 sed --in-place s/first/second/ /etc/systemd/system/edited.service
refuses "systemctl daemon-reload" restore
on m1 systemctl daemon-reload
is_restored

has_run unnamed WorkingDirectory=/srv ExecStart=$etcd
is_restored
on m1 rm --recursive /srv/default.etcd
refuses "-- --data-dir DIR" restore
is_restored -- --data-dir /srv/default.etcd

# Debian's etcd moves in, is restored, gets a third member, and goes back. Its members are named after their hosts.
# m1 has its data directory in a drop-in, and m2 in an edited unit file. m3 has never had Debian's package.
source $CHECK/scripts/systemd_hosts.sh
cluster=m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380
settings() {
  printf '%s\n' ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://10.0.0.$1:2379 \
    ETCD_{LISTEN,INITIAL_ADVERTISE}_PEER_URLS=http://10.0.0.$1:2380 ETCD_INITIAL_CLUSTER=$cluster
}
export ETCDCTL_ENDPOINTS=http://10.0.0.1:2379
voters() { etcdctl member list | awk -F ', ' '$6 == "false" {print $3}' | sort | xargs; }
# serve VALUE HOST...
serve() {
  local host
  for host in "${@:2}"; do
    ETCDCTL_ENDPOINTS=http://10.0.0.${host#m}:2379 eventually etcdctl get greeting --print-value-only > value
    prints "$1" cat value
  done
  eventually prints "${*:2}" voters
}

for n in 1 2 3; do
  make_root m$n
  new_disk m$n /data
done
for n in 1 2; do
  settings $n >> $ROOTS/m$n/etc/default/etcd
  unpack m$n etcdutl
done
install -D --mode 644 <(printf '%s\n' '[Service]' Environment=ETCD_DATA_DIR=/data/etcd) $ROOTS/m1/etc/systemd/system/etcd.service.d/data.conf
sed --in-place 's|/var/lib/etcd/default|/data/etcd|' $ROOTS/m2/lib/systemd/system/etcd.service
for host in m1 m2 m3; do boot $host; done
for host in m1 m2; do on $host systemctl enable --now --no-block etcd; done
has_version() { [[ $(curl --silent 10.0.0.$1:2379/version) = *"$2"* ]]; }
for n in 1 2; do eventually has_version $n '"etcdcluster":"3.4'; done
eventually etcdctl put greeting moved

say "preflight fails where the package would change a setting"
install -D <(echo ETCD_DATA_DIR=/left/over) $ROOTS/m1/etc/etcd/etcd.conf
refuses "would change ETCD_DATA_DIR, ETCD_NAME" on m1 etcdutl preflight --unit etcd
rm --recursive $ROOTS/m1/etc/etcd
for host in m1 m2; do on $host systemctl stop etcd; done
on m2 documented migrate/on-hosts-3 <<< y && fail "the package has replaced an edited unit"
paste_on m2 "$(printed_after 'To keep your unit')"
for host in m1 m2; do on $host documented migrate/on-hosts-3 <<< y; done
serve moved m1 m2

etcdctl snapshot save $HOSTS/m1/backup.db
cp $HOSTS/{m1,m2}/backup.db
eventually etcdctl put greeting unwanted
for host in m1 m2; do on $host documented restore/on-hosts-1; done
on m1 documented restore/on-hosts-2
paste_on m2 "$(printed_after '^On .*, run:')"
serve moved m1 m2

on m3 dpkg --purge etcd-server
on m3 documented install/install-the-package-1 <<< y
cmp deploy/debian/etcd.conf $ROOTS/m3/etc/etcd/etcd.conf
{ settings 3; printf '%s\n' ETCD_NAME=m3 ETCD_DATA_DIR=/data/etcd; } > $ROOTS/m3/etc/etcd/etcd.conf
on m3 chown etcd: /data
add() { [[ $(etcdctl member list) = *10.0.0.3* ]] || etcdctl member add m3 --peer-urls http://10.0.0.3:2380; }
eventually add
on m3 documented runbook-lost-quorum/on-hosts-7
eventually etcdctl put greeting later
serve later m1 m2 m3

say "an upgrade changes no setting, even if a drop-in has another"
cp $ROOTS/m1/etc/etcd/etcd.conf taken-over.conf
for file in deploy/debian/etcd.conf taken-over.conf; do
  cp $file $ROOTS/m1/etc/etcd/etcd.conf
  on m1 dpkg --install etcd-rust_0.deb
  cmp $file $ROOTS/m1/etc/etcd/etcd.conf
done

refuses "the member runs" on m1 documented roll-back/on-hosts-2
for host in m1 m2 m3; do on $host systemctl stop etcd; done
refuses "give --target-version" on m3 documented roll-back/on-hosts-2
on m1 documented roll-back/on-hosts-2
shows roll-back/on-hosts-1
rollback=$(printed_after 'On each other host') install=$(printed_after "For Debian's") installing=()
for host in m2 m3; do paste_on $host "$rollback"; done
for host in m1 m2 m3; do
  paste_on $host "$install" <<< y &
  installing+=($!)
done
for job in "${installing[@]}"; do wait $job; done
on m3 sh -ec 'dpkg --purge etcd-rust; systemctl restart etcd'
serve later m1 m2 m3
for n in 1 2 3; do has_version $n '"etcdserver":"3.4'; done

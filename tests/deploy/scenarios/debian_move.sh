# Debian's etcd moves to the package. Its data, its WAL, its log and its certificates are all in unusual places.
source $CHECK/scripts/systemd_hosts.sh
make_root m1
root=$ROOTS/m1
for disk in /data /wal /var/log/etcd; do new_disk m1 $disk; done
issue $root/home/tls /CN=m1 IP:10.0.0.1
mkdir $root/usr/local/etcd $root/opt/private
chown --recursive $ETCD_OWNER $root/home/tls $root/usr/local/etcd
chmod 700 $root/opt/private
cp $root/home/tls/tls.key $root/opt/private
printf '%s\r\n' ETCD_{DATA_DIR=/data/etcd,WAL_DIR=/wal/etcd,LOG_OUTPUTS=file:///var/log/etcd/etcd.log} \
  ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=https://10.0.0.1:2379 ETCD_{CERT_FILE=/home/tls/tls.crt,KEY_FILE=/home/tls/tls.key} \
  'export ETCD_DATA_DIR=/skipped/by/systemd' ETCD_LOGGER=zap > settings
cp settings $root/etc/default/etcd
unpack m1 etcdutl
boot m1
export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 ETCDCTL_CACERT=ca.crt
on m1 systemctl start etcd
eventually etcdctl put greeting hello

# preflight SETTING: with this further line in the settings.
preflight() {
  { cat settings; echo "$1"; } > $root/etc/default/etcd
  on m1 etcdutl preflight --unit etcd
}
say "preflight names what the package's unit would not do"
refuses "does not pass DAEMON_ARGS" preflight 'DAEMON_ARGS="--max-txn-ops 256"'
refuses "FAIL  client certificates" preflight ETCD_KEY_FILE=/opt/private/tls.key
refuses "ReadWritePaths=/usr/local/etcd" preflight ETCD_AUDIT_LOG=/usr/local/etcd/audit.log
install -D --mode 644 <(printf '%s\n' '[Service]' EnvironmentFile=) $root/etc/systemd/system/etcd.service.d/override.conf
on m1 systemctl daemon-reload
refuses "clears EnvironmentFile" preflight ""
install -D --mode 644 <(printf '%s\n' '[Service]' ReadWritePaths=/usr/local/etcd) $root/etc/systemd/system/etcd.service.d/override.conf
on m1 systemctl daemon-reload
preflight ETCD_AUDIT_LOG=/usr/local/etcd/audit.log

on m1 systemctl stop etcd
on m1 documented migrate/on-hosts-3 <<< y
eventually prints hello etcdctl get greeting --print-value-only
grep "importing the data of an etcd" $root/var/log/etcd/etcd.log
[ -e $root/usr/local/etcd/audit.log ]
on m1 systemd-analyze verify --man=no etcd.service
prints "" on m1 systemctl show etcd --property CapabilityBoundingSet --value

say "the recovery finds the settings in Debian's file"
etcdctl snapshot save $HOSTS/m1/salvaged.db
eventually etcdctl put greeting later
refuses "the member runs" on m1 etcdutl member restore salvaged.db --unit etcd
on m1 systemctl stop etcd
on m1 documented runbook-damaged-data/a-single-member-does-not-start-3
eventually prints hello etcdctl get greeting --print-value-only
[ ! -e $root/var/lib/etcd/default ]
on m1 systemctl stop etcd

say "dpkg alone leaves a unit too"
make_root m2
unpack m2 etcdutl
boot m2
on m2 sh -ec 'systemctl start etcd; etcdctl --command-timeout 60s put greeting hello; systemctl stop etcd'
on m2 sh -ec 'etcdutl preflight --unit etcd; dpkg --install etcd-rust_0.deb; systemctl enable --now etcd'
prints hello on m2 etcdctl --command-timeout 60s get greeting --print-value-only
prints "" on m2 sh -c 'dpkg-divert --list etcd-rust; dpkg --verify etcd-rust | grep etcd.service || true'

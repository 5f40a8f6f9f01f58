# The unit without the package, with the example's settings. Then each command of `etcdutl member` on each layout of
# the data: `procedures` runs only some of these pairs.
LAYOUTS=(own_member_disk own_disk link_and_wal_disk elsewhere)
source $CHECK/scripts/member_hosts.sh
etcd --data-dir saved.etcd &> saved.log &
eventually etcdctl put greeting saved
etcdctl snapshot save saved.db
kill $!
documented install/make-certificates-1
member_certificates m4 10.0.0.4
export ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=root.crt ETCDCTL_KEY=root.key
has() { ETCDCTL_ENDPOINTS=https://10.0.0.${1#m}:2379 eventually prints "$2" etcdctl get greeting --print-value-only; }
add() {
  NAME=$1 IP=10.0.0.${1#m} documented runbook-lost-quorum/on-hosts-6
  on $1 sh -ec "etcdutl member empty --unit etcd --peer-urls https://10.0.0.${2#m}:2380; systemctl start etcd"
  IP=10.0.0.${1#m} documented runbook-lost-quorum/on-hosts-8
}
for host in m1 m2 m3 m4; do
  cp --recursive $host $HOSTS/$host
  on $host documented install/configure-each-host-1
  use_layout $host
done

for n in 1 2 3 4; do
  host=m$n other=m$((n % 4 + 1))
  say "$host is restored, and outlives $other"
  export ETCDCTL_ENDPOINTS=https://10.0.0.$n:2379
  cp saved.db $HOSTS/$host
  SOURCE=saved.db on $host documented runbook-lost-quorum/on-hosts-4
  has $host saved
  add $other $host
  eventually etcdctl put greeting $host
  has $other $host
  for member in $other $host; do crash $member; done
  on $host documented runbook-lost-quorum/on-hosts-3
  eventually etcdctl put alone $host
  has $host $host
  has_layout $host
  has_layout $other
  crash $host
done

say "without the package"
ip address add 10.0.52.14/24 dev hosts
ip -n m4 address add 10.0.52.13/24 dev eth0
ssl=$ROOTS/m4/opt/etcd/ssl
mkdir --parents $ssl $HOSTS/m4/target/release
cp --recursive deploy $HOSTS/m4
for program in etcd-server etcdctl etcdutl; do on m4 cp --dereference /usr/bin/$program target/release; done
on m4 dpkg --purge etcd-rust
sign ca server server -addext subjectAltName=IP:10.0.52.13,IP:10.0.52.14,IP:127.0.0.1
sign peer-ca peer peer -addext subjectAltName=IP:10.0.52.13,IP:10.0.52.14
for name in ca peer-ca server peer; do cp $name.crt $ssl/$name.pem; done
for name in server peer; do cp $name.key $ssl/$name-key.pem; done
on m4 documented packages/systemd-without-the-package-1
echo "# adjusted" >> $HOSTS/m4/etc/etcd.conf
on m4 documented packages/systemd-without-the-package-1
grep adjusted $HOSTS/m4/etc/etcd.conf
etcd --name etcd02 --initial-cluster "$(sed --quiet 's/^ETCD_INITIAL_CLUSTER="\(.*\)"/\1/p' deploy/systemd/etcd.conf)" \
  --{listen,initial-advertise}-peer-urls=https://10.0.52.14:2380 \
  --peer-{cert-file=peer.crt,key-file=peer.key,trusted-ca-file=peer-ca.crt} &> etcd02.log &
on m4 documented packages/systemd-without-the-package-2
ETCDCTL_ENDPOINTS=https://10.0.52.13:2379 eventually etcdctl put greeting service
# The unit's restrictions leave the allocator the threads that return freed memory.
on m4 sh -c 'grep jemalloc /proc/$(systemctl show etcd --property MainPID --value)/task/*/comm'
refuses "" curl --silent --cacert ca.crt https://10.0.52.13:2379/health
refuses "" curl --silent --cacert peer-ca.crt --cert root.crt --key root.key https://10.0.52.13:2380/members
curl --silent --fail --cacert peer-ca.crt --cert peer.crt --key peer.key https://10.0.52.13:2380/members

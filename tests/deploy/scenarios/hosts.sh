# The commands for moving from etcd. This machine has all addresses that they name.
for address in 10.0.0.{1,2,3}; do ip address add $address/32 dev lo; done

stop_servers() { kill $(jobs -pr); wait; }
put() { eventually etcdctl put greeting "$@"; }
has() { eventually prints "$1" etcdctl get greeting --print-value-only "${@:2}"; }

# set_flags NAME PEER_URL CLIENT_URL: for a member of $cluster.
set_flags() {
  usual_flags=(--name "$1" --initial-cluster "$cluster" --{listen,initial-advertise}-peer-urls="$2"
    --{listen,advertise}-client-urls="$3")
}

for block in cargo-{1,2}; do skipped packages/$block "it builds a release"; done
skipped packages/the-container-image-1 "dist-check runs it"
for block in $CHECK/blocks/performance/*; do skipped "performance/${block##*/}" "it is a measurement"; done
for block in the-gateway-1 the-grpc-proxy-1; do skipped proxies/$block "the proxies have their own tests"; done

# Exporting

go-etcd --data-dir /var/lib/etcd &> exported.log &
put "from etcd"
stop_servers
etcd --data-dir /var/lib/etcd &>> exported.log &
put "for etcd"
stop_servers
documented migration-details/etcdutl-export-1
go-etcd --data-dir /var/lib/etcd.back &> back.log &
has "for etcd"
stop_servers
rm --recursive /var/lib/etcd

# Restoring and following

etcd --data-dir saved.etcd &> saved.log &
put service
etcdctl snapshot save backup.db
stop_servers
issue tls /CN=etcd "$(printf IP:%s, 10.0.0.{1,2,3})IP:127.0.0.1"
tls=(--{,peer-}{cert-file=tls/tls.crt,key-file=tls/tls.key,trusted-ca-file=ca.crt})
cp tls/tls.crt client.crt
cp tls/tls.key client.key
client=(--endpoints https://10.0.0.1:2379 --cacert ca.crt --cert client.crt --key client.key)
cluster=m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
for n in 1 2; do
  etcdutl snapshot restore backup.db --data-dir /var/lib/etcd${n#1} --name m$n --initial-cluster $cluster \
    --initial-advertise-peer-urls https://10.0.0.$n:2380 --bump-revision 1000000000 --mark-compacted
done
for program in etcd go-etcd; do
  for n in 1 2; do
    cp --archive /var/lib/etcd${n#1} restored-$program-$n
    set_flags m$n https://10.0.0.$n:{2380,2379}
    $program "${usual_flags[@]}" "${tls[@]}" --data-dir restored-$program-$n &>> restored.log &
  done
  has service "${client[@]}"
  [ $program = go-etcd ] || stop_servers
done
documented live-migration/steps-1 &> follow.log &
eventually grep --ignore-case "caught up" follow.log
put followed "${client[@]}"
documented live-migration/steps-2
wait $!
etcd --data-dir /var/lib/etcd.new &> followed.log &
has followed
stop_servers

# Three members on loopback

cluster=m1=http://127.0.0.1:2380,m2=http://127.0.0.1:2390,m3=http://127.0.0.1:2400
for n in 1 2 3; do
  set_flags m$n http://127.0.0.1:$((2370 + 10 * n)) http://127.0.0.1:$((2369 + 10 * n))
  etcd "${usual_flags[@]}" &> m$n.log &
done
put hello --endpoints 127.0.0.1:2399

storage_version() { etcdctl endpoint status --write-out json | jq --raw-output '.[0].Status.storageVersion'; }
eventually prints 3.7.0 storage_version
documented migration-details/snapshots-for-etcd-3-6-1
eventually prints 3.6.0 storage_version
documented migration-details/snapshots-for-etcd-3-6-2
eventually prints 3.7.0 storage_version
stop_servers

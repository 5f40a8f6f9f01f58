# Kamaji's chart kamaji-etcd runs a fixed cluster of three. Certificates name the users, one for each tenant.
data=/var/run/etcd pki=/etc/etcd/pki domain=kamaji-etcd.kamaji-system.svc.cluster.local cluster=
name() { echo kamaji-etcd-$(($1 - 1)); }
new_hosts kamaji kamaji-etcd-{0,1,2}.$domain
for n in 1 2 3; do
  cluster+=${cluster:+,}$(name $n)=https://$(name $n).$domain:2380
  issue $(root $n)$pki /CN=etcd "$(printf "DNS:kamaji-etcd-%s.$domain," 0 1 2)IP:127.0.0.1"
  mkdir --parents $(root $n)$data
done
issue kamaji-root /CN=root
issue kamaji-tenant /CN=tenant
client kamaji-root

identity() {
  echo --name=$(name $1) --initial-cluster=$cluster --initial-cluster-token=kamaji \
    --initial-advertise-peer-urls=https://$(name $1).$domain:2380
}

scale_up() {
  local n
  for n in 1 2 3; do
    launch $n 0:0 POD_NAME=$(name $n) etcd --data-dir=$data $(identity $n) --initial-cluster-state=new \
      --advertise-client-urls=https://$(name $n).$domain:2379 --listen-client-urls=https://0.0.0.0:2379 \
      --listen-peer-urls=https://0.0.0.0:2380 --listen-metrics-urls=http://0.0.0.0:2381 \
      $(tls_flags -- $pki) $(tls_flags --peer- $pki) --auto-compaction-{mode=periodic,retention=5m} \
      --snapshot-count=10000 --quota-backend-bytes=8589934592
  done
  for n in 1 2 3; do soon answers $n http://10.0.0.$n:2381/livez; done
}

tenant() { (client kamaji-tenant && ctl "$@"); }
is_confined() {
  prints own tenant $1 get /tenant/key --print-value-only
  refuses "permission denied" tenant $1 get greeting
}

scale_up
put saved
refuses "user name not found" ctl 1 user get root
ctl 1 user add --no-password=true root
ctl 1 role add root
ctl 1 user grant-role root root
ctl 1 auth enable
# Kamaji itself, for a new tenant. Its range ends at a backslash and a digit.
ctl 2 auth status | grep "Status: true"
refuses "role name not found" ctl 2 role get tenant
ctl 2 user add --no-password tenant
ctl 2 role add tenant
ctl 2 role grant-permission tenant readwrite /tenant/ '\0'
ctl 2 user grant-role tenant tenant
tenant 2 put /tenant/key own
is_confined 3
ctl 1 snapshot save kamaji.db
put later

say "kamaji: restart"
stop 1 2 3
scale_up
has later 1 2 3

say "kamaji: restore"
stop 1 2 3
for n in 1 2 3; do
  # Go's restore demands that this leaves the volume empty.
  rm --recursive $(root $n)$data/member
  go-etcdutl snapshot restore kamaji.db --data-dir $(root $n)$data $(identity $n)
done
scale_up
has saved 1 2 3
is_confined 3

# etcd-operator starts one pod, and adds each further one as a learner. It sets no probes.
data=/var/lib/etcd pki=/etc/etcd-certs domain=sample.default.svc.cluster.local
name() { echo sample-$(($1 - 1)); }
peer() { echo https://$(name $1).$domain:2380; }
new_hosts etcd-operator sample-{0,1}.$domain
# Members check a peer's wildcard certificate by reverse DNS.
for n in 1 2; do
  for use in server peer; do
    issue $(root $n)$pki/$use /CN=sample "DNS:*.$domain,IP:127.0.0.1"
  done
  mkdir --parents $(root $n)$data/lost+found
done
client $(root 1)$pki/server

# The first pod is always `new`, and knows no other.
pod() {
  local state=new cluster=$(name 1)=$(peer 1)
  [ $1 = 1 ] || state=existing cluster+=,$(name $1)=$(peer $1)
  launch $1 0:0 ETCD_INITIAL_CLUSTER{_STATE=$state,=$cluster} ETCD_DATA_DIR=$data /usr/local/bin/etcd \
    --name=$(name $1) --listen-peer-urls=https://0.0.0.0:2380 --listen-client-urls=https://0.0.0.0:2379 \
    --initial-advertise-peer-urls=$(peer $1) --advertise-client-urls=https://$(name $1).$domain:2379 \
    $(tls_flags -- $pki/server) $(tls_flags --peer- $pki/peer)
}

status() { ctl $1 endpoint status --write-out json | jq --exit-status ".[0].Status | $2"; }
is_healthy() { listens $1 && ctl $1 get health --consistency s && status $1 '.errors == null'; }

scale_out() {
  soon ctl 1 member add $(name 2) --learner --peer-urls $(peer 2)
  pod 2
  soon is_healthy 2
  status 2 .isLearner
  status 1 '.leader == .header.member_id'
  soon status 2 ".header.revision >= 0.9 * $(status 1 .header.revision)"
  soon ctl 1 member promote $(id_of $(peer 2))
  prints "sample-0 sample-1" voters
}

pod 1
soon is_healthy 1
put saved
scale_out
has saved 2
ctl 1 snapshot save operator.db
put later

say "etcd-operator: new pods, and scaling in"
for n in 2 1; do
  stop $n
  pod $n
  has later 1 2
done
soon ctl 1 member remove $(id_of $(peer 2))
# A removed member exits by itself.
removed=${pids[2]}
unset 'pids[2]'
has_exited() { ! kill -0 $1; }
soon has_exited $removed
soon prints sample-0 voters

say "etcd-operator: restore"
stop 1
rm --recursive $(root 1)$data $(root 2)$data
restore_alone go-etcdutl operator.db $(root 1)$data $(name 1) $(peer 1)
pod 1
has saved 1
scale_out
has saved 2

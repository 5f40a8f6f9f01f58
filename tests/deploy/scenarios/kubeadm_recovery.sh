# A control plane of two nodes turns the backup on, is restored to a second before a deleted namespace, and regains
# a lost quorum. At last it runs on the example of a static pod.
source $CHECK/scripts/kubeadm_hosts.sh
mount --types tmpfs tmpfs /mnt
mkdir --parents /mnt/backup/etcd
start_hosts 1 2
configuration=deploy/kubeadm/cluster-configuration.yaml
tag=$(sed --quiet 's/.*imageTag: //p' $configuration)
image=registry.example.com/etcd-rust/etcd:$tag
complete_configuration $configuration
on 1 kubeadm init --config $configuration
on 1 cat /etc/kubernetes/admin.conf > kubeconfig
join 2

# step N BLOCK [VARIABLE=VALUE]...: runs a block of the manual on that node, after the one that sets etcdctl up.
step() {
  local setup=runbook-lost-quorum/with-kubeadm-1
  say "m$1: $2"
  printf '%s\n' $setup $2 >> $CHECK/covered
  on $1 env "${@:3}" timeout 10m bash -euo pipefail -c "$(cat $CHECK/blocks/$setup $CHECK/blocks/$2)"
}
stop_all() {
  step 1 runbook-lost-quorum/with-kubeadm-2 &
  step 2 runbook-lost-quorum/with-kubeadm-2
  wait $!
}
# add N PEER
add() {
  step $2 runbook-lost-quorum/with-kubeadm-6 NAME=m$1 IP=10.0.0.$1
  step $1 runbook-lost-quorum/with-kubeadm-7 PEER=10.0.0.$2
  eventually prints "m1 m2" voters
}
backs_up() { on $1 curl --silent http://127.0.0.1:2381/metrics | grep ^etcd_backup_info; }
secret() { kubectl_at $1 get secret password --namespace prod --output jsonpath='{.metadata.uid} {.data}'; }

documented backup/before-you-start-1
cp deploy/kubeadm/etcd+strategic.yaml .
archive() { etcdutl backup "$1" file:///mnt/backup/etcd "${@:2}"; }
if [ -e $CHECK/bin/weed ]; then
  say "the archive is on an S3 server"
  source $CHECK/scripts/s3.sh
  (mkdir s3-server && cd s3-server && start_s3 10.0.0.254)
  sed --quiet 's/^AWS_SECRET_ACCESS_KEY=//p' s3-server/s3.env > bucket.key
  for n in 1 2; do on $n cp s3-server/ca.crt /etc/kubernetes/pki/etcd/s3-ca.crt; done
  sed --in-place 's|file:///.*|s3://bucket/prod|; s/# - /- /; s/YOUR_KEY_ID/deploy-check/; /^ *volumeMounts:/,$d' etcd+strategic.yaml
  printf '        - {name: %s, value: "%s"}\n' AWS_ENDPOINT_URL https://10.0.0.254:8443 \
    AWS_CA_BUNDLE /etc/kubernetes/pki/etcd/s3-ca.crt >> etcd+strategic.yaml
  archive() { env $(< s3-server/s3.env) AWS_CA_BUNDLE=s3-server/ca.crt etcdutl backup "$1" s3://bucket/prod "${@:2}"; }
fi
for n in 1 2; do
  step $n backup/with-kubeadm-1
  eventually backs_up $n
  eventually ctl $n endpoint health
done
eventually archive verify --backup-key-file backup.key
shows_backup() { pod=$(kubectl get pod etcd-m1 --namespace kube-system --output yaml) && [[ $pod = *ETCD_BACKUP_URL* ]]; }
eventually shows_backup
[[ ! -e bucket.key || $pod != *"$(< bucket.key)"* ]]

eventually kubectl create namespace prod
eventually kubectl create secret generic password --namespace prod --from-literal password=kept
before=$(secret 1)
# The time is given in whole seconds.
time=$(date --date '1 second' '+%F %T')
has_passed() { (($(date +%s) > $(date --date "$time" +%s))); }
eventually has_passed
kubectl delete namespace prod
kubectl create configmap later

stop_all
step 1 runbook-lost-quorum/with-kubeadm-5 NAME=m1 IP=10.0.0.1 TIME="$time"
shows runbook-lost-quorum/with-kubeadm-1
add 2 1
for n in 1 2; do eventually prints "$before" secret $n; done
prints Active kubectl get namespace prod --output jsonpath='{.status.phase}'
refuses "not found" kubectl get configmap later

say "the first node loses its disk. Its manifest lists only itself"
eventually kubectl create configmap restored
eventually kubectl_at 2 get configmap restored
stop_all
on 1 find /var/lib/etcd -mindepth 1 -delete
step 2 runbook-lost-quorum/with-kubeadm-3
step 2 runbook-lost-quorum/with-kubeadm-4
add 1 2
for n in 1 2; do eventually kubectl_at $n get configmap restored; done
eventually kubectl create configmap forced

say "the first node runs the example of a static pod"
sed 's/control-plane-1/m1/g; s/192.0.2.10/10.0.0.1/g' deploy/kubeadm/etcd.yaml > etcd.yaml
on 1 cp etcd.yaml $MANIFESTS
eventually is_ready 1 etcd-rust:$tag
eventually kubectl create configmap example
for port in 2379 2380; do refuses "" curl --silent --insecure https://10.0.0.1:$port/version; done

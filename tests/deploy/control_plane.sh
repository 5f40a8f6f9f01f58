# Starts Kubernetes with one real node, whose control plane runs on this server, and defines what the
# Kubernetes scenarios share. The node is 10.244.0.1, and this shell reaches all pods and Services.
source $CHECK/scripts/node/runtime.sh
source $CHECK/scripts/node/volumes.sh

issue admin /O=system:masters/CN=admin IP:10.244.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc
export KUBECONFIG=$PWD/kubeconfig
kubectl config set-cluster check --server https://10.244.0.1:6443 --certificate-authority ca.crt
kubectl config set-credentials admin --client-certificate admin/tls.crt --client-key admin/tls.key
kubectl config set-context check --cluster check --user admin
kubectl config use-context check

etcd --data-dir control-plane.etcd &> etcd.log &
eventually etcdctl endpoint health
# The controller for the life cycle of nodes would take a busy node for lost. Without it, nothing lifts a new node's taints.
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.244.0.1 --advertise-address 10.244.0.1 \
  --tls-cert-file admin/tls.crt --tls-private-key-file admin/tls.key --client-ca-file ca.crt --authorization-mode RBAC \
  --service-account-issuer check --service-account-key-file admin/tls.crt \
  --service-account-signing-key-file admin/tls.key --service-cluster-ip-range 10.96.0.0/24 \
  --kubelet-preferred-address-types InternalIP --disable-admission-plugins TaintNodesByCondition \
  --feature-gates MutatingAdmissionPolicy=true --runtime-config admissionregistration.k8s.io/v1beta1=true \
  &> kube-apiserver.log &
eventually kubectl get --raw /readyz
kubectl create --filename $CHECK/scripts/node/cluster.yaml $(printf -- '--filename %s ' \
  $CHECK/definitions/*/*_{certificates,issuers,servicemonitors,prometheusrules}.yaml)
start_controllers() {
  kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file ca.crt \
    --controllers '*,-node-lifecycle-controller' --pvclaimbinder-sync-period 1s --kube-api-qps 200 &>> kube-controller-manager.log &
  controllers=$!
}
stop_controllers() { kill $controllers; wait $controllers || true; }
start_controllers
kube-scheduler --config $CHECK/scripts/node/scheduler.yaml --secure-port 0 &> kube-scheduler.log &
kubelet --kubeconfig kubeconfig --config $CHECK/scripts/node/kubelet.yaml --node-ip 10.244.0.1 &> kubelet.log &
# Replies between pods on one bridge would bypass the translation of a Service's address, unless they go to the node.
kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --masquerade-all --conntrack-max-per-core 0 \
  --oom-score-adj "$(< /proc/self/oom_score_adj)" &> kube-proxy.log &
coredns -conf $CHECK/scripts/node/Corefile &> coredns.log &
provision_volumes &> volumes.log &

eventually kubectl wait --for condition=Established crd --all
eventually kubectl wait --for condition=Ready node/node
eventually prints 50m kubectl run probe --image none --dry-run=server --output jsonpath='{..requests.cpu}'
eventually curl --silent --fail --max-time 5 --cacert ca.crt https://10.96.0.1/readyz
say "Kubernetes $(kubectl get --raw /version | jq --raw-output .gitVersion) runs on this server"

diagnose() {
  local pod
  kubectl get pods --request-timeout 10s --output wide || return
  kubectl events --types Warning | tail --lines 10
  for pod in $(kubectl get pods --output name); do
    kubectl logs "$pod" --all-containers --prefix --tail 3 --request-timeout 10s || true
  done
}

WAIT_SECONDS=300
documented kubernetes/running-in-kubernetes-1

# Stands in for cert-manager: creates the secret of the Certificate $1.
certify() {
  local secret name names
  eventually kubectl get certificate "$1"
  read -r secret name names < <(kubectl get certificate "$1" --output json | jq --raw-output \
    '.spec | [.secretName, .commonName, (["DNS:" + .dnsNames[]?, "IP:" + .ipAddresses[]?] | join(","))] | @tsv')
  issue "$secret" "/CN=$name" "$names"
  kubectl create secret generic "$secret" --from-file "$secret"
}

uids() { kubectl get "$@" --output jsonpath='{..metadata.uid}'; }
voters() { ctl member list | grep --count 'started.*false$'; }

# intact COUNT: there are that many voters, and each has the keys of this and all earlier calls.
keys=()
intact() {
  local n
  keys+=($((100 + ${#keys[@]})))
  eventually ctl put "key/${keys[-1]}" "${keys[-1]}"
  prints "$1" replicas
  eventually prints "$1" voters
  for ((n = 0; n < $1; n++)); do
    VIA=$STATEFULSET-$n eventually prints "$(printf '%s\n' "${keys[@]}")" ctl get key/ --prefix --print-value-only
  done
}

# Prints the number of pods that have the current template.
updated() { kubectl get statefulset "$STATEFULSET" --output json | jq '.status.updatedReplicas // 0'; }

# Kills the members of these pods, and empties their volumes.
lose_data() {
  local pod volume process found
  for pod; do
    volume=$(volume_of "data-$pod") found=()
    for process in /proc/[0-9]*; do
      if [ "$process/root/var/lib/etcd" -ef "$volume" ]; then found+=("${process##*/}"); fi
    done
    kill -STOP "${found[@]}"
    find "$volume" -mindepth 1 -delete
    kill -KILL "${found[@]}"
  done
}

# Runs the procedures for a lost volume, a lost quorum and snapshots on three members.
check_recovery() {
  local members volume
  members=$(ctl member list) volume=$(uids pvc data-etcd-1)
  documented kubernetes/a-lost-volume-1
  [ "$(uids pvc data-etcd-1)" != "$volume" ]
  intact 3
  prints "$members" ctl member list

  lose_data etcd-0 etcd-1
  VIA=etcd-2 refuses Error ctl put no quorum
  documented kubernetes/a-lost-quorum-1
  say "the survivor restarts without forcing another cluster"
  kubectl delete pod etcd-2
  intact 3

  documented kubernetes/snapshots-1
  ctl put later "than the snapshot"
  say "a wrong file name deletes nothing"
  refuses "the job failed" restore_snapshot missing.db
  prints "than the snapshot" ctl get later --print-value-only
  documented kubernetes/restoring-1
  intact 3
  prints "" ctl get later
  refuses compacted ctl get later --rev 1000000000
}

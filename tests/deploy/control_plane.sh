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

# A scenario with members of its own names them in STORE_FLAGS, and points etcdctl at them.
if [ ! -v STORE_FLAGS ]; then
  etcd --data-dir control-plane.etcd &> etcd.log &
  STORE_FLAGS=(--etcd-servers http://127.0.0.1:2379)
fi
eventually etcdctl endpoint health
# The controller for the life cycle of nodes would take a busy node for lost. Without it, nothing lifts a new node's taints.
kube-apiserver "${STORE_FLAGS[@]}" --bind-address 10.244.0.1 --advertise-address 10.244.0.1 \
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
documented install/with-helm-2

# certify CERTIFICATE [FURTHER_NAME]: stands in for cert-manager, and creates its secret.
certify() {
  local secret name names
  eventually kubectl get certificate "$1"
  read -r secret name names < <(kubectl get certificate "$1" --output json | jq --raw-output \
    '.spec | [.secretName, .commonName, (["DNS:" + .dnsNames[]?, "IP:" + .ipAddresses[]?] | join(","))] | @tsv')
  issue "$secret" "/CN=$name" "$names${2:+,$2}"
  kubectl create secret generic "$secret" --from-file "$secret"
}

uids() { kubectl get "$@" --output jsonpath='{..metadata.uid}'; }
voters() { ctl member list | grep --count 'started.*false$'; }
revision() { ctl get any --write-out json | jq .header.revision; }

# hold_lease: grants a lease with the key `leased`, and notes its id and the revision.
hold_lease() {
  lease=$(ctl lease grant 3600 | cut --delimiter ' ' --fields 2)
  ctl put leased value --lease "$lease"
  leased_at=$(revision)
}

# Clients learn of a recovery since hold_lease: that revision is compacted, and the lease is gone, but not its key.
clients_learn() {
  refuses compacted ctl get leased --rev "$leased_at"
  refuses "lease not found" ctl lease keep-alive --once "$lease"
  prints value ctl get leased --print-value-only
}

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

# render VALUES...: adds to the values, and applies the rendered chart without Helm's view of the cluster, as Argo CD does.
# It accepts an open cluster, since few scenarios need certificates.
values=()
render() {
  values+=("$@")
  helm template etcd deploy/helm --namespace etcd --skip-tests --set insecure=true "${values[@]}" |
    kubectl apply --filename - --prune --selector app.kubernetes.io/name=etcd \
      --prune-allowlist apps/v1/StatefulSet --prune-allowlist core/v1/Service
}

# settled VOTERS [REPLICAS]: the cluster has just these members, and their pods are ready and up to date.
settled() {
  eventually is_settled "$1" "${2:-0}"
  intact "$1"
}
is_settled() {
  kubectl get statefulset,pod --selector "app.kubernetes.io/name in ($STATEFULSET, $STATEFULSET-replica),!app.kubernetes.io/instance" --output json |
    jq --exit-status --argjson count $(($1 + $2)) '
      [.items[] | select(.kind == "Pod") | .metadata.deletionTimestamp == null and .status.containerStatuses[0].ready] ==
        [range($count) | true]' &&
    prints true eval "kubectl get statefulset --output json | jq 'all(.items[];
      .status.observedGeneration == .metadata.generation and (.status.updatedReplicas // 0) == .spec.replicas)'" &&
    prints "$1" voters && prints $(($1 + $2)) eval 'ctl member list | wc --lines'
}

# logs POD TEXT: the log of that pod has the text.
logs() { [[ $(kubectl logs "$1") = *"$2"* ]]; }

# describes POD TEXT: `kubectl describe` shows the text.
describes() { [[ $(kubectl describe pod "$1") = *"$2"* ]]; }

# Calls each pod without a password for ever, and writes those that answer to the file `anonymous`.
try_anonymously() {
  local address addresses
  : > anonymous
  while addresses=$(kubectl get pod --selector "app.kubernetes.io/name=$STATEFULSET" --output jsonpath='{..status.podIP}') || true; do
    for _ in {1..10}; do
      for address in $addresses; do
        if curl --silent --fail --max-time 1 --data '{"key": "YQ=="}' "http://$address:2379/v3/kv/range" > /dev/null; then
          echo "$address" >> anonymous
        fi
      done
      sleep 0.2
    done
  done
}

# processes POD: prints the ids of its container's processes.
processes() {
  local volume process
  volume=$(volume_of "data-$1") || return
  for process in /proc/[0-9]*; do
    if [ "$process/root/var/lib/etcd" -ef "$volume" ]; then echo "${process##*/}"; fi
  done
}

# keep_crashing POD: kills its member at each start, for longer than the other pods wait before they evict one.
keep_crashing() {
  local end=$((SECONDS + 45))
  while ((SECONDS < end)); do
    kill -KILL $(processes "$1") 2> /dev/null || true
    sleep 0.5
  done
}

none_is_ready() { prints 0 kubectl get statefulset "$STATEFULSET" --output jsonpath='{.status.availableReplicas}'; }

# Kills the members of these pods, and empties their volumes.
lose_data() {
  local pod found
  found=$(for pod; do processes "$pod"; done)
  kill -STOP $found
  for pod; do find "$(volume_of "data-$pod")" -mindepth 1 -delete; done
  kill -KILL $found
}

# Runs the procedures for a lost volume, a lost quorum and snapshots on three members.
check_recovery() {
  local members n volume
  members=$(ctl member list) volume=$(uids pvc data-etcd-1)
  documented runbook-lost-member/rejoin-the-cluster-2
  [ "$(uids pvc data-etcd-1)" != "$volume" ]
  intact 3
  prints "$members" ctl member list

  say "a cluster with a quorum is not forced"
  refuses "has a quorum" force_new_cluster etcd-2
  refuses "has a quorum" eval 'serves() { false; }; force_new_cluster etcd-2'
  # A leader that has seen the others' ends could let them rejoin.
  kill -STOP $(processes etcd-2)
  lose_data etcd-0 etcd-1
  kill -KILL $(processes etcd-2)
  eventually prints "false false false" kubectl get pod etcd-{0..2} --output jsonpath='{..containerStatuses[*].ready}'
  say "a survivor without data is not forced"
  volume=$(uids pvc)
  eventually metrics etcd-2 > /dev/null
  refuses "more writes than etcd-0" force_new_cluster etcd-0
  say "if it is forced all the same, the others keep their data in place"
  WAIT_SECONDS=10 refuses "gave up" force_new_cluster etcd-0 --accept-loss
  eventually logs etcd-2 "another pod is being forced"
  [ -d "$(volume_of data-etcd-2)/data/member" ]
  say "another pod is forced, although crashing pods cannot be compared"
  refuses "etcd-2 cannot be compared" check_pods --force etcd-2
  refuses interrupted eval 'replace_pods() { echo interrupted; false; }; force_new_cluster etcd-2 --accept-loss'
  force_new_cluster etcd-2 --accept-loss
  say "the survivor restarts without forcing another cluster"
  kubectl delete pod etcd-2
  settled 3

  documented helm-chart/snapshot-jobs-1
  ctl put later "than the snapshot"
  say "a wrong file name deletes nothing"
  refuses "the job failed" restore_snapshot missing.db
  prints "than the snapshot" ctl get later --print-value-only
  documented restore/with-helm-2
  intact 3
  prints "" ctl get later
  refuses compacted ctl get later --rev 1000000000
  prints "$volume" uids pvc
  for n in 0 1 2; do compgen -G "$(volume_of data-etcd-$n)/replaced-*/member/state"; done
}

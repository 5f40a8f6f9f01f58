# Runs etcd as Bitnami's chart does. The chart is an imitation, unless `upstream` in this directory is a link to a copy of
# the real one. The image always is: its script only takes the group's rights on the data away, and starts etcd.
source deploy/kubernetes/bitnami.sh

BITNAMI_CHART=$CHECK/scripts/bitnami/upstream
[ -d $BITNAMI_CHART ] || BITNAMI_CHART=$CHECK/scripts/bitnami/chart
say "the chart is ${BITNAMI_CHART##*/} $(sed -n 's/^version: //p' $BITNAMI_CHART/Chart.yaml)"

programs=$(type -P bash cat chmod rm sha256sum go-etcd)
install -D --target-directory /run/bitnami/usr/bin $programs
mv /run/bitnami/usr/bin/{go-,}etcd
cp --parents --dereference $(ldd $programs | grep --only-matching '/lib[^ ]*' | sort --unique) /run/bitnami
echo 'chmod --recursive --silent 700 $ETCD_DATA_DIR; exec etcd' > /run/bitnami/start.sh
import_image example.com/bitnami/etcd:1 /run/bitnami bash /start.sh

cat > old-values.yaml <<END
global: {security: {allowInsecureImages: true}}
image: {registry: example.com, repository: bitnami/etcd, tag: "1"}
customReadinessProbe: {tcpSocket: {port: client}, periodSeconds: 2}
livenessProbe: {enabled: false}
# The node reports no ephemeral storage, which the default asks for.
resourcesPreset: none
preUpgradeJob: {enabled: false}
END
sed -n '/^```yaml/,/^```$/{/^```/!p}' deploy/manual/migrate.md > page-values.yaml

# A client keeps this address and these passwords through all moves.
scheme=http tls_flags=()
client() { etcdctl --endpoints "$scheme://$address:2379" "${tls_flags[@]}" --dial-timeout 20s --command-timeout 20s "$@"; }
root() { client --user "root:$password" "$@"; }
# Prints what a move keeps.
identity() {
  uids service/etcd{,-headless} secret/etcd{,-jwt-token} pvc/data-etcd-0 &&
    kubectl get secret etcd etcd-jwt-token --output jsonpath='{..data}' | sha256sum
}
members() { root member list | cut --delimiter , --fields 1-4; }

# DNS caches a pod's earlier address, or that it had none, and the jobs of a move dial each member by its name.
wait_for_names() {
  local n
  for ((n = $(replicas) - 1; n >= 0; n--)); do
    eventually kubectl exec etcd-0 -- bash -c ": < /dev/tcp/etcd-$n.etcd-headless/2379"
  done
}

# install_bitnami COUNT [HELM_FLAG...]: starts a cluster with a lease and two users.
install_bitnami() {
  helm install etcd $BITNAMI_CHART --values old-values.yaml --set "replicaCount=$1" "${@:2}"
  fill_bitnami
}
fill_bitnami() {
  address=$(kubectl get service etcd --output jsonpath='{.spec.clusterIP}')
  password=$(kubectl get secret etcd --output jsonpath='{.data.etcd-root-password}' | base64 --decode)
  retry all_ready
  wait_for_names
  eventually client endpoint health
  lease=$(client lease grant 7200 | cut --delimiter ' ' --fields 2)
  client put leased value --lease "$lease"
  client user add "root:$password"
  client user grant-role root root
  client user add shop:secret
  client role add shop
  client role grant-permission shop --prefix readwrite shop/
  client user grant-role shop shop
  client auth enable
  kept=$(identity) written=()
}

# serves_all PROGRAM: the members run `etcd` or `ours`, and have the users, the lease and the writes of all earlier calls.
serves_all() {
  local statefulset program=etcd
  statefulset=$(kubectl get statefulset etcd --output json)
  if is_ours "$statefulset"; then program=ours; fi
  prints "$1" echo $program
  written+=($((100 + ${#written[@]})))
  eventually client --user shop:secret put "shop/${written[-1]}" "${written[-1]}"
  eventually prints "$(printf '%s\n' "${written[@]}")" client --user shop:secret get shop/ --prefix --print-value-only
  eventually eval 'root lease timetolive $lease --keys | grep --fixed-strings "keys([leased])"'
  refuses "permission denied" client --user shop:secret get leased
  prints "$kept" identity
  [ "$1" != etcd ] || wait_for_names
}

uninstall() {
  helm uninstall etcd
  kubectl delete pvc --all
}

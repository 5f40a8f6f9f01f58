# A single member, which is the default of Bitnami's chart, moves and grows without Helm: the charts are rendered and applied.
source $CHECK/scripts/control_plane.sh
source $CHECK/scripts/bitnami/common.sh
sed 's/^replicaCount: .*/replicaCount: 1/' page-values.yaml > my-values.yaml
move() { move_from_bitnami etcd deploy/helm --values my-values.yaml; }

say "a release that has more than etcd is refused"
mkdir --parents parent/charts
cp --recursive $BITNAMI_CHART parent/charts/etcd
echo "{apiVersion: v2, name: shop, version: 1.0.0}" > parent/Chart.yaml
{ echo etcd:; sed 's/^/  /' old-values.yaml; } > parent/values.yaml
helm install etcd parent
eventually kubectl get pvc data-etcd-0
refuses "has more than etcd" move
uninstall

# apply CHART [HELM_FLAG...]: each rendering draws a new password and key, so it applies the secrets only once.
apply() {
  local has_secrets
  has_secrets=$(kubectl get secret etcd --ignore-not-found --output name)
  helm template etcd "$@" --no-hooks | kubectl create --filename - --dry-run=client --save-config=false --output json |
    jq --arg has_secrets "$has_secrets" 'select(.kind != "Secret" or $has_secrets == "")' | kubectl apply --filename -
}
# while_applying BLOCK: runs the block, and applies the chart that it asks for.
while_applying() {
  local running flags
  rm --force asked.log
  documented "$1" &> asked.log &
  running=$!
  eventually grep --quiet "Now apply" asked.log
  flags=$(sed -n 's/.*Now apply the output of: helm template etcd //p' asked.log)
  apply $flags
  wait $running
}

say "a hook that may remove the member is refused"
apply $BITNAMI_CHART --values old-values.yaml --set-json 'lifecycleHooks={"preStop": {"exec": {"command": ["cat", "/start.sh"]}}}'
fill_bitnami
refuses removeMemberOnContainerTermination move
apply $BITNAMI_CHART --values old-values.yaml
kubectl rollout status statefulset/etcd
serves_all etcd

while_applying migrate/with-helm-1
serves_all ours
apply deploy/helm --values my-values.yaml --set replicaCount=3
eventually is_settled 3 0
serves_all ours
ids=$(members)

cp old-values.yaml etcd-bitnami.yaml
while_applying roll-back/with-helm-2
serves_all etcd
prints "$ids" members

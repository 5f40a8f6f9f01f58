# An installation of the last release's chart is upgraded with its values, grows its volumes, and gets an account of the operator's.
source $CHECK/scripts/control_plane.sh
mkdir released
tar --extract --file $CHECK/released.tar --directory released

say "two aliases of the chart need two names, and one keeps its name"
mkdir --parents parent/charts
cp --recursive deploy/helm parent/charts/etcd
cat > parent/Chart.yaml <<END
{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [
  {name: etcd, version: "*", alias: one}, {name: etcd, version: "*", alias: two, condition: two.enabled}]}
END
echo "{one: {insecure: true}, two: {insecure: true}}" > parent/values.yaml
services() { helm template shop parent "$@" | sed -n 's/^  serviceName: //p' | xargs; }
refuses "another fullnameOverride" helm template shop parent
prints shop-etcd-peers services --set two.enabled=false
prints "shop-etcd-peers second-peers" services --set two.fullnameOverride=second

say "values that --reuse-values may lack have their defaults"
rendered=$(helm template etcd deploy/helm --set insecure=true)
prints "$rendered" helm template etcd deploy/helm --set insecure=true,rbac=null,serviceAccount=null,terminationGracePeriodSeconds=null

helm install etcd released/deploy/helm --set "image.tag=$IMAGE_TAG,insecure=true"
settled 3
members=$(ctl member list)
say "a backup needs the choice of a key, and the upgrade needs no value"
refuses "set backup.keySecret" helm upgrade etcd deploy/helm --reuse-values --set backup.url=s3://bucket/prod
documented upgrade/with-helm-1
# DNS may still have the earlier address of etcd-0, so these checks dial the pod's own.
without_dns() (
  ctl() { etcdctl --endpoints "$(lookup '{.status.podIP}' pod "$VIA"):2379" "$@"; }
  "$@"
)
without_dns is_settled 3 0
without_dns prints "$members" ctl member list
prints "300 etcd" kubectl get pod etcd-0 --output jsonpath='{.spec.terminationGracePeriodSeconds} {.spec.serviceAccountName}'
helm upgrade etcd deploy/helm --reuse-values --set replicaCount=1
settled 1

say "larger volumes restart no member, even after a rollout restart"
kubectl rollout restart statefulset/etcd
settled 1
pod=$(uids pod etcd-0)
documented configure/grow-the-volumes-1
settled 1
prints "$pod" uids pod etcd-0

say "the operator's own account and role"
kubectl create serviceaccount own
kubectl get role etcd --output json | jq '.metadata = {name: "own"}' | kubectl create --filename -
kubectl create rolebinding own --role own --serviceaccount etcd:own
helm upgrade etcd deploy/helm --reuse-values --set rbac.create=false,serviceAccount.create=false,serviceAccount.name=own
settled 1
prints "" kubectl get serviceaccount,role,rolebinding etcd --ignore-not-found
helm test etcd

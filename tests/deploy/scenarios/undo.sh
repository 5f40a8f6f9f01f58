# A namespace and a custom resource definition are deleted, and undo brings them back.
source $CHECK/scripts/control_plane.sh

# Prints these objects, except for what undo, their controllers or the kubelet change.
stored() {
  kubectl get "$@" --output json |
    jq --sort-keys 'del(.. | .resourceVersion?, .managedFields?, (.status? | .conditions?, .containerStatuses?, .podIP?, .podIPs?))'
}
objects() { stored deployment,replicaset,pod,service,secret,configmap,serviceaccount,widget --namespace "$1"; }
widgets() { stored crd widgets.example.com && stored widget --all-namespaces; }
phase() { kubectl get namespace prod --output jsonpath='{.status.phase}'; }
now() { date --utc +%FT%T.%6NZ; }
# puts_since TIME KEY: prints their revisions.
puts_since() { etcdctl history "$2" | awk -F ', ' -v time="$1" '$2 >= time && $5 == "PUT" {print $1}'; }

kubectl create --filename - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
END
kubectl wait --for condition=Established crd/widgets.example.com
# The name of the second begins with that of the first.
for namespace in prod prod-eu; do
  kubectl create namespace $namespace
  eventually kubectl get serviceaccount default --namespace $namespace
  kubectl create --namespace $namespace --filename - <<END
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: $namespace}}
  - {apiVersion: v1, kind: Secret, metadata: {name: leaked}}
  - {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 2379}]}}
  - {apiVersion: example.com/v1, kind: Widget, metadata: {name: small}, spec: {size: 1}}
  - {apiVersion: example.com/v1, kind: Widget, metadata: {name: large}, spec: {size: 9}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          automountServiceAccountToken: false
          securityContext: {}
          containers:
            - name: web
              image: etcd-rust:$IMAGE_TAG
              command: [etcd, --data-dir=/data/etcd]
              volumeMounts: [{name: data, mountPath: /data}]
          volumes: [{name: data, emptyDir: {}}]
END
  kubectl rollout status deployment/web --namespace $namespace
done
# More than fit into one txn, and undo writes them before their owner.
jq --null-input --arg uid "$(uids widget large --namespace prod)" 'range(130) | {apiVersion: "v1", kind: "ConfigMap",
  metadata: {name: "part-\(.)", ownerReferences: [{apiVersion: "example.com/v1", kind: "Widget", name: "large", $uid}]}}' |
  kubectl create --namespace prod --filename - > /dev/null
kubectl label namespace prod team=shop
earlier=$(now)
kubectl delete secret leaked --namespace prod
before=$(stored namespace prod && objects prod)
address=$(kubectl get service web --namespace prod --output jsonpath='{.spec.clusterIP}')

time=$(now)
kubectl delete namespace prod --wait=false
kubectl delete secret leaked --namespace prod-eu
other=$(objects prod-eu)
checked runbook-deleted-keys/a-kubernetes-namespace-1
mapfile -t puts < <(puts_since "$time" /registry/namespaces/prod)

say "after too late a revision, the namespace vanishes again"
stop_controllers
DELETED=${puts[1]} documented runbook-deleted-keys/a-kubernetes-namespace-2 <<< y
prints Terminating phase
start_controllers
documented runbook-deleted-keys/a-kubernetes-namespace-1

say "after the right one, it stays"
stop_controllers
DELETED=${puts[0]} documented runbook-deleted-keys/a-kubernetes-namespace-2 <<< y
start_controllers
# Once an orphan is gone, the garbage collector has had its chance. The namespace's controller waits five seconds.
kubectl create --filename - <<< '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orphan",
  "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}]}}'
kubectl wait --for delete configmap/orphan --timeout 5m
sleep 10
prints Active phase
diff <(echo "$before") <(stored namespace prod && objects prod)
diff <(echo "$other") <(objects prod-eu)
eventually prints prod/web kubectl get ipaddress "$address" --output jsonpath='{.spec.parentRef.namespace}/{.spec.parentRef.name}'
eventually kubectl exec deployment/web --namespace prod -- etcdctl endpoint health

say "an earlier time brings back what was deleted before the namespace"
refuses NotFound kubectl get secret leaked --namespace prod
etcdctl undo --match /registry/namespaces/prod --match '/registry/*/prod/*' --to "$earlier" --only-deleted <<< y
kubectl get secret leaked --namespace prod
refuses NotFound kubectl get secret leaked --namespace prod-eu

kubectl delete widget small --namespace prod-eu
before=$(widgets)
time=$(now)
kubectl delete crd widgets.example.com --wait=false
documented runbook-deleted-keys/a-custom-resource-definition-1
mapfile -t puts < <(puts_since "$time" /registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com)

say "after too late a revision, the definition vanishes again"
DELETED=${puts[1]} documented runbook-deleted-keys/a-custom-resource-definition-2 <<< y
documented runbook-deleted-keys/a-custom-resource-definition-1

say "after the right one, it stays"
DELETED=${puts[0]} documented runbook-deleted-keys/a-custom-resource-definition-2 <<< y
sleep 10
diff <(echo "$before") <(widgets)
kubectl patch widget large --namespace prod --type merge --patch '{"spec": {"size": 10}}'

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
# Once an orphan is gone, the garbage collector has had its chance. The namespace's controller waits five seconds.
await_controllers() {
  kubectl create --filename - <<< '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orphan",
    "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "none", "uid": "none"}]}}'
  kubectl wait --for delete configmap/orphan --timeout 5m
  sleep 10
}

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
# More than undo has in flight at once, and their keys come before their owner's.
jq --null-input --arg uid "$(uids widget large --namespace prod)" 'range(130) | {apiVersion: "v1", kind: "ConfigMap",
  metadata: {name: "part-\(.)", ownerReferences: [{apiVersion: "example.com/v1", kind: "Widget", name: "large", $uid}]}}' |
  kubectl create --namespace prod --filename - > /dev/null
kubectl label namespace prod team=shop
earlier=$(now)
kubectl delete secret leaked --namespace prod
before=$(stored namespace prod && objects prod)
address=$(kubectl get service web --namespace prod --output jsonpath='{.spec.clusterIP}')

say "a namespace comes back after it is gone"
kubectl delete namespace prod --wait=false
kubectl delete secret leaked --namespace prod-eu
other=$(objects prod-eu)
kubectl wait --for delete namespace/prod --timeout 10m
refuses "stopped? [y/N]" etcdctl kube undo namespace/prod <<< n
stop_controllers
documented runbook-deleted-keys/a-kubernetes-namespace-1 <<< $'y\ny'
start_controllers
await_controllers
documented runbook-deleted-keys/a-kubernetes-namespace-2
prints Active phase
diff <(echo "$before") <(stored namespace prod && objects prod)
diff <(echo "$other") <(objects prod-eu)
prints prod/web kubectl get ipaddress "$address" --output jsonpath='{.spec.parentRef.namespace}/{.spec.parentRef.name}'
eventually kubectl exec deployment/web --namespace prod -- etcdctl endpoint health

say "an earlier time brings back what was deleted before the namespace"
refuses NotFound kubectl get secret leaked --namespace prod
etcdctl undo --match /registry/namespaces/prod --match '/registry/*/prod/*' --to "$earlier" --only-deleted <<< y
kubectl get secret leaked --namespace prod
refuses NotFound kubectl get secret leaked --namespace prod-eu

say "a namespace that hangs on a finalizer comes back with its volume"
kubectl create --namespace prod --filename - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, finalizers: [example.com/hold]}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
END
kubectl wait --for jsonpath='{.status.phase}'=Bound pvc/data --namespace prod --timeout 5m
before=$(stored namespace prod && stored pvc,pv --namespace prod)
kubectl delete namespace prod --wait=false
kubectl wait --for jsonpath='{.metadata.deletionTimestamp}' pvc/data --namespace prod --timeout 5m
kubectl wait --for delete deployment/web --namespace prod --timeout 5m
stop_controllers
checked runbook-deleted-keys/a-kubernetes-namespace-1 <<< $'y\ny'
start_controllers
await_controllers
diff <(echo "$before") <(stored namespace prod && stored pvc,pv --namespace prod)
eventually kubectl exec deployment/web --namespace prod -- etcdctl endpoint health

say "a definition comes back with its objects, and with what they owned"
kubectl delete widget small --namespace prod-eu
before=$(widgets && stored configmap --namespace prod)
kubectl delete crd widgets.example.com
kubectl wait --for delete configmap/part-0 --namespace prod --timeout 5m
stop_controllers
documented runbook-deleted-keys/a-custom-resource-definition-1 <<< $'y\ny'
start_controllers
await_controllers
documented runbook-deleted-keys/a-custom-resource-definition-2
diff <(echo "$before") <(widgets && stored configmap --namespace prod)
kubectl patch widget large --namespace prod --type merge --patch '{"spec": {"size": 10}}'

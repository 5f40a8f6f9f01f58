# Undo takes back the deletion of a namespace at each of its stages, a bad apply, and the deletion of a definition.
source $CHECK/scripts/control_plane.sh

# Prints these objects, except for what undo, their controllers or the kubelet change.
stored() {
  kubectl get "$@" --output json |
    jq --sort-keys 'del(.. | .resourceVersion?, .managedFields?, .status?.conditions?,
      (objects | select(.kind | IN("Deployment", "ReplicaSet", "Pod")) | .status))'
}
objects() { stored namespace "$1" && stored deployment,replicaset,service,secret,configmap,serviceaccount,widget --namespace "$1"; }
volumes() { stored pvc,pv --namespace prod; }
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
# Runs etcdctl on the Deployment in prod, through its Service.
web() { etcdctl --endpoints "$address:2379" --dial-timeout 1s --command-timeout 2s "$@"; }
serves_its_data() { eventually prints paid web get order --print-value-only; }

# create_claim NAMESPACE: its volume is erased once the claim is gone, as is the default of a storage class.
create_claim() {
  kubectl create --namespace "$1" --filename - <<< '{"apiVersion": "v1", "kind": "PersistentVolumeClaim",
    "metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}'
  kubectl wait --for jsonpath='{.status.phase}'=Bound pvc/data --namespace "$1" --timeout 5m
  kubectl patch pv "pvc-$(uids pvc data --namespace "$1")" --patch '{"spec": {"persistentVolumeReclaimPolicy": "Delete"},
    "metadata": {"annotations": {"pv.kubernetes.io/provisioned-by": "example.com/directories"}}}'
}
# Stands in for the part of a storage driver that erases released volumes.
erase_volumes() {
  local name phase
  while sleep 1; do
    while read -r name phase; do
      [ "$phase" = Released ] || continue
      rm --recursive --force "${VOLUMES:?}/${name#pvc-}"
      kubectl delete pv "$name" --ignore-not-found --wait=false || break
    done < <(kubectl get pv --watch --output jsonpath='{.metadata.name} {.status.phase}{"\n"}')
  done
}
start_eraser() {
  erase_volumes &>> volumes.log &
  eraser=$!
}
# The runbook's steps before and after an undo of the namespace.
stop_deletion() {
  stop_controllers
  kill $eraser
}
resume() {
  start_controllers
  start_eraser
  await_controllers
  documented runbook-deleted-keys/a-kubernetes-namespace-2
  prints Active phase
}

BUILT_IN=(v1/{namespaces,pods,services,secrets,configmaps,serviceaccounts,persistentvolumeclaims,persistentvolumes}
  apps/v1/{deployments,replicasets} discovery.k8s.io/v1/endpointslices networking.k8s.io/v1/ipaddresses
  apiextensions.k8s.io/v1/customresourcedefinitions)
informed() { curl --silent --fail "http://127.0.0.1:8080/$1" | sort; }
listed() {
  kubectl get "$(printf '%s,' "${BUILT_IN[@]##*/}")widgets" --all-namespaces \
    --output jsonpath='{range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.metadata.resourceVersion}{"\n"}{end}' | sort
}
informers_agree() {
  local objects
  objects=$(listed) && diff <(echo "$objects") <(informed objects)
}
# The informers hold every object, and have learned of all changes by their watches. That of widgets ends with the definition.
check_informers() {
  eventually informers_agree
  diff <(printf '%s\n' "${BUILT_IN[@]##*/}" | sort) <(informed lists | grep --invert-match widgets)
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
informers "${BUILT_IN[@]}" example.com/v1/widgets &> informers.log &
start_eraser
# The name of the second begins with that of the first.
for namespace in prod prod-eu; do
  kubectl create namespace $namespace
  eventually kubectl get serviceaccount default --namespace $namespace
  create_claim $namespace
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
      strategy: {type: Recreate}
      template:
        metadata: {labels: {app: web}}
        spec:
          automountServiceAccountToken: false
          securityContext: {fsGroup: 1000}
          containers:
            - name: web
              image: etcd-rust:$IMAGE_TAG
              command: [etcd, --data-dir=/data/etcd, "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://web:2379"]
              # A key under `drain/` keeps the container running while its pod terminates.
              lifecycle: {preStop: {exec: {command: [etcdctl, lock, drain, etcdctl, version]}}}
              volumeMounts: [{name: data, mountPath: /data}]
          volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
END
done
# More than undo has in flight at once, and their keys come before their owner's.
jq --null-input --arg uid "$(uids widget large --namespace prod)" 'range(130) | {apiVersion: "v1", kind: "ConfigMap",
  metadata: {name: "part-\(.)", ownerReferences: [{apiVersion: "example.com/v1", kind: "Widget", name: "large", $uid}]}}' |
  kubectl create --namespace prod --filename - > /dev/null
kubectl label namespace prod team=shop
for namespace in prod prod-eu; do kubectl rollout status deployment/web --namespace $namespace; done
address=$(kubectl get service web --namespace prod --output jsonpath='{.spec.clusterIP}')
volume=$(uids pvc data --namespace prod)
eventually web put order paid
check_informers

say "a namespace comes back with its volume while it terminates"
web put drain/held ""
read -r pod pod_address < <(kubectl get pod --namespace prod --output jsonpath='{.items[0].metadata.name} {.items[0].status.podIP}{"\n"}')
before=$(objects prod && volumes)
kubectl delete namespace prod --wait=false
# Kubernetes deletes the other objects once the pods are gone.
kubectl wait --for jsonpath='{.metadata.deletionTimestamp}' pod --all --namespace prod --timeout 5m
stop_deletion
documented runbook-deleted-keys/a-kubernetes-namespace-1 <<< $'y\ny' > undone
grep "overwrite, /registry/pods/prod/web-" undone
etcdctl --endpoints "$pod_address:2379" del drain/held
resume
# The kubelet goes on to stop this pod, and only the next one proves that the data are on the volume.
kubectl wait --for jsonpath='{.status.phase}'=Succeeded pod "$pod" --namespace prod --timeout 5m
serves_its_data
kubectl delete pod "$pod" --namespace prod
diff <(echo "$before") <(objects prod && volumes)
check_informers

say "a namespace that hangs on a finalizer comes back with its volume"
kubectl patch pvc data --namespace prod --patch 'metadata: {finalizers: [example.com/hold]}'
before=$(objects prod && volumes)
kubectl delete namespace prod --wait=false
eventually prints 0 eval 'kubectl get pod,deployment,service,configmap --namespace prod --output name | wc --lines'
eventually prints '["example.com/hold"]' kubectl get pvc data --namespace prod --output jsonpath='{.metadata.finalizers}'
stop_deletion
checked runbook-deleted-keys/a-kubernetes-namespace-1 <<< $'y\ny'
resume
serves_its_data
diff <(echo "$before") <(objects prod && volumes)
check_informers
kubectl patch pvc data --namespace prod --patch 'metadata: {$deleteFromPrimitiveList/finalizers: [example.com/hold]}'

say "a bad apply is taken back"
CHANGED=$(kubectl set image deployment/web web=shop:1.28 --namespace prod --field-manager helm --output jsonpath='{.metadata.resourceVersion}')
eventually prints shop:1.28 kubectl get pod --namespace prod --output jsonpath='{..spec.containers[0].image}'
# This is the controller's last write. Undo would leave an object that changes after the plan.
kubectl wait --for jsonpath='{.status.updatedReplicas}'=1 deployment/web --namespace prod --timeout 5m
documented kubernetes-history/undo-a-bad-apply-1 <<< y
documented kubernetes-history/undo-a-bad-apply-2
serves_its_data
check_informers

say "a namespace comes back after it is gone, and undo lists its erased volume"
earlier=$(now)
kubectl delete secret leaked --namespace prod
before=$(objects prod && stored pod --namespace prod)
kubectl delete namespace prod --wait=false
kubectl delete secret leaked --namespace prod-eu
other=$(objects prod-eu && stored pod,pvc --namespace prod-eu)
kubectl wait --for delete namespace/prod "pv/pvc-$volume" --timeout 10m
[ ! -e "$VOLUMES/$volume" ]
refuses "stopped? [y/N]" etcdctl kube undo namespace/prod <<< n
stop_deletion
documented runbook-deleted-keys/a-kubernetes-namespace-1 <<< $'y\ny' &> undone
grep "pvc-$volume, the volume of persistentvolumeclaim/data -n prod, is deleted, and its data are erased" undone
resume
diff <(echo "$before") <(objects prod && stored pod --namespace prod)
diff <(echo "$other") <(objects prod-eu && stored pod,pvc --namespace prod-eu)
prints prod/web kubectl get ipaddress "$address" --output jsonpath='{.spec.parentRef.namespace}/{.spec.parentRef.name}'
kubectl wait --for jsonpath='{.status.phase}'=Lost pvc/data --namespace prod --timeout 5m
check_informers

say "a claim that is created anew gets an empty volume"
kubectl delete pvc/data --namespace prod --wait=false
kubectl delete pod --all --namespace prod
kubectl wait --for delete pvc/data --namespace prod --timeout 5m
create_claim prod
eventually prints "" web get order

say "an earlier time brings back what was deleted before the namespace"
refuses NotFound kubectl get secret leaked --namespace prod
etcdctl undo --match /registry/namespaces/prod --match '/registry/*/prod/*' --to "$earlier" --only-deleted <<< y
kubectl get secret leaked --namespace prod
refuses NotFound kubectl get secret leaked --namespace prod-eu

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
check_informers

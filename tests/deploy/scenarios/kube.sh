# `etcdctl kube` prints the objects that kubectl prints, shows their changes, and takes those back.
# shellcheck shell=bash source=/dev/null
source "$CHECK/scripts/control_plane.sh"

# Reads YAML as kubectl does, and prints its objects as JSON. Some are stored in an earlier version with the same fields.
parsed() { kubectl patch --local --filename - --type merge --patch '{}' --output json | jq --slurp --sort-keys 'sort_by(.metadata.uid) | del(.[].apiVersion)'; }
# is_as_in_kubectl NAME: both print the same objects of that resource.
is_as_in_kubectl() { diff <(kubectl get "$1" --all-namespaces --output yaml | parsed) <(etcdctl kube get "$1" -A | parsed); }
# apply IMAGE: applies a Deployment as Helm would.
apply() {
  kubectl apply --server-side --field-manager helm --namespace prod --filename - <<END
apiVersion: apps/v1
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
          image: $1
          command: [etcd, --data-dir=/data/etcd]
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
END
}
image() { kubectl get deployment web --namespace prod --output jsonpath='{..containers[0].image}'; }

kubectl create namespace prod
eventually kubectl get serviceaccount default --namespace prod
kubectl create --namespace prod --filename "$CHECK/scripts/kinds.yaml"
kubectl create --filename - <<END
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: a}
spec: {signerName: example.com/none, usages: [client auth], request: $(openssl req -new -key ca.key -subj /CN=a | base64 --wrap 0)}
END
apply "etcd-rust:$IMAGE_TAG"
kubectl rollout status deployment/web --namespace prod

say "each resource has kubectl's YAML, and its short names"
for resource in $(kubectl api-resources --verbs watch --output name); do
  case $resource in
    # These are stored in a version with other fields.
    customresourcedefinitions.* | events.events.k8s.io) continue ;;
    # Issuers stand for the custom resources.
    certificates.cert-manager.io | *.coreos.com) continue ;;
  esac
  eventually eval "kubectl get $resource --all-namespaces --output name | grep --count ."
  eventually is_as_in_kubectl "$resource"
done
kubectl api-resources --verbs watch --output json |
  jq --raw-output '.resources[] | select(.group != "events.k8s.io") | .shortNames[]? + " " + .name' > short-names
[ -s short-names ]
while read -r short plural; do
  revision=$(etcdctl get any --write-out json | jq .header.revision)
  cmp <(etcdctl kube get "$plural" -A --rev "$revision") <(etcdctl kube get "$short" -A --rev "$revision")
done < short-names

say "a bad apply is found and taken back"
apply shop:1.28
kubectl wait --for jsonpath='{.status.observedGeneration}'=2 deployment/web --namespace prod
eventually prints 2 kubectl get deployment web --namespace prod --output jsonpath='{.status.replicas}'
documented kubernetes-history/find-what-changed-1 > changes
grep -- '+  *image: shop:1.28' changes
shows kubernetes-history/find-what-changed-1 changes
refuses "" grep 'hunter2\|aHVudGVyMg' <(etcdctl kube history secret/password -n prod)
CHANGED=$(awk -F ', ' '$3 == "helm" && $4 == "changed" {print $1}' changes)
export CHANGED
documented kubernetes-history/find-what-changed-2 | grep "image: etcd-rust:$IMAGE_TAG"
checked kubernetes-history/undo-a-bad-apply-1 <<< y
documented kubernetes-history/undo-a-bad-apply-2
prints "etcd-rust:$IMAGE_TAG" image

say "a deleted object comes back by an undo, and by kubectl"
content() { kubectl get configmap settings --namespace prod --output json | jq '[.data, .binaryData, .metadata.labels]'; }
before=$(content)
kubectl delete configmap settings --namespace prod
checked kubernetes-history/restore-a-deleted-object-1
documented kubernetes-history/restore-a-deleted-object-2 <<< y
documented kubernetes-history/restore-a-deleted-object-3
prints "$before" content
etcdctl snapshot save backup.db
kubectl delete configmap settings --namespace prod
etcdctl kube get configmap/settings -n prod --from-snapshot backup.db | kubectl create --filename -
prints "$before" content
documented kubernetes-history/read-objects-from-a-snapshot-1 | grep 'kind: Deployment'

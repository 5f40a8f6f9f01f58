# Stands in for a storage driver. Each claim gets a new directory as a local volume, whose size nothing enforces.
VOLUMES=$PWD/volumes

# volume_of CLAIM: prints its directory.
volume_of() {
  local uid
  uid=$(kubectl get pvc "$1" --output jsonpath='{.metadata.uid}') && echo "$VOLUMES/$uid"
}

# Creates and grows volumes until the scenario ends. After an error, a new watch lists all claims again.
provision_volumes() {
  local namespace name uid phase wanted actual
  local columns='{.metadata.namespace} {.metadata.name} {.metadata.uid} {.status.phase} {.spec.resources.requests.storage} {.status.capacity.storage}'
  while sleep 1; do
    while read -r namespace name uid phase wanted actual; do
      [[ $wanted != "$actual" && $phase != Lost ]] || continue
      if [ -n "$actual" ]; then
        kubectl patch pv "pvc-$uid" --patch "spec: {capacity: {storage: $wanted}}" &&
          kubectl patch pvc "$name" --namespace "$namespace" --subresource status --patch "status: {capacity: {storage: $wanted}}"
      elif [ ! -d "$VOLUMES/$uid" ]; then
        create_volume "$namespace" "$name" "$uid" "$wanted" && mkdir --parents "$VOLUMES/$uid"
      fi || break
    done < <(kubectl get pvc --all-namespaces --watch --output jsonpath="$columns"'{"\n"}')
  done
}

# create_volume NAMESPACE CLAIM UID SIZE
create_volume() {
  kubectl apply --server-side --validate=false --filename - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: pvc-$3}
spec:
  storageClassName: directories
  capacity: {storage: $4}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: "$1", name: "$2", uid: $3}
  local: {path: $VOLUMES/$3}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
}

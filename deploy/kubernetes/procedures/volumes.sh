# Creates and grows the members' claims.

# claims_of: prints the claim of each pod on standard input.
claims_of() { sed 's/^/data-/'; }

# ensure_claim POD: creates its claim if that is missing, as the StatefulSet would.
ensure_claim() {
  local claim=data-$1
  local template
  kubectl get pvc "$claim" >/dev/null && return
  template=$(lookup '{.spec.volumeClaimTemplates[0]}' statefulset "$STATEFULSET") || return
  patched "metadata: {name: $claim}" <<<"$template" | kubectl create --filename -
}

# grow_volumes SIZE
grow_volumes() {
  local size=$1
  local claims statefulsets statefulset
  claims=$(kubectl get pvc $(all_pods | claims_of) --ignore-not-found --output name) || return
  kubectl patch $claims --patch "spec: {resources: {requests: {storage: $size}}}" || return
  statefulsets=$(kubectl get statefulset "$STATEFULSET" "$STATEFULSET-replica" --ignore-not-found --output name) || return
  for statefulset in $statefulsets; do
    recreate_with_size "$statefulset" "$size" || return
  done
}

# recreate_with_size statefulset/NAME SIZE: the size in a StatefulSet cannot change, so it is created anew around its pods.
recreate_with_size() {
  local statefulset=$1
  local patch="[{op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: $2}]"
  local owners manifest
  owners=$(kubectl get "$statefulset" --output jsonpath='{.metadata.managedFields}') || return
  manifest=$(kubectl patch "$statefulset" --dry-run=client --output json --type json --patch "$patch") || return
  kubectl delete "$statefulset" --cascade=orphan || return
  kubectl create --filename - <<<"$manifest" || return
  # The fields keep their owners, or the next server-side apply would conflict.
  kubectl patch "$statefulset" --type merge --patch "{\"metadata\": {\"managedFields\": $owners}}"
}

# The migration and the rollback of deploy/manual/bitnami.md. Source this file in bash. Each reads from the StatefulSet how far an
# earlier call got, so it can be repeated.
source "$(dirname "${BASH_SOURCE[0]}")/procedures.sh"

# move_from_bitnami RELEASE CHART [HELM_FLAG...]
move_from_bitnami() {
  local old new count n
  read_statefulsets "$@" || return
  is_ours "$new" || { refuse "$2 is not this project's chart"; return; }
  if ! is_ours "$old"; then
    count=$(field "$new" '{.spec.replicas}') && apply_chart "$@" --dry-run=client > /dev/null || return
    if [ "$old" ]; then
      [ "$(replicas)" = "$count" ] || { refuse "set replicaCount to $(replicas), and scale after the migration"; return; }
      same_layout "$old" "$new" && can_stop_bitnami || return
    fi
    for ((n = 0; n < count; n++)); do
      on_volume "$new" $n etcdutl preflight || return
      # Only root may list the users.
      [ -z "$old" ] || on_volume "$new" $n etcdctl user list || return
    done
    [ -z "$old" ] || save_bitnami "$1" "$new" || return
    kubectl get secret "$STATEFULSET" "$STATEFULSET-jwt-token" --ignore-not-found --output name |
      xargs -I {} kubectl annotate {} helm.sh/resource-policy=keep --overwrite &&
      delete_statefulset && apply_chart "$@" || return
  fi
  retry all_ready && retry all_serve
}

# move_to_bitnami RELEASE CHART [HELM_FLAG...]
move_to_bitnami() {
  local old new members count version n
  members=$(kubectl get configmap "$STATEFULSET-bootstrap" --ignore-not-found --output jsonpath='{.data.ETCD_INITIAL_CLUSTER}') || return
  count=$(tr , '\n' <<< "$members" | grep --count =) && set -- "$@" --set "replicaCount=$count"
  # With it, members that start together delete their data, and restore an old snapshot.
  set -- "$@" --set disasterRecovery.enabled=false
  read_statefulsets "$@" || return
  if is_ours "$old"; then
    same_layout "$old" "$new" && has_only_voters "$count" && apply_chart "$@" --dry-run=server > /dev/null || return
    # This also shows that the image can still be pulled.
    version=$(JOB_IMAGE=$(field "$new" '{.spec.template.spec.containers[0].image}') on_volume "$old" 0 etcd --version)
    [[ $version =~ etcd\ Version:\ (3\.[0-9]+) ]] || { refuse "the image of $2 does not run etcd: $version"; return; }
    version=${BASH_REMATCH[1]}
    stop_members || return
    for ((n = 0; n < count; n++)); do
      on_volume "$old" $n etcdutl rollback --data-dir /var/lib/etcd/data --target-version "$version" --dry-run || return
    done
    for ((n = 0; n < count; n++)); do
      on_volume "$old" $n etcdutl rollback --data-dir /var/lib/etcd/data --target-version "$version" || return
    done
    old=
  fi
  [ "$old" ] || { delete_statefulset && apply_chart "$@"; } && retry all_ready
}

is_ours() { [[ $1 = *--statefulset=* ]]; }
# field MANIFEST JSONPATH
field() { kubectl patch --local --filename - --type merge --patch '{}' --output "jsonpath=$2" <<< "$1"; }
all_ready() { kubectl wait --for "jsonpath={.status.readyReplicas}=$(replicas)" "statefulset/$STATEFULSET" --timeout 5s; }

# Takes the arguments of a move. Sets the caller's `old` to the StatefulSet, if there is one, and `new` to the chart's.
read_statefulsets() {
  local name
  new=$(helm template "$@" --show-only templates/statefulset.yaml) && name=$(field "$new" '{.metadata.name}') &&
    old=$(kubectl get statefulset "$STATEFULSET" --ignore-not-found --output json) || return
  [ "$name" = "$STATEFULSET" ] || { refuse "the chart's StatefulSet is $name, but STATEFULSET is $STATEFULSET"; return; }
  kubectl get pvc "data-$STATEFULSET-0" > /dev/null
}

# Prints the settings of a StatefulSet that its data and its clients depend on, alike for both charts.
layout() {
  local pod=.spec.template.spec name variables=
  for name in ETCD_{INITIAL_ADVERTISE_PEER_URLS,ADVERTISE_CLIENT_URLS,AUTH_TOKEN,{,PEER_}{AUTO_TLS,TRUSTED_CA_FILE}}; do
    variables+="$name {$pod.containers[0].env[?(@.name==\"$name\")].value}"$'\n'
  done
  field "$1" "claims {.spec.volumeClaimTemplates[*].metadata.name}
runAsUser {$pod.securityContext.runAsUser} {$pod.containers[0].securityContext.runAsUser}
fsGroup {$pod.securityContext.fsGroup}
$variables" | sed -E "s/ +$//; s/^runAsUser.* /runAsUser /; s/,.*//; s/ simple$//; s/_FILE .+/_FILE set/
    s|//[^.]*|//POD|; s/[$][(]POD_NAMESPACE[)]/$(field "$1" '{.metadata.namespace}')/"
}

same_layout() {
  local old new
  old=$(layout "$1") && new=$(layout "$2") || return
  [ "$old" = "$new" ] || refuse "the cluster (<) and the values (>) differ
$(diff <(echo "$old") <(echo "$new") | grep '^[<>]')"
}

can_stop_bitnami() {
  local found
  found=$(kubectl get pod "$STATEFULSET-"{0..6} --ignore-not-found --output jsonpath='{..lifecycle.preStop}') || return
  [ -z "$found" ] || { refuse "a preStop hook would remove the members: set removeMemberOnContainerTermination=false"; return; }
  found=$(kubectl get pvc "data-$STATEFULSET-"{0..6} --ignore-not-found --output jsonpath='{..ownerReferences}') || return
  [ -z "$found" ] || refuse "the claims would be deleted: set persistentVolumeClaimRetentionPolicy.enabled=false"
}

# has_only_voters COUNT: a cluster that does not answer is taken to have the members that its values ask for.
has_only_voters() {
  local size list
  size=$(replicas) && list=$(kubectl get statefulset "$STATEFULSET-replica" --ignore-not-found --output name) || return
  [ -z "$list" ] || { refuse "set readReplicas=0 first"; return; }
  ((size == 0 || size == $1)) || { refuse "the StatefulSet has $size pods: set replicaCount=$size first"; return; }
  list=$(ctl member list --consistency s 2> /dev/null) || return 0
  (($(wc -l <<< "$list") == $1 && $(grep --count ', started, .*false$' <<< "$list") == $1)) ||
    refuse "the members are not yet the $1 voters that the values ask for"
}

# save_bitnami RELEASE STATEFULSET: compares the members' data, and saves a snapshot and the release's values here.
save_bitnami() (
  umask 077
  local file=$STATEFULSET-$(date +%Y%m%d-%H%M%S).db copy=/bitnami/etcd/before-move.db report
  report=$(on_volume "$2" 0 etcdctl doctor 2> /dev/null)
  echo "$report"
  [[ $report = *"voters serve"* && $report != *different-* ]] || { refuse "see what etcdctl doctor has found"; return; }
  on_volume "$2" 0 etcdctl snapshot save /var/lib/etcd/before-move.db &&
    kubectl exec "$STATEFULSET-0" -- cat $copy > "$file" &&
    [ "$(kubectl exec "$STATEFULSET-0" -- sha256sum $copy)" = "$(openssl sha256 -r < "$file" | cut -c -64)  $copy" ] &&
    kubectl exec "$STATEFULSET-0" -- rm $copy || { rm -f "$file"; refuse "could not save a snapshot"; return; }
  echo "saved $file"
  [ -z "$(helm_release)" ] || helm get values "$1" --output yaml > "$STATEFULSET-bitnami.yaml"
)

# on_volume STATEFULSET N COMMAND...: runs the command in a job with the settings and the claim of that StatefulSet's
# pod N. JOB_IMAGE replaces its image. While the pod runs, only its node can mount the claim.
on_volume() {
  local pod=$STATEFULSET-$2 spec node command
  spec=$(field "$1" '{.spec.template.spec}') &&
    node=$(kubectl get pod "$pod" --ignore-not-found --output jsonpath='{.spec.nodeName}') || return
  printf -v command '"%s",' "${@:3}"
  echo "$pod: ${*:3}"
  kubectl patch --local --filename - --output yaml --patch "
    spec:
      template:
        spec:
          restartPolicy: Never
          nodeName: '$node'
          affinity: null
          topologySpreadConstraints: null
          serviceAccount: null
          serviceAccountName: null
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          volumes: [{name: data, persistentVolumeClaim: {claimName: data-$pod}}]
          containers:
            - name: etcd
              command: [$command]
              ${JOB_IMAGE:+image: $JOB_IMAGE}
              envFrom: null
              startupProbe: null
              livenessProbe: null
              readinessProbe: null
              resources: {requests: {cpu: 10m, memory: 64Mi}}" <<END |
{"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "$STATEFULSET-move"},
 "spec": {"backoffLimit": 0, "template": {"metadata": {"labels": {"$STATEFULSET-client": "true"}}, "spec": $spec}}}
END
    kubectl set env --local --filename - "ETCD_NAME=$pod" --output yaml | run_job "$STATEFULSET-move"
}

# The charts' selectors differ, and a selector cannot change. The claims stay.
delete_statefulset() {
  kubectl delete statefulset "$STATEFULSET" --ignore-not-found &&
    kubectl wait --for delete pod "$STATEFULSET-"{0..6} --timeout "${WAIT_SECONDS}s"
}

# Prints the release that owns the Services, or nothing if the chart was rendered and applied.
helm_release() {
  kubectl get service "$STATEFULSET" "$STATEFULSET-headless" --ignore-not-found \
    --output jsonpath='{.items[0].metadata.annotations.meta\.helm\.sh/release-name}'
}

# Takes the arguments of a move. Bitnami's hook fails while no member runs, and ours is not needed.
apply_chart() {
  local release
  release=$(helm_release) || return
  if [ -z "$release" ]; then
    echo "Helm does not manage the cluster. Now apply the output of: helm template $* --no-hooks"
  elif [ "$release" != "$1" ]; then
    refuse "the cluster belongs to the release $release"
  elif [[ $(helm get metadata "$1" --output json) != *'"chart":"etcd"'* ]]; then
    refuse "the release $1 has more than etcd, and the migration would delete the rest"
  else
    helm upgrade "$@" --reset-values --no-hooks
  fi
}

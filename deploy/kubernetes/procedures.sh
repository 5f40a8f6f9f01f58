# The steps of the procedures in deploy/manual/kubernetes.md and the runbooks. Source this file in bash. The functions use
# kubectl's current namespace, and stop at the first command that fails.

# The StatefulSet.
STATEFULSET=${STATEFULSET:-etcd}
# The member in which etcdctl runs.
VIA=$STATEFULSET-0
# How long one step may take.
WAIT_SECONDS=${WAIT_SECONDS:-600}

ctl() { kubectl exec "$VIA" -- etcdctl "$@"; }
replicas() { kubectl get statefulset "$STATEFULSET" --output jsonpath='{.spec.replicas}'; }
scale() { kubectl scale statefulset "$STATEFULSET" --replicas "$1"; }
# Pods of other charts may have the same app.kubernetes.io/name.
voters_selector() { echo "statefulset.kubernetes.io/pod-name in ($(echo "$STATEFULSET-"{0..6} | tr ' ' ,))"; }

# Repeats a command until it succeeds, and prints each new error.
retry() {
  local deadline=$((SECONDS + WAIT_SECONDS)) output last=
  until output=$("$@" 2>&1); do
    [ "${output##*$'\n'}" = "$last" ] || echo "waiting for $*: ${output##*$'\n'}" >&2
    last=${output##*$'\n'}
    ((SECONDS < deadline)) || { echo "gave up after $WAIT_SECONDS s" >&2; return 1; }
    sleep 2
  done
}

# Succeeds if every member serves a linearizable read. Unlike `endpoint health` it ignores alarms,
# so that an update can raise the quota.
all_serve() {
  local count n
  count=$(replicas) || return
  for ((n = 0; n < count; n++)); do
    serves "$STATEFULSET-$n" || return
  done
}

# Replaces the pods from the last to the first, each only while all members serve.
restart_members() {
  local n
  n=$(replicas) || return
  while ((n-- > 0)); do
    retry all_serve && kubectl delete pod "$STATEFULSET-$n" || return
  done
  retry all_serve
}

stop_members() {
  scale 0 && kubectl wait --for delete pod --selector "$(voters_selector)" --timeout "${WAIT_SECONDS}s"
}

# peer_url POD
peer_url() {
  local urls
  urls=$(kubectl get configmap "$STATEFULSET-bootstrap" --output jsonpath='{.data.ETCD_INITIAL_CLUSTER}') &&
    sed "s/,.*//; s/.*=//; s|//[^.]*\.$STATEFULSET|//$1.${1%-*}|" <<<"$urls"
}

# set_members INITIAL_CLUSTER [VARIABLE=VALUE]: what a member reads at its next start.
set_members() {
  kubectl create configmap "$STATEFULSET-members" --from-literal ETCD_INITIAL_CLUSTER_STATE=existing \
    --from-literal "ETCD_INITIAL_CLUSTER=$1" ${2:+--from-literal "$2"} --dry-run=client --output yaml |
    kubectl apply --filename -
}

# Writes the current members to the ConfigMap, so that a member without data joins them.
record_members() {
  local list
  list=$(ctl member list) &&
    set_members "$(sed -E 's|.* (https?://([^.]+)[^,]+:2380).*|\2=\1|' <<<"$list" | paste -s -d , -)"
}

# change_member add|add-replica|remove POD: does nothing if the change has been made already.
change_member() {
  local line url
  url=$(peer_url "$2") && line=$(ctl member list) || return
  line=$(sed -n "\|$url|p" <<<"$line")
  case $1 in
    add) [ -n "$line" ] || ctl member add "$2" --learner --auto-promote --peer-urls "$url" ;;
    add-replica) [ -n "$line" ] || ctl member add "$2" --learner --peer-urls "$url" ;;
    remove) [ -z "$line" ] || ctl member remove "${line%%,*}" ;;
  esac
}

# serves POD: a learner does only as a read replica.
serves() { kubectl exec "$1" -- etcdctl get health; }

# add_member POD: the pod joins as a learner, and the leader promotes it once it keeps up.
add_member() {
  local count n=${1##*-}
  count=$(replicas) && retry change_member add "$1" && retry record_members &&
    scale $((count > n ? count : n + 1)) && retry serves "$1"
}

# Removes the member with the highest number, and deletes its volume.
remove_last_member() {
  local n
  n=$(replicas) && ((--n > 0)) && retry change_member remove "$STATEFULSET-$n" && retry record_members &&
    kubectl delete pvc "data-$STATEFULSET-$n" --ignore-not-found --wait=false && scale "$n" &&
    kubectl wait --for delete "pod/$STATEFULSET-$n" --timeout "${WAIT_SECONDS}s"
}

# scale_members COUNT: adds or removes one member at a time, each only while all members serve.
scale_members() {
  local count VIA=$STATEFULSET-0
  [[ ${1-} = [1-7] ]] || { echo "the number of members must be 1 to 7" >&2; return 1; }
  while retry all_serve && count=$(replicas); do
    if ((count < $1)); then
      add_member "$STATEFULSET-$count" || return
    elif ((count > $1)); then
      remove_last_member || return
    else
      return 0
    fi
  done
  return 1
}

# Makes the pods of the chart's readReplicas members. Removes the replicas beyond them, with their volumes.
sync_read_replicas() {
  local count n set=$STATEFULSET-replica
  count=$(kubectl get statefulset "$set" --ignore-not-found --output jsonpath='{.spec.replicas}') || return
  for ((n = 9; n >= 0; n--)); do
    if ((n < count)); then
      retry change_member add-replica "$set-$n" || return
    else
      retry change_member remove "$set-$n" && kubectl delete pvc "data-$set-$n" --ignore-not-found || return
    fi
  done
  retry record_members || return
  for ((n = 0; n < count; n++)); do retry serves "$set-$n" || return; done
}

# force_new_cluster POD: makes a cluster of that pod's data. Only once that serves, it deletes the other volumes.
force_new_cluster() {
  local forced n ready url VIA=$1
  kubectl get pod "$1" && url=$(peer_url "$1") &&
    ready=$(kubectl get pod "$STATEFULSET-"{0..6} --ignore-not-found --output jsonpath='{..containerStatuses[*].ready}') &&
    forced=$(kubectl get configmap "$STATEFULSET-members" --ignore-not-found \
      --output jsonpath='{.data.ETCD_FORCE_NEW_CLUSTER} {.data.ETCD_INITIAL_CLUSTER}') || return
  # Otherwise an earlier call was interrupted.
  if [ "$forced" != "true $1=$url" ]; then
    # A member serves without being ready after an alarm, and is ready without serving etcdctl after a change of the password.
    for n in {0..6}; do ! serves "$STATEFULSET-$n" &>/dev/null || ready=true; done
    [[ $ready != *true* ]] || { echo "changed nothing: a member is ready or serves, so the cluster has a quorum" >&2; return 1; }
  fi
  serves "$1" &>/dev/null || {
    set_members "$1=$url" ETCD_FORCE_NEW_CLUSTER=true &&
      kubectl delete pod --selector "$(voters_selector)" --grace-period 30 && retry serves "$1"
  } || return
  for n in {0..6}; do
    [ "$STATEFULSET-$n" != "$1" ] || continue
    kubectl delete pvc "data-$STATEFULSET-$n" --ignore-not-found --wait=false &&
      kubectl delete pod "$STATEFULSET-$n" --ignore-not-found || return
  done
  # This also removes the flag.
  retry record_members && retry all_serve
}

# grow_volumes SIZE: grows the claims, and deletes the StatefulSets without their pods, since their size cannot change.
grow_volumes() {
  local claim claims
  claims=$(kubectl get pvc "data-$STATEFULSET-"{{0..6},replica-{0..9}} --ignore-not-found --output name) || return
  for claim in $claims; do
    kubectl patch "$claim" --patch "{\"spec\": {\"resources\": {\"requests\": {\"storage\": \"$1\"}}}}" || return
  done
  kubectl delete statefulset "$STATEFULSET" "$STATEFULSET-replica" --cascade=orphan --ignore-not-found
}

# suspend_snapshots true|false
suspend_snapshots() {
  kubectl get cronjob --selector "app.kubernetes.io/name=$STATEFULSET,app.kubernetes.io/component=snapshot" --output name |
    grep "/$STATEFULSET-snapshot-" | xargs kubectl patch --patch "{\"spec\": {\"suspend\": $1}}"
}

# Runs the job NAME that is on standard input. It is kept only if it fails.
run_job() {
  kubectl delete job "$1" --ignore-not-found --cascade=foreground && kubectl create --filename - &&
    kubectl wait --for jsonpath='{.status.conditions[0].type}' "job/$1" --timeout "${WAIT_SECONDS}s" || return
  kubectl logs "job/$1" || true
  [ "$(kubectl get job "$1" --output jsonpath='{.status.succeeded}')" = 1 ] ||
    { echo "the job failed: see kubectl logs job/$1" >&2; return 1; }
  kubectl delete job "$1" --cascade=foreground
}

# Prints the job that restores FILE.
restore_job() {
  kubectl create job "$STATEFULSET-restore" --from "cronjob/$STATEFULSET-restore" --dry-run=client --output yaml |
    kubectl set env --local --filename - "SNAPSHOT=$1" --output yaml
}

# Prints the job that restores the continuous backup, with these further flags of etcdutl.
backup_job() {
  local flags=
  (($# == 0)) || printf -v flags '"%s",' "$@"
  kubectl create job "$STATEFULSET-restore" --from "cronjob/$STATEFULSET-restore-backup" --dry-run=client --output yaml |
    kubectl patch --local --filename - --output yaml --type json --patch \
      "[{\"op\": \"add\", \"path\": \"/spec/template/spec/containers/0/args\", \"value\": [${flags%,}]}]"
}

check_snapshot() { try_restore restore_job "$1"; }
restore_snapshot() { restore restore_job "$1"; }

# restore_backup [FLAG...]: without a target, it goes on only if the backup has all that the volumes may have.
restore_backup() {
  local check= output target volumes
  if [[ $* != *--to-* ]]; then
    volumes=$(kubectl get pvc "data-$STATEFULSET-"{0..6} --ignore-not-found --output name) || return
    check=${volumes:+--to-time=0s}
  fi
  output=$(try_restore backup_job "$@" $check) || { echo "$output"; return 1; }
  echo "$output"
  # The second job must restore what the first has read, although an age means a later time by then.
  target=$(sed -n 's/^ *etcdutl backup restore .* --timeline=/--timeline=/p' <<<"$output")
  if [[ $* = *--to-* && $target ]]; then
    set -- $target
  elif [[ $* = *--to-time* ]]; then
    echo "deleted nothing: without the job's log, the target must be a --to-revision" >&2
    return 1
  fi
  replace_volumes backup_job "$@"
}

# try_restore COMMAND...: runs the job that it prints on a temporary directory.
try_restore() {
  "$@" | kubectl patch --local --filename - --output yaml --patch \
    '{"spec": {"template": {"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": null, "emptyDir": {}}]}}}}' |
    run_job "$STATEFULSET-restore"
}

restore() { try_restore "$@" && replace_volumes "$@"; }

# replace_volumes COMMAND...: deletes all members' volumes, and fills the first one's by the job that it prints.
replace_volumes() {
  local url
  VIA=$STATEFULSET-0
  # If this is interrupted, the pods must not found an empty cluster.
  url=$(peer_url "$VIA") && set_members "$VIA=$url" && stop_members &&
    kubectl delete pvc "data-$STATEFULSET-"{0..6} --ignore-not-found &&
    kubectl get statefulset "$STATEFULSET" --output jsonpath='{.spec.volumeClaimTemplates[0]}' |
    kubectl patch --local --filename - --patch "{\"metadata\": {\"name\": \"data-$VIA\"}}" --output yaml |
    kubectl create --filename - &&
    "$@" | run_job "$STATEFULSET-restore" &&
    scale 1 && retry record_members
}

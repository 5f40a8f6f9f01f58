# The steps of the procedures in deploy/manual/kubernetes.md and the runbooks. Source this file in bash. The functions use
# kubectl's current namespace, and stop at the first command that fails. None deletes a claim.
[ ! -e "$(dirname "${BASH_SOURCE[0]}")/deprecated.sh" ] || source "$(dirname "${BASH_SOURCE[0]}")/deprecated.sh"

STATEFULSET=${STATEFULSET:-etcd}
# The member in which etcdctl runs.
VIA=$STATEFULSET-0
# How long one step may take.
WAIT_SECONDS=${WAIT_SECONDS:-600}

ctl() { kubectl exec "$VIA" -- etcdctl "$@"; }
replicas() { kubectl get statefulset "$STATEFULSET" --output jsonpath='{.spec.replicas}'; }
scale() { kubectl scale statefulset "$STATEFULSET" --replicas "$1"; }
serves() { kubectl exec "$1" -- etcdctl get health; }
refuse() { echo "changed nothing: $*" >&2; return 1; }
# lookup JSONPATH KIND NAME...: prints nothing for a missing object.
lookup() { kubectl get "${@:2}" --ignore-not-found --output "jsonpath=$1"; }
recorded() { lookup "$1" configmap "$STATEFULSET-members"; }
readiness() { lookup '{..conditions[?(.type=="Ready")].status}' "$@"; }
patched() { kubectl patch --local --filename - --output yaml --patch "$@"; }
with_pod() { patched "spec: {template: {spec: {$1}}}"; }
with_variable() { kubectl set env --local --filename - --output yaml "$1"; }

# Repeats a command until it succeeds, and prints each new error.
retry() {
  local deadline=$((SECONDS + WAIT_SECONDS)) output last=
  until output=$("$@" 2>&1); do
    output=$(sed '/^command terminated with exit code/d' <<<"$output" | tail -n 1)
    [ "$output" = "$last" ] || echo "waiting for $1: $output" >&2
    last=$output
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
    serves "$STATEFULSET-$n" && continue
    [ "$(lookup '{.status.phase}' pod "$STATEFULSET-$n")" != Pending ] ||
      echo "$STATEFULSET-$n is pending; if its volume is lost for good, delete the claim data-$STATEFULSET-$n and the pod" >&2
    return 1
  done
}

# have_ended FILTER POD...: none of these pods exists and passes the JSONPath filter.
have_ended() {
  local left
  left=$(lookup "{range .items[$1]}{.metadata.name} on {.spec.nodeName}, {end}" pod "${@:2}") || return
  [ -z "$left" ] || { echo "pods can take a minute to end: ${left%, }; if a node is dead, make sure that it is off, and run: kubectl delete node NAME" >&2; return 1; }
}

# These do not wait for the quorum.
end_pods() { kubectl delete pod "$@" --ignore-not-found --grace-period 30 --wait=false; }
replace_pods() { end_pods "$@" && retry have_ended '?(.metadata.deletionTimestamp)' "$@"; }
stop_members() { scale 0 && retry have_ended '*' "$STATEFULSET-"{0..6}; }

# peer_url POD
peer_url() {
  kubectl get configmap "$STATEFULSET-bootstrap" --output jsonpath='{.data.ETCD_INITIAL_CLUSTER}' |
    sed "s/,.*//; s/.*=//; s|//[^.]*\.$STATEFULSET|//$1.${1%-*}|" | grep .
}

# set_members INITIAL_CLUSTER [VARIABLE=VALUE...]: what a pod reads at its next start. The last recovery stays in force.
set_members() {
  local empty= kept= unfinished=
  [[ $* =~ POD_(UNFINISHED_)?RECOVERY= ]] || unfinished=$(recorded '{.data.POD_UNFINISHED_RECOVERY}') || return
  [[ $* = *POD_RECOVERY=* ]] || kept=$(recorded '{.data.POD_RECOVERY}') || return
  [[ $* =~ POD_(RECOVERY|UNFINISHED_RECOVERY|EMPTY)= ]] || empty=$(recorded '{.data.POD_EMPTY}') || return
  set -- ETCD_INITIAL_CLUSTER_STATE=existing "ETCD_INITIAL_CLUSTER=$1" "${@:2}" ${kept:+"POD_RECOVERY=$kept"} ${empty:+"POD_EMPTY=$empty"} \
    ${unfinished:+"POD_UNFINISHED_RECOVERY=$unfinished"}
  kubectl create configmap "$STATEFULSET-members" "${@/#/--from-literal=}" --dry-run=client --output yaml | kubectl apply --filename -
}

# record_members [VARIABLE=VALUE]: writes the current members to the ConfigMap, so that a member without data joins them.
record_members() {
  local list
  list=$(ctl member list) && set_members "$(sed -E 's|.* (https?://([^.]+)[^,]+:2380).*|\2=\1|' <<<"$list" | paste -s -d , -)" "$@"
}

# metrics POD: this needs no quorum, password or DNS, and passes the NetworkPolicy.
metrics() (
  exec 4< <(exec kubectl port-forward "$1" :2381)
  trap "kill $! 2>/dev/null || true" EXIT
  read -r -t 30 -u 4 _ _ address _ && curl --silent --noproxy '*' --max-time 30 "http://$address/metrics" ||
    { echo "$1 does not answer, so its data cannot be compared" >&2; exit 1; }
)

# Prints for each pod: its name, commit index, last index, revision, the backup's revision, its size and free space.
# A pod whose data are unknown has only its name, and is left out if its node is dead.
survey_pods() {
  local pod pods text
  pods=$(lookup '{range .items[*]}{.metadata.name}/{.spec.nodeName} {end}' pod "$STATEFULSET-"{{0..6},replica-{0..9}}) || return
  for pod in $pods; do
    text=$(metrics "${pod%/*}") && awk -v pod="${pod%/*}" '{ m[$1] = $2 } /^(etcd_raft_log_last_index|this pod has no data)/ { known = 1 }
      END { if (!known) exit 1; printf "%s %.0f %.0f %.0f %.0f %.0f %s\n", pod, m["etcd_server_proposals_committed_total"],
        m["etcd_raft_log_last_index"], m["etcd_debugging_mvcc_current_revision"], m["etcd_backup_newest_revision"],
        m["etcd_mvcc_db_total_size_in_use_in_bytes"], m["etcd_member_disk_free_bytes"] }' <<<"$text" ||
      [ "$(readiness "node/${pod#*/}" 2>/dev/null)" = Unknown ] || echo "${pod%/*}"
  done
}

# has_most POD SURVEY: a longer log counts only among equal commits, since a later leader may have replaced its end.
has_most() {
  ! sort -k 2,2nr -k 3,3nr <<<"$2" | awk -v pod="$1" -v line="$(grep "^$1 " <<<"$2")" -v more="more writes than $1" '
    !split(line, own) || NF == 1 { print "the data of " (line ? $1 : pod) " cannot be compared, so a copy may have " more; next }
    $2 > own[2] || $2 == own[2] && $3 > own[3] { print $1 " (revision " $4 ") has " more (/-replica-. / ? ", but is no voter" : "") }
    $5 > own[4] { print "the continuous backup (revision " $5 ") has " more }' | uniq | grep . >&2 ||
    refuse "recover from the best copy, mend the pods that cannot be compared, or add --accept-loss"
}

# An earlier image would ignore a recovery, and its successor follow it on live data. A job asks it, since no pod may run.
check_image() {
  [[ $(lookup '{..env}' statefulset "$STATEFULSET") = *POD_GRACE_SECONDS* ]] ||
    refuse "this needs chart 0.4: upgrade with --no-hooks first, or use the procedures of your release" || return
  # Prints the fields of the pods' template at this path, as entries of a YAML map.
  fields_at() { lookup "$(for key in "${@:2}"; do printf %s "$key: {.spec.template.$1.$key} , "; done)" statefulset "$STATEFULSET"; }
  kubectl create job "$STATEFULSET-image" --image none --dry-run=client --output yaml |
    patched "spec: {backoffLimit: 0, template: {metadata: {$(fields_at metadata annotations)},
      spec: {$(fields_at spec serviceAccountName imagePullSecrets securityContext nodeSelector tolerations)
        containers: [{$(fields_at 'spec.containers[0]' name image imagePullPolicy securityContext)
          command: [/usr/local/bin/etcdctl, pod, --help], resources: {limits: {cpu: 100m, memory: 128Mi}}}]}}}" --type merge |
    run_job "$STATEFULSET-image" | grep "POD_RECOVERY once" >/dev/null ||
    refuse "the image does not start, or is older than the chart: correct it first"
}

# begin_recovery POD [EXEMPT]: checks that the pods can keep their data beside new ones. Sets the caller's `id` and `survey`.
begin_recovery() {
  local full
  check_image && survey=$(survey_pods) && id=$1.$(date -u +%Y%m%d-%H%M%S) || return
  full=$(sort -k 6,6nr <<<"$survey" | awk -v exempt="${2-}" 'NR == 1 { size = $6 } $1 != exempt && NF == 7 && $7 < 2 * size { print $1 }')
  [ -z "$full" ] || refuse "no room for twice the data in $(sort <<<"$full" | xargs): delete earlier replaced-N there, or run grow_volumes"
}

# announce ID: a member that serves from now on notes that, and will skip this recovery.
announce() { kubectl annotate statefulset "$STATEFULSET" --overwrite "etcd-rust/recovery=$1"; }

# follows ID: its pod has taken that step.
follows() { kubectl logs "${1%.*}" | grep -F "$1"; }
skips() { kubectl logs "${1%.*}" | grep -o "skipping the recovery of ${1#*.}[^\"]*"; }
has_decided() { follows "$1" || skips "$1" || { echo "${1%.*} has not restarted: see kubectl describe pod" >&2; return 1; }; }

# Withdraws an unfinished recovery, unless its pod has followed it. This needs no quorum.
call_off_recovery() {
  local id
  id=$(recorded '{.data.POD_UNFINISHED_RECOVERY}') || return
  [ -n "$id" ] || refuse "no recovery is unfinished" || return
  ! follows "$id" &>/dev/null || refuse "${id%.*} is a cluster of its own already: see runbook-lost-quorum.md" || return
  kubectl patch configmap "$STATEFULSET-members" --patch 'data: {POD_UNFINISHED_RECOVERY: null, ETCD_FORCE_NEW_CLUSTER: null}'
}

# await_first ID: waits until its pod has followed. If that skips it, the recovery is called off.
await_first() {
  retry has_decided "$1" || return
  skips "$1" >&2 || return 0
  call_off_recovery && refuse "the earlier cluster has come back, so the recovery is called off"
}

# none_serves POD...: a member serves without being ready after an alarm, and is ready but refuses etcdctl after a new password.
none_serves() {
  local pod ready
  ready=$(readiness pod "$@") && [[ $ready != *True* ]] || return
  for pod; do [[ $(metrics "$pod") != *etcd_raft* ]] || ! serves "$pod" || return; done &>/dev/null
}

# force_new_cluster POD [--accept-loss]: makes a cluster of that pod's data. Once that serves, the others set theirs aside.
force_new_cluster() {
  local id others survey url VIA=$1
  [[ $1 = "$STATEFULSET"-[0-6] ]] || refuse "$1 is no voter of the StatefulSet $STATEFULSET" || return
  kubectl get "pod/$1" "pvc/data-$1" >/dev/null && id=$(recorded '{.data.ETCD_FORCE_NEW_CLUSTER} {.data.POD_UNFINISHED_RECOVERY}') || return
  others=$(printf '%s\n' "$STATEFULSET-"{0..6} | grep -vx "$1")
  if [[ $id = "true $1".* ]]; then
    none_serves $others || refuse "another voter serves, so run call_off_recovery" || return
  else
    retry kubectl wait --for jsonpath='{.status.phase}'=Running "pod/$1" --timeout 5s &&
      { WAIT_SECONDS=20 retry metrics "$1" 2>/dev/null || true; } && url=$(peer_url "$1") && begin_recovery "$1" "$1" || return
    announce "$id" || return
    none_serves "$1" $others || refuse "a member is ready or serves, so the cluster has a quorum" || return
    [ "${2-}" = --accept-loss ] || has_most "$1" "$survey" || return
    set_members "$1=$url" ETCD_FORCE_NEW_CLUSTER=true "POD_UNFINISHED_RECOVERY=$id" || return
  fi
  # No other member may run when the survivor restarts. Recording the members removes the flag.
  set -- $others "$STATEFULSET-replica-"{0..9}
  replace_pods "$@" && end_pods "$VIA" && await_first "${id#true }" && retry serves "$VIA" &&
    retry record_members "POD_RECOVERY=${id#true }" && replace_pods "$@" && retry all_serve
}

# empty_member POD: it sets its data aside, and copies those of the leader. Another member must serve.
empty_member() {
  local id survey VIA=$STATEFULSET-0
  [ "$1" != "$VIA" ] || VIA=$STATEFULSET-1
  kubectl get "pod/$1" >/dev/null && id=$(recorded '{.data.POD_EMPTY}') || return
  [[ -z $id || $id = "$1".* ]] || refuse "empty_member ${id%.*} has not finished: run that again first" || return
  begin_recovery "$1" && record_members "POD_EMPTY=$id" && kubectl delete pod "$1" --wait=false &&
    retry has_decided "$id" && retry record_members POD_EMPTY= || return
  ! skips "$id" >&2 || refuse "$1 keeps its data" || return
  retry serves "$1"
}

# grow_volumes SIZE: grows the claims. A StatefulSet's size cannot change, so it is created anew around its pods.
grow_volumes() {
  local name names new owners
  names=$(kubectl get pvc "data-$STATEFULSET-"{{0..6},replica-{0..9}} --ignore-not-found --output name) &&
    kubectl patch $names --patch "spec: {resources: {requests: {storage: $1}}}" &&
    names=$(kubectl get statefulset "$STATEFULSET"{,-replica} --ignore-not-found --output name) || return
  for name in $names; do
    # The fields keep their owners, or the next server-side apply would conflict.
    owners=$(kubectl get "$name" --output jsonpath='{.metadata.managedFields}') &&
      new=$(kubectl patch "$name" --dry-run=client --output json --type json \
        --patch "[{op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: $1}]") &&
      kubectl delete "$name" --cascade=orphan && kubectl create --filename - <<<"$new" &&
      kubectl patch "$name" --type merge --patch "{\"metadata\": {\"managedFields\": $owners}}" || return
  done
}

# suspend_snapshots true|false
suspend_snapshots() {
  kubectl get cronjob --selector "app.kubernetes.io/name=$STATEFULSET,app.kubernetes.io/component=snapshot" --output name |
    grep "/$STATEFULSET-snapshot-" | xargs kubectl patch --patch "{\"spec\": {\"suspend\": $1}}"
}

# Runs the job NAME that is on standard input. It is kept only if it fails.
run_job() {
  kubectl delete job "$1" --ignore-not-found --cascade=foreground && kubectl create --filename - &&
    retry kubectl wait --for jsonpath='{.status.conditions[0].type}' "job/$1" --timeout 60s || return
  kubectl logs "job/$1" || true
  [ "$(lookup '{.status.succeeded}' job "$1")" = 1 ] || { echo "the job failed: see kubectl logs job/$1" >&2; return 1; }
  kubectl delete job "$1" --cascade=foreground
}

# These print the job that restores FILE or the continuous backup, with further flags of etcdutl.
job_from() { kubectl create job "$STATEFULSET-restore" --from "cronjob/$STATEFULSET-$1" --dry-run=client --output yaml; }
with_flags() { with_pod "containers: [{name: restore, args: [${1+$(printf '"%s",' "$@")}]}]"; }
restore_job() { job_from restore | with_variable "SNAPSHOT=$1" | with_flags "${@:2}"; }
backup_job() { job_from restore-backup | with_flags "$@"; }

# try_restore COMMAND...: runs the job that it prints on a temporary directory.
try_restore() { "$@" | with_pod 'volumes: [{name: data, persistentVolumeClaim: null, emptyDir: {}}]' | run_job "$STATEFULSET-restore"; }
check_snapshot() { try_restore restore_job "$1" && echo "$1 can be restored; this test has changed nothing"; }

# restore_snapshot FILE: raises the revision by whole billions, to half a billion or more beyond that of each pod.
# In case no pod answers, the revision also exceeds that of the last restore, which an annotation records.
restore_snapshot() {
  local bump output own survey used billion=1000000000 template=cronjob/$STATEFULSET-restore
  output=$(check_snapshot "$1") || { echo "$output"; return 1; }
  echo "$output"
  own=$(sed -n 's/.*"latest-revision": \([0-9]*\).*/\1/p' <<<"$output")
  survey=$(survey_pods) && used=$(lookup '{.metadata.annotations.etcd-rust/revision}' "$template") || return
  used=$({ cut -s -d ' ' -f 4 <<<"$survey"; echo "$used"; } | sort -n | tail -n 1)
  bump=$((used > own ? (used - own + billion * 3 / 2) / billion * billion : billion))
  kubectl annotate --overwrite "$template" "etcd-rust/revision=$((own + bump))" &&
    replace_volumes restore_job "$1" "--bump-revision=$bump"
}

# restore_backup [FLAG...]: without a target, it goes on only if the backup has all that the volumes may have.
restore_backup() {
  local output target= volumes=
  [[ $* = *--to-* ]] || volumes=$(lookup '{..uid}' pvc "data-$STATEFULSET-"{0..6}) || return
  output=$(try_restore backup_job "$@") || { echo "$output"; return 1; }
  echo "$output"
  [ -z "$volumes" ] || try_restore backup_job "$@" --to-time=0s || return
  # The last job must restore what the first has read, although an age means a later time by then.
  [[ $* != *--to-* ]] || target=$(sed -n 's/^ *etcdutl backup restore .* --timeline=/--timeline=/p' <<<"$output")
  [[ $target || $* != *--to-time* ]] || refuse "without the job's log, the target must be a --to-revision" || return
  replace_volumes backup_job ${target:-"$@"}
}

# replace_volumes COMMAND...: the job that it prints restores beside the first member's data. Only then do all set theirs aside.
replace_volumes() {
  local generation id survey url
  VIA=$STATEFULSET-0 && url=$(peer_url "$VIA") && begin_recovery "$VIA" || return
  awk '$4 { print $1 " has revision " $4 ", which is set aside" }' <<<"$survey"
  # If this is interrupted, the pods must not found an empty cluster.
  { [ "$(recorded '{.data}')" ] || set_members "$VIA=$url"; } && stop_members || return
  generation=$(lookup '{.metadata.generation}' statefulset "$STATEFULSET") && announce "$id" || return
  kubectl get pvc "data-$VIA" >/dev/null || lookup '{.spec.volumeClaimTemplates[0]}' statefulset "$STATEFULSET" |
    patched "metadata: {name: data-$VIA}" | kubectl create --filename - || return
  echo "restoring to the claim data-$VIA; if its volume is lost for good, delete that claim, and run this again"
  "$@" | with_variable "DIRECTORY=restored-$id" | run_job "$STATEFULSET-restore" || return
  [ "$(lookup '{.metadata.generation} {.spec.replicas}' statefulset "$STATEFULSET")" = "$generation 0" ] ||
    refuse "the StatefulSet has changed during the restore: pause Argo CD or Flux, and run this again" || return
  set -- "$STATEFULSET-"{{1..6},replica-{0..9}}
  set_members "$VIA=$url" "POD_UNFINISHED_RECOVERY=$id" && replace_pods "$VIA" "$@" &&
    { [ "$(replicas)" != 0 ] || scale 1; } && await_first "$id" &&
    set_members "$VIA=$url" "POD_RECOVERY=$id" && replace_pods "$@" && retry record_members
}

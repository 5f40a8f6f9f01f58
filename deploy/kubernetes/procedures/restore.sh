# Restores a snapshot or the continuous backup. A first job tries that on a temporary directory. Then the members stop,
# and a second job restores beside the data of the first pod.

# restore_snapshot FILE [FLAG...]: with the flags of `etcdutl member restore`.
restore_snapshot() {
  local known
  known=$(ask_cluster) || return
  try_restore knowing "$known" restore_job "$@" || return
  replace_volumes knowing "$known" restore_job "$@"
}

# restore_backup [FLAG...]: with the same flags.
restore_backup() {
  local known log plan volumes status=0
  known=$(ask_cluster) || return
  if [[ $* = *--to-* ]]; then
    # The second job must restore what the first has read, although an age means a later time by then.
    log=$(try_restore knowing "$known" backup_job "$@") || status=$?
    echo "$log"
    ((status == 0)) || return "$status"
    plan=$(values_of plan: <<<"$log")
    [ -n "$plan" ] || refuse "the job has left no plan: its pod is gone, or the image is older than the chart" || return
    replace_volumes knowing "$known" backup_job $plan
    return
  fi

  try_restore knowing "$known" backup_job "$@" || return
  volumes=$(lookup '{..uid}' pvc $(voter_pods | claims_of)) || return
  if [ -n "$volumes" ]; then
    # Without a target, the backup must have all that the volumes may have.
    try_restore backup_job "$@" --to-time=0s || return
  fi
  replace_volumes knowing "$known" backup_job "$@"
}

# Prints the highest revision of the pods, and their auth revision if authentication is on.
ask_cluster() {
  local survey status revision auth_revision=
  survey=$(survey_pods) || return
  revision=$(highest etcd_debugging_mvcc_current_revision "$survey")
  # If the cluster does not answer, a password in the pods' settings shows that authentication is on.
  status=$(ctl auth status 2>/dev/null || lookup '{..env[*].name}' statefulset "$STATEFULSET") || return
  if [[ $status = *"Status: true"* || $status = *ETCDCTL_PASSWORD* ]]; then
    auth_revision=$(highest etcd_debugging_auth_revision "$survey")
  fi
  echo "${revision:-0} $auth_revision"
}

# highest METRIC SURVEY: prints an integer, or nothing if no pod has that metric.
highest() {
  tr ';' '\n' <<<"$2" | values_of "$1" | LC_ALL=C awk '{ printf "%.0f\n", $1 }' | sort -n | tail -n 1
}

# knowing CLUSTER COMMAND...: prints the job that the command prints, with what ask_cluster has found.
knowing() { "${@:2}" | with_variable "RESTORE_RUNNING_CLUSTER=$1"; }

# check_snapshot FILE
check_snapshot() {
  try_restore restore_job "$1" || return
  echo "$1 can be restored; this test has changed nothing"
}

# replace_volumes COMMAND...: the job that it prints restores beside the first member's data. Only then do all set theirs aside.
replace_volumes() {
  local first=$STATEFULSET-0
  local id url entries generation status=0
  VIA=$first
  url=$(peer_url "$first") || return
  check_pods || return
  # If this is interrupted, the pods must not found an empty cluster.
  entries=$(recorded '{.data}') || return
  if [ -z "$entries" ]; then
    set_members "$first=$url" || return
  fi

  stop_members || return
  generation=$(lookup '{.metadata.generation}' statefulset "$STATEFULSET") || return
  id=$(new_recovery "$first")
  announce "$id" || return
  ensure_claim "$first" || return
  echo "restoring to the claim data-$first; if its volume is lost for good, delete that claim, and run this again"
  "$@" | with_variable "DIRECTORY=restored-$id" | run_job "$STATEFULSET-restore" || status=$?

  # Members that have come back also make the job fail.
  is_stopped_since "$generation" ||
    refuse "the StatefulSet has changed during the restore: pause Argo CD or Flux, and run this again" || return
  ((status == 0)) || return "$status"
  set_members "$first=$url" "POD_UNFINISHED_RECOVERY=$id" || return
  # A sync may have come since that check, and its pods would not know the order.
  replace_pods $(all_pods) || return
  if [ "$(replicas)" = 0 ]; then
    scale 1 || return
  fi
  await_first "$id" || return

  set_members "$first=$url" "POD_RECOVERY=$id" || return
  replace_pods $(all_pods | except "$first") || return
  retry record_members
}

# is_stopped_since GENERATION
is_stopped_since() {
  [ "$(lookup '{.metadata.generation} {.spec.replicas}' statefulset "$STATEFULSET")" = "$1 0" ]
}

# try_restore COMMAND...: runs the job that it prints on a temporary directory.
try_restore() { "$@" | without_claim | run_job "$STATEFULSET-restore"; }

# These print the job that restores FILE or the continuous backup, with further flags of etcdutl.
restore_job() { job_from restore | with_variable "SNAPSHOT=$1" | with_flags "${@:2}"; }
backup_job() { job_from restore-backup | with_flags "$@"; }

job_from() { kubectl create job "$STATEFULSET-restore" --from "cronjob/$STATEFULSET-$1" --dry-run=client --output yaml; }
with_flags() { with_pod "containers: [{name: restore, args: [$(quoted "$@")]}]"; }
without_claim() { with_pod 'volumes: [{name: data, persistentVolumeClaim: null, emptyDir: {}}]'; }

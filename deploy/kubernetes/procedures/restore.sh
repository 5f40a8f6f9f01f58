# Restores a snapshot or the continuous backup. A first job tries that on a temporary directory, and makes a plan. Then
# the members stop, and a second job restores beside the data of the first pod.

# restore_snapshot FILE: the revision goes beyond that of each pod. In case no pod answers, it also goes beyond that of
# the last restore, which an annotation records.
restore_snapshot() {
  local file=$1
  local template=cronjob/$STATEFULSET-restore
  local survey of_pods of_last_restore plan bump revision
  survey=$(survey_pods) || return
  of_pods=$(tr ';' '\n' <<<"$survey" | values_of etcd_debugging_mvcc_current_revision | xargs)
  of_last_restore=$(lookup '{.metadata.annotations.etcd-rust/revision}' "$template") || return

  plan=$(restore_job "$file" | with_variable "RESTORE_USED_REVISIONS=$of_pods $of_last_restore" | plan_restore) || return
  bump=$(values_of bump <<<"$plan")
  revision=$(values_of revision <<<"$plan")
  kubectl annotate --overwrite "$template" "etcd-rust/revision=$revision" || return
  replace_volumes restore_job "$file" "--bump-revision=$bump"
}

# restore_backup [FLAG...]: with the flags of `etcdutl backup restore`.
restore_backup() {
  local plan bump state volumes
  if [[ $* = *--to-* ]]; then
    # The second job must restore what the first has read, although an age means a later time by then.
    plan=$(backup_job "$@" | plan_restore) || return
    bump=$(values_of bump <<<"$plan")
    state=$(values_of state <<<"$plan")
    replace_volumes backup_job $state "--bump-revision=$bump"
    return
  fi

  try_restore backup_job "$@" || return
  volumes=$(lookup '{..uid}' pvc $(voter_pods | claims_of)) || return
  if [ -n "$volumes" ]; then
    # Without a target, the backup must have all that the volumes may have.
    try_restore backup_job "$@" --to-time=0s || return
  fi
  replace_volumes backup_job "$@"
}

# check_snapshot FILE
check_snapshot() {
  try_restore restore_job "$1" || return
  echo "$1 can be restored; this test has changed nothing"
}

# replace_volumes COMMAND...: the job that it prints restores beside the first member's data. Only then do all set theirs aside.
replace_volumes() {
  local first=$STATEFULSET-0
  local id url entries generation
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
  "$@" | with_variable "DIRECTORY=restored-$id" | run_job "$STATEFULSET-restore" || return

  is_stopped_since "$generation" ||
    refuse "the StatefulSet has changed during the restore: pause Argo CD or Flux, and run this again" || return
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

# Runs the job on standard input on a temporary directory, and prints the plan that etcdutl has made.
plan_restore() {
  local job=$STATEFULSET-restore
  local message='{.items[*].status.containerStatuses[?(@.name=="restore")].state.terminated.message}'
  local plan
  without_claim | with_variable RESTORE_PLAN_FILE=/dev/termination-log | complete_job "$job" >&2 || return
  plan=$(lookup "$message" pod --selector "job-name=$job") || return
  delete_job "$job" >&2 || return
  [ -n "$plan" ] || refuse "the job has left no plan: its pod is gone, or the image is older than the chart" || return
  echo "$plan"
}

# try_restore COMMAND...: runs the job that it prints on a temporary directory.
try_restore() { "$@" | without_claim | run_job "$STATEFULSET-restore"; }

# These print the job that restores FILE or the continuous backup, with further flags of etcdutl.
restore_job() { job_from restore | with_variable "SNAPSHOT=$1" | with_flags "${@:2}"; }
backup_job() { job_from restore-backup | with_flags "$@"; }

job_from() { kubectl create job "$STATEFULSET-restore" --from "cronjob/$STATEFULSET-$1" --dry-run=client --output yaml; }
with_flags() { with_pod "containers: [{name: restore, args: [$(quoted "$@")]}]"; }
without_claim() { with_pod 'volumes: [{name: data, persistentVolumeClaim: null, emptyDir: {}}]'; }

# Gathers the pods' metrics, and lets `etcdctl pod --compare` judge them. That runs in a job, since no pod may run.

# Prints a line for each pod: its name, its node's condition, and some of its metrics or else the pod for which it is
# held. A semicolon separates them.
survey_pods() {
  local wanted=(
    -e '^this pod has no data'
    -e '^etcd_server_proposals_committed_total '
    -e '^etcd_raft_log_last_index '
    -e '^etcd_debugging_mvcc_current_revision '
    -e '^etcd_debugging_auth_revision '
    -e '^etcd_backup_newest_revision '
    -e '^etcd_mvcc_db_total_size_in_use_in_bytes '
    -e '^etcd_member_disk_free_bytes '
  )
  local places place pod node
  places=$(lookup '{range .items[*]}{.metadata.name}/{.spec.nodeName} {end}' pod $(all_pods)) || return
  for place in $places; do
    pod=${place%/*}
    node=${place#*/}
    {
      echo "$pod"
      echo "node_ready $(readiness "node/$node" 2>/dev/null)"
      metrics "$pod" | grep "${wanted[@]}" || echo "held_for $(held_for "$pod" 2>/dev/null)"
    } | paste -s -d ';' -
  done
}

# compared_pods SURVEY: prints the names of its pods, except those that a comparison passes over because their node is dead.
compared_pods() {
  local line
  while read -r line; do
    [[ $line = *";node_ready Unknown;held_for"* ]] || printf '%s ' "${line%%;*}"
  done <<<"$1"
}

# check_pods [--force POD [--accept-loss]]: fails unless the image can follow a recovery, and each pod has room for
# it. With --force, no other copy may have more writes.
check_pods() {
  local survey
  survey=$(survey_pods) || return
  check_survey "$survey" "$@"
}

# check_survey SURVEY [FLAG...]
check_survey() {
  local survey=$1
  local job=$STATEFULSET-image
  local command=(/usr/local/bin/etcdctl pod --compare --procedures=3 "--statefulset=$STATEFULSET" "${@:2}")
  local line verdict
  while read -r line; do
    [ -z "$line" ] || command+=("$line")
  done <<<"$survey"
  image_job "${command[@]}" | await_job "$job" >/dev/null || refuse "the image does not start: correct it first" || return
  verdict=$(kubectl logs "job/$job") || true
  if has_succeeded "$job"; then
    [ -z "$verdict" ] || echo "$verdict"
    delete_job "$job" >/dev/null
  elif [[ $verdict = *"changed nothing:"* ]]; then
    delete_job "$job" >/dev/null
    echo "$verdict" >&2
    return 1
  else
    # An earlier image would ignore a recovery, and its successor follow it on live data.
    refuse "the image does not start, or is older than the chart: see kubectl logs job/$job, and correct it first"
  fi
}

# Argo CD or Flux brings the pods back during a restore. No later restart makes a second cluster, or loses a write.
source $CHECK/scripts/control_plane.sh

render --set snapshots.enabled=true
suspend_snapshots true
settled 3
documented helm-chart/snapshot-jobs-1
sync_values() { render; eventually is_settled 3 0; }
# synced_before PATTERN COMMAND...: a sync comes before that call of kubectl, once no member is wanted.
synced_before() {
  local pattern=$1
  kubectl() {
    if [[ $* = $pattern && $(replicas) = 0 ]]; then sync_values < /dev/null >&2; fi
    command kubectl "$@"
  }
  "${@:2}"
}

say "the sync comes during the job"
(WAIT_SECONDS=90 synced_before "wait*job/*" restore_snapshot hourly.db) &> restore.log && fail "the restore has succeeded"
cat restore.log
render
settled 3
kubectl delete pod etcd-0
settled 3
grep "the StatefulSet has changed" restore.log

say "the sync comes after the last check, and the shell is gone once it has ordered the restore"
refuses interrupted eval 'replace_pods() { echo interrupted; false; }
  synced_before "create configmap*RECOVERY=*" restore_snapshot hourly.db'
id=$(recorded '{.data.POD_UNFINISHED_RECOVERY}')
intact 3
for n in 0 1 2; do eventually test -e "$(volume_of data-etcd-$n)/skipped-$id"; done

say "a pod without its note starts while the others are silent, and begins no cluster"
silent=$(processes etcd-0; processes etcd-1; processes etcd-2)
kill -STOP $silent
rm "$(volume_of data-etcd-0)/skipped-$id"
kubectl delete pod etcd-0 --grace-period=1
eventually logs etcd-0 "its procedure does not run"
[ -d "$(volume_of data-etcd-0)/restored-$id" ]
kill -CONT $silent 2> /dev/null || true
settled 3

say "it sees the leader, even without its note"
stopped=$(processes etcd-0)
kill -STOP $stopped
rm "$(volume_of data-etcd-0)/skipped-$id"
kubectl delete pod etcd-0 --grace-period=1
settled 3
logs etcd-0 "the earlier cluster has a leader"

say "all pods restart, the first one alone"
stop_members
scale 1
eventually logs etcd-0 "this member has run since then"
scale 3
settled 3
prints "" find $VOLUMES -name 'replaced-*'
call_off_recovery

say "a restore that its pod has followed is not called off, although the log has rotated"
refuses interrupted eval 'eval "real_$(declare -f await_first)"
  await_first() { real_await_first "$@"; refuse interrupted; }
  restore_snapshot hourly.db'
refuses "has followed the recovery already" eval '
  kubectl() { [[ $* = "logs etcd-0"* ]] || command kubectl "$@"; }
  call_off_recovery'

say "an undisturbed restore still works, while no pod runs"
stop_members
restore_snapshot hourly.db
refuses "no recovery is unfinished" call_off_recovery
scale 3
keys=("${keys[0]}")
settled 3

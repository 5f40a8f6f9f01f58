# The ConfigMap calls a restore finished that no pod has followed. It replaces no data of a cluster that serves.
source $CHECK/scripts/control_plane.sh

render --set snapshots.enabled=true
suspend_snapshots true
settled 3
documented helm-chart/snapshot-jobs-1
ctl put later "than the snapshot"

say "the restore is armed, and its pod skips it"
id=etcd-0.armed
# Without the member's directory, the job does not see that their cluster serves.
restore_job hourly.db | with_variable "DIRECTORY=restored-$id" RESTORE_MEMBER_DIR= | run_job etcd-restore
set_members "etcd-0=$(peer_url etcd-0)" "POD_RECOVERY=$id"
kubectl delete pod etcd-0
settled 3
logs etcd-0 "the earlier cluster has a leader"
[ -d "$(volume_of data-etcd-0)/restored-$id" ]

say "it is called off, and no pod sets its data aside"
record_members POD_RECOVERY=
prints "" recorded '{.data.POD_RECOVERY}'
kubectl delete pod etcd-1
settled 3
prints "than the snapshot" ctl get later --print-value-only
prints "" find $VOLUMES -name 'replaced-*'

# An installation of chart 0.4 is upgraded in place. Its procedures have finished one restore, and left another armed.
source $CHECK/scripts/control_plane.sh
mkdir released
tar --extract --file $CHECK/fourth-chart.tar --directory released
# released COMMAND...: with the procedures of that release.
released() (
  source released/deploy/kubernetes/procedures.sh
  "$@"
)

helm install etcd released/deploy/helm --set "image.tag=$IMAGE_TAG,snapshots.enabled=true"
suspend_snapshots true
settled 3
documented kubernetes/snapshots-1
ctl put later "than the snapshot"
say "its procedures refuse this image, so these steps stand in for their restore"
refuses "changed nothing" released restore_snapshot hourly.db
stop_members
restore_job hourly.db | with_variable DIRECTORY=restored-etcd-0.finished | run_job etcd-restore
released set_members "etcd-0=$(peer_url etcd-0)" POD_RECOVERY=etcd-0.finished
scale 1
await_first etcd-0.finished

say "the other pods return only after the upgrade, and still set their data aside"
helm upgrade etcd deploy/helm --reuse-values --force-conflicts --set insecure=true,logLevel=warn
settled 3
prints "" ctl get later
for n in 0 1 2; do [ -d "$(volume_of data-etcd-$n)/replaced-1/member" ]; done

say "a restore is armed, as after a sync during its job"
id=etcd-0.armed
# That chart's job did not look at the member's data, and so missed that their cluster serves.
restore_job hourly.db | with_variable "DIRECTORY=restored-$id" RESTORE_MEMBER_DIR= | run_job etcd-restore
released set_members "etcd-0=$(peer_url etcd-0)" "POD_RECOVERY=$id"
kubectl delete pod etcd-0
settled 3
logs etcd-0 "the earlier cluster has a leader"

say "it is found and called off"
is_armed() { (documented earlier-releases/from-chart-0-4-1) | tail --lines 1; }
prints armed is_armed
documented earlier-releases/from-chart-0-4-2
prints "not armed" is_armed
kubectl delete pod etcd-1
settled 3
prints "" find $VOLUMES -name replaced-2

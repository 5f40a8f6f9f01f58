# Root's password is changed, and a snapshot from before that is restored.
source $CHECK/scripts/control_plane.sh

set_secret() { kubectl patch secret etcd-root --patch "stringData: {password: $1}"; }
kubectl create secret generic etcd-root --from-literal password=first
render --set replicaCount=1,snapshots.enabled=true,auth.enabled=true,auth.existingSecret=etcd-root \
  --set-json 'extraEnvVars=[{"name":"ETCD_BCRYPT_COST","value":"4"}]'
suspend_snapshots true
settled 1
documented helm-chart/snapshot-jobs-1

say "only the secret changes"
set_secret second
eventually describes etcd-0 "does not have root's password"
PASSWORD="two words" refuses "without spaces" documented root-password/change-the-password-1
ctl user list
PASSWORD=third documented root-password/change-the-password-1
settled 1

say "the earlier password does not come back unasked, and no member stops for that refusal"
pod=$(uids pod etcd-0)
refuses --old-users restore_snapshot hourly.db
prints "$pod" uids pod etcd-0
say "nor does it if only the volume knows the users"
stop_members
refuses --old-users restore_snapshot hourly.db
scale 1
settled 1

say "the restore says that the snapshot has another password"
claims=$(uids pvc)
restore_snapshot hourly.db --old-users &> restore.log &
restoring=$!
eventually grep "waiting for.*authentication failed" restore.log
prints "$claims" uids pvc
[ -d "$(volume_of data-etcd-0)/replaced-1/member" ]
set_secret first
kubectl delete pod etcd-0
wait $restoring
keys=("${keys[0]}")
settled 1

say "a repeated restore uses no revision again, also if no member runs"
for before in : stop_members; do
  used=$(revision)
  $before
  restore_snapshot hourly.db
  # The clock adds 100,000 in a second, and stays within 14 digits.
  restored=$(revision)
  ((restored > used + 10 ** 5 && restored < 10 ** 14))
done
